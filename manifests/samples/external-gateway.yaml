# A cluster for external clients, with a gateway that routes TLS connections to Pods by SNI. Requires
# two Secrets: edge-users with the key app, and edge-tls with a certificate that also covers
# *.valkey.example.com. See docs/build/external-access.md.
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: edge
spec:
  shards: 3
  replicas: 1
  users:
    - name: app
      commands: {allow: ["@all"], deny: ["@dangerous"]}
      permissions: "+info"
      keys: {readWrite: ["*"]}
      channels: {patterns: ["*"]}
      passwordSecret: {name: edge-users, keys: [app]}
    # The operator does not expose an unauthenticated cluster.
    - {name: default, enabled: false}
  networking:
    tls: {certificates: {server: {secretName: edge-tls}}}
    discovery: {preferredEndpointType: Hostname}
    external:
      mode: SNI
      domain: valkey.example.com
    # Add any applications inside Kubernetes that connect directly to the Pods.
    allowedClients:
      - podSelector: {matchLabels: {app.kubernetes.io/name: edge-gateway}}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: edge-gateway
data:
  # Pods are resolved through Kubernetes DNS, so this file does not change as they come and go. The
  # variables are set in the Deployment.
  haproxy.cfg: |
    global
      log stdout format raw local0
      maxconn 4000
      nbthread 2
      # Clients keep their connections open, so a gateway that leaves has to close them.
      hard-stop-after 1s

    resolvers kubernetes
      parse-resolv-conf
      # The answer for the first contact lists every ready member.
      accepted_payload_size 8192
      hold valid 1s
      hold nx 1s

    listen valkey
      mode tcp
      bind :6379
      log global
      option dontlognull
      log-format "client=%ci node=%[var(txn.name)] address=%[var(txn.ip)] ms=%Tt end=%ts"
      timeout connect 1s
      retries 1
      # Subscribers and blocking commands are silent for long. Keep-alive finds dead peers.
      timeout client 24h
      timeout server 24h
      timeout client-fin 5s
      timeout server-fin 5s
      option tcpka
      clitcpka-idle 60s
      srvtcpka-idle 60s

      tcp-request inspect-delay 5s
      acl in_domain req.ssl_sni,lower,field(2,.,0) -m str "${DOMAIN}"
      acl first_contact req.ssl_sni,lower,field(1,.) -m str "valkey-${CLUSTER}"
      acl member req.ssl_sni,lower,field(1,.) -m reg "^valkey-${CLUSTER}-[0-9]+-[0-9]+\$"
      tcp-request content reject unless in_domain first_contact or in_domain member
      tcp-request content set-var-fmt(txn.name) "valkey-${CLUSTER}.${NAMESPACE}.svc.cluster.local" if first_contact
      tcp-request content set-var-fmt(txn.name) "%[req.ssl_sni,lower,field(1,.)].internal-${CLUSTER}-nodes.${NAMESPACE}.svc.cluster.local" if member
      tcp-request content do-resolve(txn.ip,kubernetes,ipv4) var(txn.name)
      tcp-request content reject unless { var(txn.ip) -m found }
      tcp-request content set-dst var(txn.ip)
      server pod 0.0.0.0:6379
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: edge-gateway
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: edge-gateway}
  template:
    metadata:
      labels: {app.kubernetes.io/name: edge-gateway}
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 99
        runAsGroup: 99
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: edge-gateway}
      containers:
        - name: haproxy
          image: docker.io/library/haproxy:3.0
          command: [haproxy, -W, -db, -f, /etc/gateway/haproxy.cfg]
          env:
            - {name: CLUSTER, value: edge}
            - {name: DOMAIN, value: valkey.example.com}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: client, containerPort: 6379}
          readinessProbe:
            tcpSocket: {port: client}
            periodSeconds: 2
          lifecycle:
            # Keep accepting connections until the Service stops sending them. Increase this for a
            # slow load balancer.
            preStop: {exec: {command: [sleep, "5"]}}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/gateway}
      volumes:
        - name: config
          configMap: {name: edge-gateway}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: edge-gateway
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: edge-gateway}
---
apiVersion: v1
kind: Service
metadata:
  name: edge-gateway
  annotations:
    # Without external-dns, create this record yourself. Versions before 0.22 read the second key.
    external-dns.kubernetes.io/hostname: "*.valkey.example.com"
    external-dns.alpha.kubernetes.io/hostname: "*.valkey.example.com"
spec:
  # Most clouds assign a public address. Add your cloud's internal load balancer annotation, or list
  # your client networks in loadBalancerSourceRanges.
  type: LoadBalancer
  selector: {app.kubernetes.io/name: edge-gateway}
  ports:
    - {name: client, port: 6379, targetPort: client}
