# refused with: generate requires a valid Secret name
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: app, passwordSecret: {name: valkey-a-app, generate: true}}]
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: app, passwordSecret: {generate: true}}]
