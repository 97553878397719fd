# refused with: config: appendonly must not be set: Pods have no disk
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  config:
    repl-diskless-sync-delay: "1"
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  config:
    appendonly: "yes"
