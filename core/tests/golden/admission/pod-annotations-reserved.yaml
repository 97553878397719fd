# refused with: valkey.io/role is reserved for the operator
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  podMetadata: {annotations: {example.com/team: a}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  podMetadata: {annotations: {valkey.io/role: a}}
