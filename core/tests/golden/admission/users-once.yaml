# refused with: users and acl.users both define users
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: c}
spec:
  shards: 1
  acl: {users: [{name: app, password: {type: Any}}]}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: c}
spec:
  shards: 1
  users: [{name: a}]
  acl: {users: [{name: b}]}
