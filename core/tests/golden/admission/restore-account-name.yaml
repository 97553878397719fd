# refused with: without a namespace
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  restore: {serviceAccountName: valkey, server: {address: "old:6379"}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  restore: {serviceAccountName: shop/valkey, server: {address: "old:6379"}}
