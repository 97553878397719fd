# refused with: exactly one of s3, gcs, azure and persistentVolumeClaim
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
      storage: {persistentVolumeClaim: {claimName: backups}}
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
      storage: {persistentVolumeClaim: {claimName: backups}, s3: {bucket: b, secretName: s}}
