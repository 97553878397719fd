# refused with: resources: a request must not exceed its limit
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  restore:
    backup:
      storage: {persistentVolumeClaim: {claimName: backups}}
    resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: 1, memory: 1Gi}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  restore:
    backup:
      storage: {persistentVolumeClaim: {claimName: backups}}
    resources: {requests: {memory: 2Gi}, limits: {memory: 1Gi}}
