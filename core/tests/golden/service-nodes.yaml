apiVersion: v1
kind: Service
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
  name: internal-c-nodes
  namespace: ns
  ownerReferences:
  - apiVersion: valkey.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: ValkeyCluster
    name: c
    uid: uid-1
spec:
  clusterIP: None
  ports:
  - name: client
    port: 6379
    protocol: TCP
    targetPort: client
  - name: cluster-bus
    port: 16379
    protocol: TCP
    targetPort: cluster-bus
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/managed-by: valkey-cluster-operator
    valkey.io/cluster: c
    valkey.io/cluster-uid: uid-1
  type: ClusterIP
