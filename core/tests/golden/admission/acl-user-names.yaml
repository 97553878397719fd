# refused with: a name must consist of letters, digits
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: c}
spec:
  shards: 1
  acl: {users: [{name: "spiffe://example.org/ns/a"}]}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: c}
spec:
  shards: 1
  acl: {users: [{name: _operator}]}
