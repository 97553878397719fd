# refused with: must be a storage account name
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  backup:
    storage: {azure: {secretName: s, account: shop, container: backups}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  backup:
    storage: {azure: {secretName: s, account: shop.blob.example, container: backups}}
