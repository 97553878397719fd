# refused with: must use the suffix Mi or Gi
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  exporter: {enabled: true, resources: {limits: {memory: 64Mi}}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  exporter: {enabled: true, resources: {limits: {memory: 64m}}}
