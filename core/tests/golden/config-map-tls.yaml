apiVersion: v1
data:
  valkey.conf: |
    # Written by valkey-cluster-operator. Changes made here are overwritten: set spec.config instead.
    port 0
    tls-port 6379
    tls-replication yes
    tls-cluster yes
    tls-auth-clients yes
    include /etc/valkey-certificates/tls.conf
    bind * -::*
    unixsocket /dev/shm/valkey.sock
    unixsocketperm 700
    protected-mode no
    tcp-keepalive 60

    # Membership. The operator decides who leads and who follows; a replica that never held the data is never elected.
    cluster-enabled yes
    cluster-config-file /dev/shm/nodes.conf
    cluster-node-timeout 6000
    cluster-ping-interval 250
    cluster-require-full-coverage no
    cluster-allow-replica-migration no
    cluster-replica-validity-factor 10

    # A restarted container would come back empty under its old node ID. It fails here instead, because nodes.conf is no
    # valid configuration. The pattern matches nothing at the first start.
    include /dev/shm/nodes.con[f]

    # After a crash, the memory test would keep the sockets open and delay the failover.
    crash-memcheck-enabled no

    # No disk. The directory is read-only, because files would count as memory of the container.
    dir /etc/valkey
    save ""
    appendonly no
    repl-diskless-sync yes
    repl-diskless-sync-delay 0
    repl-diskless-load swapdb
    rdbcompression no

    # Replication.
    repl-backlog-size 67108864
    repl-timeout 20
    repl-ping-replica-period 2
    loading-process-events-interval-bytes 32768
    client-output-buffer-limit replica 512mb 256mb 60

    # Users. The replication user is off until the operator has adopted the process.
    aclfile /etc/valkey-access/users.acl
    include /etc/valkey-access/primary.conf
kind: ConfigMap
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
