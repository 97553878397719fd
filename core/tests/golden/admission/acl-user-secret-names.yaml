# refused with: without a namespace
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  acl: {users: [{name: app, password: {secret: {name: logins}}}]}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  acl: {users: [{name: app, password: {secret: {name: shop/logins}}}]}
