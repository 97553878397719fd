# refused with: backup.schedule must have five cron fields
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  backup:
    storage: {persistentVolumeClaim: {claimName: backups}}
    schedule: "@every 1h30m"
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
    schedule: "0 0 */6 * * *"
