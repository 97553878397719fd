# refused with: label and annotation keys
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: LoadBalancer, domain: valkey.example.com, serviceAnnotations: {example.com/scheme: a}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: LoadBalancer, domain: valkey.example.com, serviceAnnotations: {example.com/lb/scheme: a}}
