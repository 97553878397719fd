# refused with: ipBlock.cidr must be a CIDR block
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  networking: {allowedClients: [{podSelector: {}}, {ipBlock: {cidr: 192.0.2.1/32}}]}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  networking: {allowedClients: [{podSelector: {}}, {ipBlock: {cidr: 192.0.2.1}}]}
