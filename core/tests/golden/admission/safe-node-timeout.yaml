# refused with: needs a cluster-node-timeout of 5000 or more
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
