# refused with: without a namespace
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  backup: {serviceAccountName: valkey, storage: {persistentVolumeClaim: {claimName: a}}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  backup: {serviceAccountName: shop/valkey, storage: {persistentVolumeClaim: {claimName: a}}}
