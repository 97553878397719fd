# refused with: list each path only once
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  modules:
    - path: /usr/lib/valkey/libjson.so
    - path: /usr/lib/valkey/libsearch.so
      args: [--reader-threads, "2"]
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  modules:
    - path: /usr/lib/valkey/libjson.so
    - path: /usr/lib/valkey/libjson.so
