# refused with: replicas and replicasPerShard are aliases
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: c}
spec:
  shards: 1
  replicasPerShard: 2
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: c}
spec:
  shards: 1
  replicas: 1
  replicasPerShard: 2
