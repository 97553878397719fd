apiVersion: v1
kind: Service
metadata:
  annotations:
    example.com/scheme: internal
    external-dns.alpha.kubernetes.io/hostname: valkey-c-1-2.valkey.example.com
    external-dns.kubernetes.io/hostname: valkey-c-1-2.valkey.example.com
    valkey.io/given: "{\"annotations\":{\"example.com/scheme\":\"internal\",\"external-dns.alpha.kubernetes.io/hostname\":\"valkey-c-1-2.valkey.example.com\",\"external-dns.kubernetes.io/hostname\":\"valkey-c-1-2.valkey.example.com\"},\"labels\":{}}"
  labels:
    app.kubernetes.io/component: node-service
    app.kubernetes.io/instance: c
    app.kubernetes.io/managed-by: valkey-cluster-operator
    app.kubernetes.io/name: valkey
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "9.1.2"
    valkey.io/cluster: c
    valkey.io/cluster-uid: uid-1
  name: valkey-c-1-2
  namespace: ns
  ownerReferences:
  - apiVersion: valkey.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: ValkeyCluster
    name: c
    uid: uid-1
spec:
  loadBalancerSourceRanges:
  - 192.0.2.0/24
  ports:
  - name: client
    port: 6379
    protocol: TCP
    targetPort: client
  publishNotReadyAddresses: false
  selector:
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: c
    app.kubernetes.io/managed-by: valkey-cluster-operator
    app.kubernetes.io/name: valkey
    app.kubernetes.io/part-of: valkey
    valkey.io/cluster: c
    valkey.io/cluster-uid: uid-1
    valkey.io/node-index: "2"
    valkey.io/shard-index: "1"
  type: LoadBalancer
---
apiVersion: v1
kind: Service
metadata:
  annotations:
    example.com/scheme: internal
    external-dns.alpha.kubernetes.io/hostname: valkey-c.valkey.example.com
    external-dns.kubernetes.io/hostname: valkey-c.valkey.example.com
    valkey.io/given: "{\"annotations\":{\"example.com/scheme\":\"internal\",\"external-dns.alpha.kubernetes.io/hostname\":\"valkey-c.valkey.example.com\",\"external-dns.kubernetes.io/hostname\":\"valkey-c.valkey.example.com\"},\"labels\":{}}"
  labels:
    app.kubernetes.io/component: external
    app.kubernetes.io/instance: c
    app.kubernetes.io/managed-by: valkey-cluster-operator
    app.kubernetes.io/name: valkey
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "9.1.2"
    valkey.io/cluster: c
    valkey.io/cluster-uid: uid-1
  name: valkey-c-external
  namespace: ns
  ownerReferences:
  - apiVersion: valkey.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: ValkeyCluster
    name: c
    uid: uid-1
spec:
  loadBalancerSourceRanges:
  - 192.0.2.0/24
  ports:
  - name: client
    port: 6379
    protocol: TCP
    targetPort: client
  publishNotReadyAddresses: false
  selector:
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: c
    app.kubernetes.io/managed-by: valkey-cluster-operator
    app.kubernetes.io/name: valkey
    app.kubernetes.io/part-of: valkey
    valkey.io/cluster: c
    valkey.io/cluster-uid: uid-1
  type: LoadBalancer
