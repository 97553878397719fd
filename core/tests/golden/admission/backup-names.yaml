# refused with: must list backup names
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  backup:
    storage: {persistentVolumeClaim: {claimName: backups}}
    keep: {pinned: [20261225T060000Z-3f2a9c1e], released: [20261224T060000Z-3f2a9c1e]}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  backup:
    storage: {persistentVolumeClaim: {claimName: backups}}
    keep: {pinned: [latest]}
