# refused with: without a trailing dot
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  networking: {clusterDomain: k8s.example.com, discovery: {preferredEndpointType: Hostname}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  networking: {clusterDomain: cluster.local., discovery: {preferredEndpointType: Hostname}}
