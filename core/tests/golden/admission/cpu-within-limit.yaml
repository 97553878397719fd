# refused with: requests.cpu must not exceed
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  resources: {requests: {cpu: 500m}, limits: {cpu: 1}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  resources: {requests: {cpu: 500}, limits: {cpu: 1}}
