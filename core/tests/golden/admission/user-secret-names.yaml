# refused with: without a namespace
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: app, passwordSecret: {name: logins}}]
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: app, passwordSecret: {name: shop/logins}}]
