# refused with: would not be recovered from the continuous backup
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  backup:
    storage: {persistentVolumeClaim: {claimName: backups}}
    onShardLoss: StartEmpty
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  backup:
    storage: {persistentVolumeClaim: {claimName: backups}}
    onShardLoss: StartEmpty
    continuous: true
