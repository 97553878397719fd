# refused with: or slashes; use storage.path for a prefix
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  restore:
    backup:
      storage: {s3: {secretName: s, bucket: Old_backups.1}}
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
      storage: {s3: {secretName: s, bucket: backups/prod}}
