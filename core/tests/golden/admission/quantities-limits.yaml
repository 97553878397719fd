# refused with: values must be quantities
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  resources:
    limits:
      memory: 1Gi
      cpu: 2
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  resources:
    limits:
      cpu: plenty
