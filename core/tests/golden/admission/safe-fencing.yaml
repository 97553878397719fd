# refused with: Safe depends on fencing
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  failoverPolicy:
    mode: Fast
    fencing: false
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  failoverPolicy:
    mode: Safe
    fencing: false
