# refused with: permissions must be one line of rules without passwords
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: c}
spec:
  shards: 1
  acl: {users: [{name: app, permissions: "+@all ~app:*"}]}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: c}
spec:
  shards: 1
  acl: {users: [{name: app, permissions: "+@all >secret"}]}
