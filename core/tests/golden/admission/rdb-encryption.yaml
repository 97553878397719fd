# refused with: applies only to backups
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  restore:
    rdb: {files: [dump.rdb], storage: {persistentVolumeClaim: {claimName: export}}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  restore:
    rdb: {files: [dump.rdb], storage: {persistentVolumeClaim: {claimName: export}, encryption: {secretName: key}}}
