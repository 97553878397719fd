# refused with: loadBalancerSourceRanges apply only to
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: LoadBalancer, domain: valkey.example.com, loadBalancerSourceRanges: [192.0.2.0/24]}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: NodePort, domain: valkey.example.com, loadBalancerSourceRanges: [192.0.2.0/24]}
