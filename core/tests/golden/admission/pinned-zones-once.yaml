# refused with: list each zone only once
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  scheduling: {zone: {pinning: {zones: [a, b]}}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  scheduling: {zone: {pinning: {zones: [a, b, a]}}}
