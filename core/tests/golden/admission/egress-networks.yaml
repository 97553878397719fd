# refused with: ipBlock.cidr must be a CIDR block
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  networking: {egress: {enabled: true, transfers: [{to: [{ipBlock: {cidr: 192.0.2.0/24}}], ports: [{port: 443}]}]}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  networking: {egress: {enabled: true, transfers: [{to: [{ipBlock: {cidr: 192.0.2.0/33}}], ports: [{port: 443}]}]}}
