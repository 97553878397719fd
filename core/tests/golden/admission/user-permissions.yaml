# refused with: store passwords in a Secret
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: example
spec:
  shards: 3
  users:
    - name: app
      permissions: "+@read ~app:* &news:* (+set ~own:*)"
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: example
spec:
  shards: 3
  users:
    - name: app
      permissions: "+@all ~* >secret"
