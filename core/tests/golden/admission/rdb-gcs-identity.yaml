# refused with: either secretName or workloadIdentity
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
      storage: {gcs: {bucket: b, workloadIdentity: true}}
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
      storage: {gcs: {bucket: b}}
