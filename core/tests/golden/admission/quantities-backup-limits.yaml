# refused with: values must be quantities
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  backup:
    storage: {persistentVolumeClaim: {claimName: backups}}
    resources:
      limits: {cpu: 100m}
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
    resources:
      limits: {cpu: some}
