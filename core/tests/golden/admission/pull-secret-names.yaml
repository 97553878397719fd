# refused with: without a namespace
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  imagePullSecrets: [{name: login}]
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  imagePullSecrets: [{name: registry/login}]
