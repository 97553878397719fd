# refused with: without a namespace
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  networking: {tls: {certificates: {server: {secretName: tls}}}}
---
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata: {name: a}
spec:
  shards: 3
  networking: {tls: {certificates: {server: {secretName: cert-manager/tls}}}}
