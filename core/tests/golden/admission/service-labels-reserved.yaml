# refused with: valkey.io/role is reserved for the operator
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  serviceMetadata: {labels: {example.com/team: a}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  serviceMetadata: {labels: {valkey.io/role: a}}
