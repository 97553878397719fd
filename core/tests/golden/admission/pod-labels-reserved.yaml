# refused with: valkey.io/role is reserved for the operator
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  podMetadata: {labels: {example.com/team: a, app.kubernetes.io/version: 1.2.3}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  podMetadata: {labels: {valkey.io/role: a}}
