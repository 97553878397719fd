# refused with: use spec.image
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  containers: [{name: server, env: [{name: A, value: b}]}]
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  containers: [{name: server, image: other}]
