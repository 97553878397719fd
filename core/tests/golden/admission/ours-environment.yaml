# refused with: rename your variable
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  containers: [{name: proxy, image: p, env: [{name: POD_IP, value: b}]}]
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  containers: [{name: server, env: [{name: POD_IP, value: b}]}]
