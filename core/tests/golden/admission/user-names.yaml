# refused with: must not start with '_'
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: example
spec:
  shards: 3
  users:
    - name: default
      enabled: false
    - name: app.reader@example+1
      keys:
        readOnly: ["app:*"]
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: example
spec:
  shards: 3
  users:
    - name: _operator
