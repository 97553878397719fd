# refused with: apply only to rdb and server
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  restore:
    rdb: {files: [dump.rdb], storage: {persistentVolumeClaim: {claimName: export}}}
    excludeKeys: ["cache:*"]
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  restore:
    backup: {storage: {persistentVolumeClaim: {claimName: export}}}
    excludeKeys: ["cache:*"]
