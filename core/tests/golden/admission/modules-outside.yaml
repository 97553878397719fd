# refused with: --use-coordinator does not work with networking.external
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default, enabled: false}]
  modules: [{path: /usr/lib/valkey/libsearch.so}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: NodePort, domain: valkey.example.com}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  users: [{name: default, enabled: false}]
  modules: [{path: /usr/lib/valkey/libsearch.so, args: [--use-coordinator]}]
  networking:
    discovery: {preferredEndpointType: Hostname}
    external: {mode: NodePort, domain: valkey.example.com}
