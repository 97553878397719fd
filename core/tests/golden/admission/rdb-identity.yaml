# refused with: restore.rdb requires bucket credentials
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  restore:
    rdb: {files: [dump.rdb], storage: {s3: {bucket: b, secretName: s}}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  restore:
    rdb: {files: [dump.rdb], storage: {s3: {bucket: b}}}
