# refused with: allows only one database when an import follows
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  restore:
    server: {address: "old:6379"}
    sourceDatabases: [0, 1]
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  restore:
    server: {address: "old:6379", follow: true}
    sourceDatabases: [0, 1]
