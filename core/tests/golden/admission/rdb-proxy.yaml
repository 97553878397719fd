# refused with: storage.proxy.url must be a URL without credentials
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
      storage: {s3: {secretName: s, bucket: b}, proxy: {url: "http://proxy.example:3128"}}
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
      storage: {s3: {secretName: s, bucket: b}, proxy: {url: "http://me:secret@proxy.example"}}
