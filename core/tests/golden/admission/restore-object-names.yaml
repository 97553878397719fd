# refused with: without a namespace
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  restore: {backup: {storage: {persistentVolumeClaim: {claimName: backups}}}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  restore: {backup: {storage: {persistentVolumeClaim: {claimName: Backups}}}}
