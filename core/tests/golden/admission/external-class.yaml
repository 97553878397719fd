# refused with: loadBalancerClass applies only to
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: LoadBalancer, domain: valkey.example.com, loadBalancerClass: example.com/internal}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: NodePort, domain: valkey.example.com, loadBalancerClass: example.com/internal}
