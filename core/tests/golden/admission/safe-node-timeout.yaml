# refused with: requires a cluster-node-timeout of at least 5000
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  failoverPolicy:
    mode: Safe
  config:
    cluster-node-timeout: "5000"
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
  config:
    cluster-node-timeout: "4999"
