# refused with: storage.s3.region must consist of
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  restore:
    backup:
      storage: {s3: {secretName: s, bucket: b, region: eu-central-1}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  restore:
    backup:
      storage: {s3: {secretName: s, bucket: b, region: x.example/}}
