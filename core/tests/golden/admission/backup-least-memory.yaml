# refused with: the suffix is Mi or Gi, not m
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  backup:
    storage: {persistentVolumeClaim: {claimName: backups}}
    resources: {limits: {memory: 512Mi}}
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
    resources: {limits: {memory: 512m}}
