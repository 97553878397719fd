# refused with: requests.memory must not exceed limits.memory
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  resources:
    limits:
      memory: 64Mi
    requests:
      memory: 64Mi
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  resources:
    limits:
      memory: 64Mi
    requests:
      memory: 65Mi
