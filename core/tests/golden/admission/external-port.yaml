# refused with: port applies only to mode SNI
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    tls: {certificates: {server: {secretName: a}}}
    external: {mode: SNI, domain: valkey.example.com, port: 443}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    tls: {certificates: {server: {secretName: a}}}
    external: {mode: NodePort, domain: valkey.example.com, port: 443}
