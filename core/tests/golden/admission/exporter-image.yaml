# refused with: one image reference
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  exporter: {enabled: true, image: "registry.example:5000/exporter:RC1"}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  exporter: {enabled: true, image: "registry.example/exporter:"}
