# refused with: are valid only in spec.users
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: c}
spec:
  shards: 1
  acl: {users: [{name: app, state: Disabled}]}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: c}
spec:
  shards: 1
  acl: {users: [{name: app, enabled: false}]}
