# refused with: use passwordSecret with name and keys
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: accepted
  namespace: default
spec:
  shards: 3
  users:
    - name: app
      passwordSecret:
        name: app-password
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: refused
  namespace: default
spec:
  shards: 3
  users:
    - name: app
      password:
        secret:
          name: app-password
