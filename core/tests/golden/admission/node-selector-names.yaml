# refused with: label and annotation keys
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  scheduling: {nodeSelector: {example.com/pool: cache}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  scheduling: {nodeSelector: {node pool: cache}}
