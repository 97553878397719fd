apiVersion: v1
kind: Pod
metadata:
  annotations:
    valkey.io/failures: "3"
    valkey.io/image: >-
      registry.example/valkey@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    valkey.io/resources: "{\"limits\":{\"memory\":\"1Gi\"},\"requests\":{\"cpu\":\"250m\",\"memory\":\"1Gi\"}}"
    valkey.io/revision: cb7c98d27ec2
    valkey.io/template: ec5f4f885134
  labels:
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: c
    app.kubernetes.io/managed-by: valkey-cluster-operator
    app.kubernetes.io/name: valkey
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: 0123456789ab
    valkey.io/cluster: c
    valkey.io/cluster-uid: uid-1
    valkey.io/node-index: "1"
    valkey.io/shard-index: "2"
  name: valkey-c-2-1
  namespace: ns
  ownerReferences:
  - apiVersion: valkey.io/v1alpha1
    blockOwnerDeletion: true
    controller: true
    kind: ValkeyCluster
    name: c
    uid: uid-1
spec:
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - podAffinityTerm:
          labelSelector:
            matchLabels:
              valkey.io/cluster-uid: uid-1
              valkey.io/shard-index: "2"
          topologyKey: kubernetes.io/hostname
        weight: 50
      - podAffinityTerm:
          labelSelector:
            matchLabels:
              valkey.io/cluster-uid: uid-1
              valkey.io/shard-index: "2"
          topologyKey: topology.kubernetes.io/zone
        weight: 51
  automountServiceAccountToken: false
  containers:
  - command:
    - sh
    - -c
    - |
      echo 0 2> /dev/null > /proc/self/coredump_filter
      if read -r _ < /proc/uptime && sleep 0; then exec "$0" "$@"; fi
      echo "not started, since a deleted pod could lose its keys: its preStop hook needs sh and sleep in the image, and /proc/uptime" >&2
      exit 1
    - valkey-server
    - /etc/valkey/valkey.conf
    - --cluster-announce-ip
    - $(POD_IP)
    - --cluster-announce-human-nodename
    - $(POD_NAME)
    env:
    - name: POD_IP
      valueFrom:
        fieldRef:
          fieldPath: status.podIP
    - name: POD_NAME
      valueFrom:
        fieldRef:
          fieldPath: metadata.name
    - name: POD_UID
      valueFrom:
        fieldRef:
          fieldPath: metadata.uid
    image: >-
      registry.example/valkey@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef
    imagePullPolicy: IfNotPresent
    lifecycle:
      preStop:
        exec:
          command:
          - sh
          - -c
          - |
            read -r now _ < /proc/uptime
            end=$(( ${now%.*} + $1 ))
            born=$(( ${now%.*} + 30 ))
            while read -r now _ < /proc/uptime && [ "${now%.*}" -lt "$end" ]; do
              nodes=0 own=
              while read -r id at flags primary ping pong epoch link slots; do
                [ "$id" = vars ] && continue
                nodes=$(( nodes + 1 ))
                case "$flags" in *myself*) own=$slots ;; *) continue ;; esac
                case "$at" in *"nodename=released:$POD_UID"*) exit 0 ;; esac
              done < /dev/shm/nodes.conf
              [ "$nodes" -eq 1 ] && [ -z "$own" ] && exit 0
              [ "$nodes" -eq 0 ] && [ "${now%.*}" -ge "$born" ] && exit 0
              sleep 0.1 2> /dev/null || sleep 1
            done
            end=$(( end + 7 )) tls=
            while read -r key value; do
              case $key in primaryuser) user=$value ;; primaryauth) export REDISCLI_AUTH="$value" ;; esac
            done < /etc/valkey-access/primary.conf
            [ -e /etc/valkey-certificates/tls.conf ] && while read -r key value; do
              case $key in
                tls-ca-cert-file) tls="$tls --tls --cacert $value" ;;
                tls-cert-file) tls="$tls --cert $value" ;;
                tls-key-file) tls="$tls --key $value" ;;
              esac
            done < /etc/valkey-certificates/tls.conf
            cli() { timeout 2 valkey-cli --user "$user" "$@" 2> /dev/null; }
            set -- $(cli -s /dev/shm/valkey.sock role)
            [ "$1" = master ] || exit 0
            shift 2
            while [ $# -ge 3 ]; do
              if [ "$2" = 6379 ] && [ "$(cli $tls -h "$1" -p "$2" cluster failover)" = OK ]; then
                for _ in 1 2 3 4 5; do
                  sleep 1
                  case $(cli -s /dev/shm/valkey.sock role) in slave*) exit 0 ;; esac
                done
              fi
              read -r now _ < /proc/uptime && [ "${now%.*}" -lt "$end" ] || exit 0
              shift 3
            done
          - hold
          - "105"
    name: server
    ports:
    - containerPort: 6379
      name: client
      protocol: TCP
    - containerPort: 16379
      name: cluster-bus
      protocol: TCP
    resources:
      limits:
        memory: 1Gi
      requests:
        cpu: 250m
        memory: 1Gi
    securityContext:
      allowPrivilegeEscalation: false
      capabilities:
        drop:
        - ALL
      readOnlyRootFilesystem: true
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
    - mountPath: /etc/valkey
      name: config
      readOnly: true
    - mountPath: /etc/valkey-access
      name: access
      readOnly: true
  enableServiceLinks: false
  hostname: valkey-c-2-1
  imagePullSecrets:
  - name: pull
  nodeSelector:
    kubernetes.io/os: linux
  readinessGates:
  - conditionType: valkey.io/member-ready
  restartPolicy: Never
  securityContext:
    fsGroup: 999
    runAsGroup: 999
    runAsNonRoot: true
    runAsUser: 1001
    seccompProfile:
      type: RuntimeDefault
  subdomain: internal-c-nodes
  terminationGracePeriodSeconds: 120
  volumes:
  - configMap:
      defaultMode: 288
      items:
      - key: valkey.conf
        path: valkey.conf
      name: valkey-c
    name: config
  - name: access
    secret:
      defaultMode: 288
      items:
      - key: users.acl
        path: users.acl
      - key: primary.conf
        path: primary.conf
      secretName: internal-c-system-passwords
