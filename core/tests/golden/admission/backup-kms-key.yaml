# refused with: requires the aws:kms algorithm
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  backup:
    storage: {s3: {secretName: s, bucket: b, serverSideEncryption: {kmsKeyId: alias/backups}}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  backup:
    storage: {s3: {secretName: s, bucket: b, serverSideEncryption: {kmsKeyId: alias/backups, algorithm: AES256}}}
