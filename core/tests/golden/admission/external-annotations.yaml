# refused with: serviceAnnotations apply only to
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    tls: {certificates: {server: {secretName: a}}}
    external: {mode: LoadBalancer, domain: valkey.example.com, serviceAnnotations: {a: b}}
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
    external: {mode: SNI, domain: valkey.example.com, serviceAnnotations: {a: b}}
