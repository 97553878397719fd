# refused with: pinning already assigns each copy to a zone
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  scheduling:
    zone:
      pinning: {zones: [a, b]}
      spread: {shard: {mode: Disabled}, primaries: {mode: Required}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  scheduling:
    zone:
      pinning: {zones: [a, b]}
      spread: {shard: {mode: Required}}
