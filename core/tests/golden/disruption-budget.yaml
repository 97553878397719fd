apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: cluster
    app.kubernetes.io/instance: c
    app.kubernetes.io/managed-by: valkey-cluster-operator
    app.kubernetes.io/name: valkey
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "9.1.2"
    valkey.io/cluster: c
    valkey.io/cluster-uid: uid-1
  name: valkey-c
  namespace: ns
  ownerReferences:
  - apiVersion: valkey.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: ValkeyCluster
    name: c
    uid: uid-1
spec:
  minAvailable: 1
  selector:
    matchLabels:
      valkey.io/cluster-uid: uid-1
      valkey.io/shard-index: "0"
  unhealthyPodEvictionPolicy: IfHealthyBudget
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: cluster
    app.kubernetes.io/instance: c
    app.kubernetes.io/managed-by: valkey-cluster-operator
    app.kubernetes.io/name: valkey
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "9.1.2"
    valkey.io/cluster: c
    valkey.io/cluster-uid: uid-1
  name: internal-c-shard-1
  namespace: ns
  ownerReferences:
  - apiVersion: valkey.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: ValkeyCluster
    name: c
    uid: uid-1
spec:
  minAvailable: 1
  selector:
    matchLabels:
      valkey.io/cluster-uid: uid-1
      valkey.io/shard-index: "1"
  unhealthyPodEvictionPolicy: IfHealthyBudget
