# refused with: without a namespace
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  backup: {storage: {s3: {bucket: backups, secretName: bucket-key}}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  backup: {storage: {s3: {bucket: backups, secretName: storage/bucket-key}}}
