# refused with: must be a plain container name
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  restore:
    serviceAccountName: loader
    rdb:
      files: [dump.rdb]
      storage: {azure: {secretName: s, account: shop, container: backups}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  restore:
    serviceAccountName: loader
    rdb:
      files: [dump.rdb]
      storage: {azure: {secretName: s, account: shop, container: backups/prod}}
