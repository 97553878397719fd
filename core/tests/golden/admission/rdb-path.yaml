# refused with: storage.path segments must consist of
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
      storage: {persistentVolumeClaim: {claimName: backups}, path: prod/demo.1}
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
      storage: {persistentVolumeClaim: {claimName: backups}, path: prod/../other}
