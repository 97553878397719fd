# refused with: setting names must consist of lowercase letters
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  config:
    maxmemory-policy: allkeys-lru
    json.max-document-size: 1048576
    ldap.auth_mode: bind
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  config:
    Port: "7000"
