# refused with: a time that never comes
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
