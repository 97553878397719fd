# refused with: would never run
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  backup: {storage: {persistentVolumeClaim: {claimName: backups}}, schedule: "0 23 * * *"}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  backup: {storage: {persistentVolumeClaim: {claimName: backups}}, schedule: "0 24 * * *"}
