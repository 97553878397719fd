# refused with: exposed without authentication
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default, enabled: false}, {name: app}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: NodePort, domain: valkey.example.com}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: app}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: NodePort, domain: valkey.example.com}
