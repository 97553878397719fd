# refused with: must not be less than port
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  networking: {egress: {enabled: true, members: [{to: [{podSelector: {}}], ports: [{port: 443, endPort: 444}]}]}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  networking: {egress: {enabled: true, members: [{to: [{podSelector: {}}], ports: [{port: 443, endPort: 80}]}]}}
