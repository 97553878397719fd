# refused with: loadBalancerClass must be a name
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  replicas: 0
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: LoadBalancer, domain: valkey.example.com, loadBalancerClass: internal balancer}
