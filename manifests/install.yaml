apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
    pod-security.kubernetes.io/enforce: restricted
  name: valkey-operator-system
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
    valkey.io/operator: valkey-cluster-operator
  name: valkeyclusters.valkey.io
spec:
  group: valkey.io
  names:
    kind: ValkeyCluster
    plural: valkeyclusters
    shortNames:
    - vkc
    singular: valkeycluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Ready, Degraded, Reconciling, Initializing or Failed.
      jsonPath: .status.state
      name: State
      type: string
    - description: Why, in one word.
      jsonPath: .status.reason
      name: Reason
      type: string
    - description: Shards with their primary and every wanted replica in sync.
      jsonPath: .status.readyShards
      name: ReadyShards
      type: integer
    - description: What the operator is doing, empty when nothing.
      jsonPath: .status.operation.kind
      name: Operation
      type: string
    - description: Stage of the operation and its counter.
      jsonPath: .status.operation.progress
      name: Progress
      type: string
    - description: Time since creation.
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Wanted shards.
      jsonPath: .spec.shards
      name: Shards
      priority: 1
      type: integer
    - description: Wanted replicas of each shard.
      jsonPath: .spec['replicasPerShard','replicas']
      name: Replicas
      priority: 1
      type: integer
    - description: Pods of the cluster.
      jsonPath: .status.replicas
      name: Pods
      priority: 1
      type: integer
    - description: Valkey image.
      jsonPath: .spec.image
      name: Image
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A Valkey Cluster: shards of one primary and its replicas, each node a Pod that the operator owns. Data lives in memory only."
        properties:
          spec:
            description: >-
              Desired state of the cluster. The operator works towards it and reports in
              status.
            properties:
              acl:
                description: Users in the notation of the valkey-io operator, instead of those in users.
                properties:
                  systemUsers:
                    description: "Always refused: systemUsers are not supported: the annotation valkey.io/rotate-passwords requests new passwords for them; remove spec.acl.systemUsers."
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  users:
                    description: >-
                      Users of the cluster, as in spec.users but for password and state, at most 64.
                      The user default is closed unless it is listed.
                    items:
                      description: One user.
                      properties:
                        channels:
                          description: Channels of publish and subscribe. Default none.
                          properties:
                            patterns:
                              description: Patterns such as news:*.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: ^[^\s\x00-\x1f\x7f]+$
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                          type: object
                        commands:
                          description: "Commands that the user may run: those allowed without those denied. Default none."
                          properties:
                            allow:
                              description: >-
                                Commands (get), subcommands (config|get) and categories (@read) that are
                                allowed.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: ^@?[A-Za-z0-9_.-]+(\|[A-Za-z0-9_.:-]+)?$
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            deny:
                              description: Commands, subcommands and categories that are taken away again.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: ^@?[A-Za-z0-9_.-]+(\|[A-Za-z0-9_.:-]+)?$
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                          type: object
                        enabled:
                          description: "Always refused: write state and password."
                          type: boolean
                        keys:
                          description: Keys that the user may touch, as patterns such as app:*. Default none.
                          properties:
                            readOnly:
                              description: Keys to read alone.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: ^[^\s\x00-\x1f\x7f]+$
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            readWrite:
                              description: Keys to read and to write.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: ^[^\s\x00-\x1f\x7f]+$
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            writeOnly:
                              description: Keys to write alone.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: ^[^\s\x00-\x1f\x7f]+$
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                          type: object
                        name:
                          description: "Name of the user: letters, digits and . _ @ + : / -; those that begin with '_' are the operator's own. The user default is who logs in without a name; without spec.acl it is open to all unless it is listed."
                          maxLength: 128
                          minLength: 1
                          type: string
                        nopass:
                          description: "Always refused: write state and password."
                          type: boolean
                        password:
                          description: "Which passwords are valid. Default: those of the Secret."
                          properties:
                            secret:
                              description: >-
                                Where the passwords are. Each key of the Secret is one password, so that two
                                can be valid while clients change over. A change of the Secret is applied within
                                seconds.
                              properties:
                                keys:
                                  description: "Keys in the Secret, each a password, or # and the SHA-256 of one in 64 hexadecimal digits. Default: the name of the user."
                                  items:
                                    maxLength: 256
                                    minLength: 1
                                    pattern: ^[-._a-zA-Z0-9]+$
                                    type: string
                                  maxItems: 64
                                  type: array
                                  x-kubernetes-list-type: atomic
                                name:
                                  description: Name of the Secret, in the namespace of the cluster. Default <cluster>-users.
                                  maxLength: 253
                                  type: string
                              type: object
                            type:
                              description: "Secret (default): those of secret. Any: every password. Disabled: none; the user can log in with a certificate."
                              enum:
                              - Secret
                              - Any
                              - Disabled
                              type: string
                          type: object
                        passwordSecret:
                          description: "Always refused: write password.secret."
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        permissions:
                          description: >-
                            Further rules as ACL SETUSER takes them, separated by spaces, such as +@read
                            ~app:* (no passwords). They come after all others.
                          maxLength: 2048
                          type: string
                        resetpass:
                          description: "Always refused: write state and password."
                          type: boolean
                        state:
                          description: "Enabled (default) or Disabled: the user cannot log in; connections that are open stay."
                          enum:
                          - Enabled
                          - Disabled
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                    x-kubernetes-validations:
                    - message: "users: a name consists of letters, digits and . _ @ + : / - and does not begin with '_': those are the operator's own users"
                      rule: self.all(u, u.name.matches('^[A-Za-z0-9.@+:/-][A-Za-z0-9_.@+:/-]*$'))
                    - message: "users: permissions are one line of rules without passwords (>…, <…, #…, !…); put passwords into a Secret and name it in passwordSecret"
                      rule: >-
                        self.all(u, !has(u.permissions) ||
                        !u.permissions.matches('(^|\\s)[><#!]|[\\x00-\\x1f\\x7f]'))
                    - message: "acl.users: enabled, nopass, resetpass and passwordSecret are fields of spec.users: write state Disabled, password.type Any or Disabled, and password.secret"
                      rule: >-
                        self.all(u, !has(u.enabled) && !has(u.nopass) && !has(u.resetpass) &&
                        !has(u.passwordSecret))
                type: object
                x-kubernetes-validations:
                - fieldPath: .systemUsers
                  message: "systemUsers are not supported: the annotation valkey.io/rotate-passwords requests new passwords for them; remove spec.acl.systemUsers"
                  rule: "!has(self.systemUsers)"
              affinity:
                description: "Always refused: affinity is a part of scheduling here: write spec.scheduling.affinity."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              auth:
                description: "Always refused: auth is not supported: write each user into spec.users, with its passwords from the Secret that passwordSecret names."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              backup:
                description: "Always refused: backup is not supported: raise spec.replicas to protect the data; remove spec.backup."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              config:
                additionalProperties:
                  description: "Value of the setting, as in valkey.conf: one line of text, or a number."
                  maxLength: 1024
                  pattern: ^[^\x00-\x1f\x7f]*$
                  x-kubernetes-int-or-string: true
                description: |-
                  Valkey settings by name, as in valkey.conf, at most 100. Values are texts or numbers; write yes and no in quotes, because YAML reads them as booleans.
                  
                  Settings that a running node can change are changed live. Other settings replace the Pods. A setting that nodes refuse keeps its value, and the status names it with the error of the nodes (reason SettingRefused). Settings that the operator manages (ports, membership, persistence, users, TLS) are refused by name.
                  
                  Defaults that differ from those of Valkey: cluster-node-timeout 2000 ms, more for large nodes and clusters (500 to 60000 allowed), cluster-require-full-coverage no, rdbcompression no, and repl-diskless-sync-delay 0. The memory limit of the container decides maxmemory (65 %), maxmemory-clients, repl-backlog-size and the output buffer of replicas. A maxmemory above that limit is refused; 0 means no limit.
                maxProperties: 100
                nullable: true
                type: object
                x-kubernetes-validations:
                - message: "config: names of settings are lower case letters, digits and '-', as in valkey.conf, such as maxmemory-policy"
                  rule: self.all(k, k.matches('^[a-z][a-z0-9-]*$'))
                - message: "config: names of settings have at most 64 characters; no setting of Valkey is longer"
                  rule: self.all(k, k.size() <= 64)
                - message: "config: a network setting must not be set: addresses and ports are managed by the operator (6379 for clients, 16379 for the cluster bus); remove it and use the Service of the cluster"
                  messageExpression: "'config: ' + self.filter(k, k.startsWith('cluster-announce-') || k.startsWith('rdma-') || k.startsWith('replica-announce') || k.startsWith('slave-announce-') || k in ['availability-zone', 'bind', 'bind-source-addr', 'cluster-port', 'cluster-preferred-endpoint-type', 'port', 'protected-mode', 'unixsocket', 'unixsocketgroup', 'unixsocketperm'])[0] + \" must not be set: addresses and ports are managed by the operator (6379 for clients, 16379 for the cluster bus); remove it and use the Service of the cluster\""
                  rule: "!self.exists(k, k.startsWith('cluster-announce-') || k.startsWith('rdma-') || k.startsWith('replica-announce') || k.startsWith('slave-announce-') || k in ['availability-zone', 'bind', 'bind-source-addr', 'cluster-port', 'cluster-preferred-endpoint-type', 'port', 'protected-mode', 'unixsocket', 'unixsocketgroup', 'unixsocketperm'])"
                - message: "config: a membership setting must not be set: membership and replication are managed by the operator; remove it and set spec.shards and spec.replicas"
                  messageExpression: "'config: ' + self.filter(k, k in ['cluster-allow-replica-migration', 'cluster-blacklist-ttl', 'cluster-config-file', 'cluster-config-save-behavior', 'cluster-enabled', 'cluster-manual-failover-timeout', 'cluster-migration-barrier', 'cluster-replica-no-failover', 'cluster-replica-validity-factor', 'cluster-slave-no-failover', 'cluster-slave-validity-factor', 'repl-ping-replica-period', 'repl-ping-slave-period', 'replica-priority', 'replica-read-only', 'replicaof', 'slave-priority', 'slave-read-only', 'slaveof'])[0] + \" must not be set: membership and replication are managed by the operator; remove it and set spec.shards and spec.replicas\""
                  rule: "!self.exists(k, k in ['cluster-allow-replica-migration', 'cluster-blacklist-ttl', 'cluster-config-file', 'cluster-config-save-behavior', 'cluster-enabled', 'cluster-manual-failover-timeout', 'cluster-migration-barrier', 'cluster-replica-no-failover', 'cluster-replica-validity-factor', 'cluster-slave-no-failover', 'cluster-slave-validity-factor', 'repl-ping-replica-period', 'repl-ping-slave-period', 'replica-priority', 'replica-read-only', 'replicaof', 'slave-priority', 'slave-read-only', 'slaveof'])"
                - message: "config: a persistence setting must not be set: pods have no disk, data is kept in memory on several workers; remove it and raise spec.replicas for more copies"
                  messageExpression: "'config: ' + self.filter(k, k.startsWith('aof-') || k.startsWith('auto-aof-') || k in ['appenddirname', 'appendfilename', 'appendfsync', 'appendonly', 'dbfilename', 'dir', 'no-appendfsync-on-rewrite', 'rdb-del-sync-files', 'repl-diskless-sync', 'save'])[0] + \" must not be set: pods have no disk, data is kept in memory on several workers; remove it and raise spec.replicas for more copies\""
                  rule: "!self.exists(k, k.startsWith('aof-') || k.startsWith('auto-aof-') || k in ['appenddirname', 'appendfilename', 'appendfsync', 'appendonly', 'dbfilename', 'dir', 'no-appendfsync-on-rewrite', 'rdb-del-sync-files', 'repl-diskless-sync', 'save'])"
                - message: "config: a access setting must not be set: users and passwords of the nodes are managed by the operator; remove it"
                  messageExpression: "'config: ' + self.filter(k, k in ['aclfile', 'enable-debug-command', 'enable-module-command', 'enable-protected-configs', 'masterauth', 'masteruser', 'primaryauth', 'primaryuser', 'requirepass', 'user'])[0] + \" must not be set: users and passwords of the nodes are managed by the operator; remove it\""
                  rule: "!self.exists(k, k in ['aclfile', 'enable-debug-command', 'enable-module-command', 'enable-protected-configs', 'masterauth', 'masteruser', 'primaryauth', 'primaryuser', 'requirepass', 'user'])"
                - message: "config: a process setting must not be set: the process, its log and its commands are managed by the operator; remove it"
                  messageExpression: "'config: ' + self.filter(k, k.startsWith('syslog-') || k in ['daemonize', 'include', 'loadmodule', 'logfile', 'pidfile', 'rename-command', 'shutdown-on-sigint', 'shutdown-on-sigterm', 'supervised'])[0] + \" must not be set: the process, its log and its commands are managed by the operator; remove it\""
                  rule: "!self.exists(k, k.startsWith('syslog-') || k in ['daemonize', 'include', 'loadmodule', 'logfile', 'pidfile', 'rename-command', 'shutdown-on-sigint', 'shutdown-on-sigterm', 'supervised'])"
                - message: "config: a tls setting must not be set: TLS settings are managed by the operator; remove it and set spec.networking.tls"
                  messageExpression: "'config: ' + self.filter(k, k.startsWith('tls-'))[0] + \" must not be set: TLS settings are managed by the operator; remove it and set spec.networking.tls\""
                  rule: "!self.exists(k, k.startsWith('tls-'))"
                - message: "config: cluster-node-timeout is in milliseconds, 500 to 60000, digits only; leave it out for a default that fits the cluster"
                  rule: "!('cluster-node-timeout' in self) || (string(self['cluster-node-timeout']).matches('^[0-9]{1,6}$') && int(self['cluster-node-timeout']) >= 500 && int(self['cluster-node-timeout']) <= 60000)"
                - message: "config: repl-diskless-load is on-empty-db or swapdb: the others need a disk, or can lose a shard whose primary dies during a sync; leave it out"
                  rule: "!('repl-diskless-load' in self) || self['repl-diskless-load'] in ['on-empty-db', 'swapdb']"
              containers:
                description: "Containers by name, at most 8. For `server` and `metrics-exporter`, env, envFrom, imagePullPolicy and securityContext can be changed. Any other name adds a container: it starts before `server`, is restarted whenever it ends, and is stopped after `server`."
                items:
                  description: A container by its name.
                  properties:
                    args:
                      description: Arguments of a container that is added.
                      items:
                        maxLength: 1024
                        type: string
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    command:
                      description: Command of a container that is added.
                      items:
                        maxLength: 1024
                        type: string
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    env:
                      description: Variables, as in a Pod.
                      items:
                        description: One variable, as in a Pod.
                        properties:
                          name:
                            description: Its name.
                            maxLength: 256
                            type: string
                        required:
                        - name
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    envFrom:
                      description: Variables from ConfigMaps and Secrets, as in a Pod.
                      items:
                        description: One source, as in a Pod.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    image:
                      description: Image of a container that is added.
                      maxLength: 512
                      type: string
                    imagePullPolicy:
                      description: Always, IfNotPresent or Never.
                      maxLength: 512
                      type: string
                    lifecycle:
                      description: Hooks of a container that is added, as in a Pod.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    livenessProbe:
                      description: Probe of a container that is added, as in a Pod.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    name:
                      description: server and metrics-exporter are those of the operator; any other is added.
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    ports:
                      description: Ports of a container that is added, as in a Pod.
                      items:
                        description: One port, as in a Pod.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    readinessProbe:
                      description: Probe of a container that is added, as in a Pod.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    resizePolicy:
                      description: Resize policy of a container that is added, as in a Pod.
                      items:
                        description: One resource, as in a Pod.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    resources:
                      description: CPU and memory of a container that is added, as in a Pod.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    restartPolicy:
                      description: "Always, which is the default: a container that ends is started again."
                      maxLength: 512
                      type: string
                    restartPolicyRules:
                      description: Always refused.
                      items:
                        description: One of them.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    securityContext:
                      description: Security context; each field given replaces that of the operator.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    startupProbe:
                      description: Probe of a container that is added, as in a Pod.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    stdin:
                      description: As in a Pod, of a container that is added.
                      type: boolean
                    stdinOnce:
                      description: As in a Pod, of a container that is added.
                      type: boolean
                    terminationMessagePath:
                      description: As in a Pod, of a container that is added.
                      maxLength: 512
                      type: string
                    terminationMessagePolicy:
                      description: As in a Pod, of a container that is added.
                      maxLength: 512
                      type: string
                    tty:
                      description: As in a Pod, of a container that is added.
                      type: boolean
                    volumeDevices:
                      description: Always refused.
                      items:
                        description: One of them.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    volumeMounts:
                      description: Always refused.
                      items:
                        description: One of them.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    workingDir:
                      description: Working directory of a container that is added.
                      maxLength: 512
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: "containers: of server and metrics-exporter only env, envFrom, imagePullPolicy and securityContext can be changed here; write spec.image, spec.resources, spec.config or spec.exporter for the rest (a failing probe would stop a node during a sync)"
                  rule: >-
                    self.all(c, !(c.name in ['server', 'metrics-exporter']) || !(has(c.image) ||
                    has(c.command) || has(c.args) || has(c.workingDir) || has(c.ports) ||
                    has(c.resources) || has(c.resizePolicy) || has(c.lifecycle) || has(c.livenessProbe) ||
                    has(c.readinessProbe) || has(c.startupProbe) || has(c.terminationMessagePath) ||
                    has(c.terminationMessagePolicy) || has(c.stdin) || has(c.stdinOnce) || has(c.tty)))
                - message: "containers: POD_IP, POD_NAME and POD_UID of server are set by the operator, which announces the node by them; give your variable another name"
                  rule: >-
                    self.all(c, c.name != 'server' || !has(c.env) || c.env.all(e, !(e.name in
                    ['POD_IP', 'POD_NAME', 'POD_UID'])))
                - message: "containers: one that is added needs an image; to change one of the operator's, its name is server or metrics-exporter"
                  rule: self.all(c, c.name in ['server', 'metrics-exporter'] || has(c.image))
                - message: "containers: volumeMounts, volumeDevices, restartPolicyRules and a restartPolicy other than Always are not supported, since pods have no further volumes and a container that ends is started again; remove them, and bring files in the image"
                  rule: >-
                    self.all(c, !has(c.volumeMounts) && !has(c.volumeDevices) &&
                    !has(c.restartPolicyRules) && (!has(c.restartPolicy) || c.restartPolicy == 'Always'))
              exporter:
                description: Metrics exporter in each Pod. Default none.
                nullable: true
                properties:
                  args:
                    description: Arguments of the exporter, at most 32. Default none.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  enabled:
                    default: false
                    description: >-
                      Whether each Pod has the container metrics-exporter (port 9121, named metrics).
                      Default false. With true, a Pod does not start while the image of the exporter
                      cannot be pulled.
                    type: boolean
                  image:
                    description: "Image of the exporter. Default: the image of the operator, or docker.io/oliver006/redis_exporter:v1.80.0 if the exporter has arguments or variables."
                    maxLength: 512
                    minLength: 1
                    type: string
                  resources:
                    description: CPU and memory of the exporter, as in a Pod. Default none.
                    properties:
                      claims:
                        description: "Always refused: claims are not supported: write spec.exporter.resources.limits and requests alone."
                        items:
                          description: One of them.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        type: array
                        x-kubernetes-list-type: atomic
                      limits:
                        additionalProperties:
                          description: Amount, such as 500m of cpu or 1Gi of memory.
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                        description: >-
                          Most that the container may use, by resource. A node over its memory limit is
                          killed and replaced.
                        maxProperties: 16
                        type: object
                        x-kubernetes-validations:
                        - message: "resources: amounts are quantities such as 500m, 2, 512Mi or 1Gi"
                          rule: self.all(r, type(self[r]) == int || isQuantity(self[r]))
                      requests:
                        additionalProperties:
                          description: Amount, such as 500m of cpu or 1Gi of memory.
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                        description: "What is set aside for the container on its worker, by resource. Default: the limits."
                        maxProperties: 16
                        type: object
                        x-kubernetes-validations:
                        - message: "resources: amounts are quantities such as 500m, 2, 512Mi or 1Gi"
                          rule: self.all(r, type(self[r]) == int || isQuantity(self[r]))
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .claims
                      message: "claims are not supported: write spec.exporter.resources.limits and requests alone"
                      rule: "!has(self.claims)"
                  securityContext:
                    description: "Security context of the exporter, as in a Pod. Each field given here replaces the default of that field: no privilege escalation, no capabilities, a read-only root file system."
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                type: object
              externalAccess:
                description: "Always refused: externalAccess is not supported: clients must reach the addresses of the pods; remove spec.externalAccess."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              failover:
                description: "Always refused: failover is not supported: the operator keeps primaries spread by itself (spec.scheduling); remove spec.failover."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              image:
                default: docker.io/valkey/valkey:9.1.4
                description: >-
                  Valkey image, 8.0 or newer, with `valkey-server`, `sh` and `sleep` on its path.
                  Default docker.io/valkey/valkey:9.1.4. Pulled only if the worker does not have
                  it yet (IfNotPresent).
                maxLength: 512
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: >-
                    image must be one image reference without spaces, such as
                    docker.io/valkey/valkey:9.1
                  rule: self.matches('^[^\\s]+$')
              imagePullSecrets:
                description: >-
                  Secrets of this namespace with the credentials for pulling images, as in a Pod,
                  at most 16. Default none.
                items:
                  description: Reference to a Secret of this namespace.
                  properties:
                    name:
                      description: Name of the Secret.
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              maxDisruptedShards:
                default: 1
                description: "Number of shards that may have a member replaced at the same time (upgrade, resize, drain of a worker): a number from 1 on, or a percentage of the shards such as 25% (rounded down, at least 1). Default 1. A shard that lacks a copy for any other reason counts, too. Repairs are never delayed."
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: >-
                    maxDisruptedShards is a number of shards from 1 on, or a percentage of them
                    such as 25%; leave it out for 1
                  rule: string(self).matches('^([1-9][0-9]{0,3}|([1-9][0-9]?|100)%)$')
              modules:
                description: "Always refused: modules are not supported; remove spec.modules."
                items:
                  description: One of them.
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                type: array
                x-kubernetes-list-type: atomic
              networking:
                description: How nodes, clients and the operator connect to each other.
                nullable: true
                properties:
                  allowedClients:
                    description: "Peers that may connect as clients, as in a NetworkPolicy (namespaceSelector, podSelector, ipBlock), at most 32. Default: all. The Pods of the cluster and the operator may always connect. Requires a network that enforces NetworkPolicies. An operator that runs outside of the Kubernetes cluster must be listed by its ipBlock."
                    items:
                      description: One peer, as in a NetworkPolicy.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  clusterDomain:
                    description: >-
                      DNS domain of the Kubernetes cluster, without a dot at its end. The host names
                      of nodes end with it. Default cluster.local. Changed live.
                    maxLength: 64
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        networking.clusterDomain is the DNS domain of the Kubernetes cluster, in lower
                        case and without a dot at its end; leave it out for cluster.local
                      rule: >-
                        self.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$')
                  discovery:
                    description: How clients find the nodes.
                    nullable: true
                    properties:
                      preferredEndpointType:
                        default: IP
                        description: "What redirects and CLUSTER SLOTS give to clients: IP (default; the address of each Pod) or Hostname (its host name, so that TLS clients can verify it). With TLS and Hostname, the certificate needs the DNS name *.internal-NAME-nodes.NAMESPACE.svc.cluster.local. Changed live. Pods that an earlier release of the operator has created are replaced first."
                        enum:
                        - IP
                        - Hostname
                        type: string
                    type: object
                  perNodeServices:
                    description: "Always refused: perNodeServices are not supported: clients reach each node at the address of its pod; remove spec.networking.perNodeServices."
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  preferredEndpointType:
                    description: "Always refused: preferredEndpointType is a part of discovery here: write spec.networking.discovery.preferredEndpointType."
                    type: string
                  tls:
                    description: "TLS for clients, replication and the cluster bus; the port for plain text is closed then. Default: none (plain text). Can be switched on and off on a running cluster."
                    nullable: true
                    properties:
                      certificates:
                        description: Source of the certificates.
                        properties:
                          server:
                            description: >-
                              Certificate of all nodes. Every node loads a change of the Secret, or of its
                              name, live. A new CA is trusted by all nodes before a certificate of it is used,
                              and the old CA is removed last.
                            properties:
                              secretName:
                                description: >-
                                  Name of a Secret of this namespace with tls.crt, tls.key and ca.crt, as
                                  cert-manager writes them. The certificate needs the usages server auth and client auth.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - secretName
                            type: object
                        required:
                        - server
                        type: object
                      clientAuth:
                        default: Optional
                        description: "Whether clients present a certificate that a CA of ca.crt has signed: Optional (default; they may), Required (they must: mutual TLS) or Disabled (none is requested). Changed live. Nodes always present their certificates to each other. An object with mode can also log clients in by their certificates, and name further CAs for them."
                        maxProperties: 3
                        not:
                          maxLength: 0
                          maxProperties: 0
                        pattern: ^(Optional|Required|Disabled)$
                        properties:
                          ca:
                            default: []
                            description: >-
                              Further CAs for client certificates, at most 16. Nodes trust them for each
                              other, too.
                            items:
                              description: "One source: secretName or configMapName."
                              properties:
                                configMapName:
                                  description: Name of a ConfigMap. A change is read within two minutes.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                                key:
                                  description: Key with certificates in PEM, or with a SPIFFE bundle. Default ca.crt.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                                secretName:
                                  description: Name of a Secret.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              type: object
                            maxItems: 16
                            type: array
                            x-kubernetes-list-type: atomic
                          certificateUser:
                            default: Disabled
                            description: "Logs a client in as the user that its certificate names: CN (common name, Valkey 9.0 and later) or URI (subject alternative name, 9.1 and later). Default Disabled."
                            enum:
                            - Disabled
                            - CN
                            - URI
                            type: string
                          mode:
                            default: Optional
                            description: Optional (default), Required or Disabled, as above.
                            enum:
                            - Optional
                            - Required
                            - Disabled
                            type: string
                        x-kubernetes-preserve-unknown-fields: true
                      serverName:
                        description: "Always refused: serverName is not needed: the operator identifies the nodes by their certificates, regardless of the names in them; remove spec.networking.tls.serverName."
                        type: string
                    required:
                    - certificates
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .serverName
                      message: "serverName is not needed: the operator identifies the nodes by their certificates, regardless of the names in them; remove spec.networking.tls.serverName"
                      rule: "!has(self.serverName)"
                type: object
                x-kubernetes-validations:
                - fieldPath: .preferredEndpointType
                  message: "preferredEndpointType is a part of discovery here: write spec.networking.discovery.preferredEndpointType"
                  rule: "!has(self.preferredEndpointType)"
                - fieldPath: .perNodeServices
                  message: "perNodeServices are not supported: clients reach each node at the address of its pod; remove spec.networking.perNodeServices"
                  rule: "!has(self.perNodeServices)"
              nodeSelector:
                description: "Always refused: nodeSelector is a part of scheduling here: write spec.scheduling.nodeSelector."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              password:
                description: "Always refused: password is not supported: put it into a Secret, and name that in passwordSecret of a user of spec.users (clients that log in without a name are the user default)."
                type: string
              paused:
                default: false
                description: If true, the operator observes and reports but changes nothing. Default false.
                type: boolean
              persistence:
                description: "Always refused: persistence is not supported: this operator keeps data in memory on several workers; remove spec.persistence."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              podDisruptionBudget:
                default:
                  mode: Cluster
                description: PodDisruptionBudget that the operator maintains for the cluster.
                maxProperties: 1
                not:
                  maxLength: 0
                  maxProperties: 0
                pattern: ^(Managed|Cluster|Disabled)$
                properties:
                  mode:
                    default: Cluster
                    description: "Cluster (default): evictions remove one Pod at a time. Disabled: no PodDisruptionBudget."
                    enum:
                    - Cluster
                    - Disabled
                    type: string
                x-kubernetes-preserve-unknown-fields: true
              podMetadata:
                description: Additional labels and annotations of the Pods. Changed live.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      description: Value of the annotation.
                      maxLength: 4096
                      type: string
                    description: Annotations, at most 32. Keys of the operator (valkey.io/) are refused.
                    maxProperties: 32
                    nullable: true
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key of pod-annotations belongs to the operator, which tells members by it;
                        give yours another prefix
                      messageExpression: >-
                        self.filter(k, k.startsWith('valkey.io/') ||
                        k.startsWith('before.valkey.io/'))[0] + " belongs to the operator, which tells members by it; give yours another
                        prefix"
                      rule: "!self.exists(k, k.startsWith('valkey.io/') || k.startsWith('before.valkey.io/'))"
                    - message: >-
                        keys of labels and annotations are letters, digits, '-', '_' and '.', at most
                        63, after a prefix such as example.com/ if you like
                      rule: >-
                        self.all(k,
                        k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                  labels:
                    additionalProperties:
                      description: Value of the label.
                      maxLength: 63
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                      type: string
                    description: >-
                      Labels, at most 32. Keys of the operator (valkey.io/, app.kubernetes.io/) are
                      refused.
                    maxProperties: 32
                    nullable: true
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key of pod-labels belongs to the operator, which tells members by it; give
                        yours another prefix
                      messageExpression: >-
                        self.filter(k, k.startsWith('valkey.io/') || k.startsWith('before.valkey.io/')
                        || k.startsWith('app.kubernetes.io/'))[0] + " belongs to the operator, which
                        tells members by it; give yours another prefix"
                      rule: "!self.exists(k, k.startsWith('valkey.io/') || k.startsWith('before.valkey.io/') || k.startsWith('app.kubernetes.io/'))"
                    - message: >-
                        keys of labels and annotations are letters, digits, '-', '_' and '.', at most
                        63, after a prefix such as example.com/ if you like
                      rule: >-
                        self.all(k,
                        k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                type: object
              podSecurityContext:
                description: "Security context of the Pods, as in a Pod. Each field given here replaces the default of that field: runAsNonRoot true, runAsUser, runAsGroup and fsGroup 999 (on OpenShift the ids of the namespace), seccompProfile RuntimeDefault."
                nullable: true
                properties:
                  appArmorProfile:
                    description: >-
                      appArmorProfile is the AppArmor options to use by the containers in this pod.
                      Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      localhostProfile:
                        description: >-
                          localhostProfile indicates a profile loaded on the node that should be used.
                          The profile must be preconfigured on the node to work. Must match the loaded name
                          of the profile. Must be set if and only if type is "Localhost".
                        type: string
                      type:
                        description: "type indicates which kind of AppArmor profile will be applied. Valid options are:   Localhost - a profile pre-loaded on the node.   RuntimeDefault - the container runtime's default profile.   Unconfined - no AppArmor enforcement."
                        type: string
                    required:
                    - type
                    type: object
                  fsGroup:
                    description: |-
                      A special supplemental group that applies to all containers in a pod. Some volume types allow the Kubelet to change the ownership of that volume to be owned by the pod:
                      
                      1. The owning GID will be the FSGroup 2. The setgid bit is set (new files created in the volume will be owned by FSGroup) 3. The permission bits are OR'd with rw-rw----
                      
                      If unset, the Kubelet will not modify the ownership and permissions of any volume. Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  fsGroupChangePolicy:
                    description: "fsGroupChangePolicy defines behavior of changing ownership and permission of the volume before being exposed inside Pod. This field will only apply to volume types which support fsGroup based ownership(and permissions). It will have no effect on ephemeral volume types such as: secret, configmaps and emptydir. Valid values are \"OnRootMismatch\" and \"Always\". If not specified, \"Always\" is used. Note that this field cannot be set when spec.os.name is windows."
                    type: string
                  runAsGroup:
                    description: >-
                      The GID to run the entrypoint of the container process. Uses runtime default if
                      unset. May also be set in SecurityContext.  If set in both SecurityContext and
                      PodSecurityContext, the value specified in SecurityContext takes precedence for
                      that container. Note that this field cannot be set when spec.os.name is windows.
                    format: int64
                    type: integer
                  runAsNonRoot:
                    description: >-
                      Indicates that the container must run as a non-root user. If true, the Kubelet
                      will validate the image at runtime to ensure that it does not run as UID 0 (root)
                      and fail to start the container if it does. If unset or false, no such
                      validation will be performed. May also be set in SecurityContext.  If set in both
                      SecurityContext and PodSecurityContext, the value specified in SecurityContext takes
                      precedence.
                    type: boolean
                  runAsUser:
                    description: >-
                      The UID to run the entrypoint of the container process. Defaults to user
                      specified in image metadata if unspecified. May also be set in SecurityContext.  If set
                      in both SecurityContext and PodSecurityContext, the value specified in
                      SecurityContext takes precedence for that container. Note that this field cannot be set
                      when spec.os.name is windows.
                    format: int64
                    type: integer
                  seLinuxChangePolicy:
                    description: |-
                      seLinuxChangePolicy defines how the container's SELinux label is applied to all volumes used by the Pod. It has no effect on nodes that do not support SELinux or to volumes does not support SELinux. Valid values are "MountOption" and "Recursive".
                      
                      "Recursive" means relabeling of all files on all Pod volumes by the container runtime. This may be slow for large volumes, but allows mixing privileged and unprivileged Pods sharing the same volume on the same node.
                      
                      "MountOption" mounts all eligible Pod volumes with `-o context` mount option. This requires all Pods that share the same volume to use the same SELinux label. It is not possible to share the same volume among privileged and unprivileged Pods. Eligible volumes are in-tree FibreChannel and iSCSI volumes, and all CSI volumes whose CSI driver announces SELinux support by setting spec.seLinuxMount: true in their CSIDriver instance. Other volumes are always re-labelled recursively. "MountOption" value is allowed only when SELinuxMount feature gate is enabled.
                      
                      If not specified and SELinuxMount feature gate is enabled, "MountOption" is used. If not specified and SELinuxMount feature gate is disabled, "MountOption" is used for ReadWriteOncePod volumes and "Recursive" for all other volumes.
                      
                      This field affects only Pods that have SELinux label set, either in PodSecurityContext or in SecurityContext of all containers.
                      
                      All Pods that use the same volume should use the same seLinuxChangePolicy, otherwise some pods can get stuck in ContainerCreating state. Note that this field cannot be set when spec.os.name is windows.
                    type: string
                  seLinuxOptions:
                    description: >-
                      The SELinux context to be applied to all containers. If unspecified, the
                      container runtime will allocate a random SELinux context for each container.  May also
                      be set in SecurityContext.  If set in both SecurityContext and
                      PodSecurityContext, the value specified in SecurityContext takes precedence for that container.
                      Note that this field cannot be set when spec.os.name is windows.
                    properties:
                      level:
                        description: Level is SELinux level label that applies to the container.
                        type: string
                      role:
                        description: Role is a SELinux role label that applies to the container.
                        type: string
                      type:
                        description: Type is a SELinux type label that applies to the container.
                        type: string
                      user:
                        description: User is a SELinux user label that applies to the container.
                        type: string
                    type: object
                  seccompProfile:
                    description: >-
                      The seccomp options to use by the containers in this pod. Note that this field
                      cannot be set when spec.os.name is windows.
                    properties:
                      localhostProfile:
                        description: >-
                          localhostProfile indicates a profile defined in a file on the node should be
                          used. The profile must be preconfigured on the node to work. Must be a descending
                          path, relative to the kubelet's configured seccomp profile location. Must be set
                          if type is "Localhost". Must NOT be set for any other type.
                        type: string
                      type:
                        description: |-
                          type indicates which kind of seccomp profile will be applied. Valid options are:
                          
                          Localhost - a profile defined in a file on the node should be used. RuntimeDefault - the container runtime default profile should be used. Unconfined - no profile should be applied.
                        type: string
                    required:
                    - type
                    type: object
                  supplementalGroups:
                    description: >-
                      A list of groups applied to the first process run in each container, in
                      addition to the container's primary GID and fsGroup (if specified).  If the
                      SupplementalGroupsPolicy feature is enabled, the supplementalGroupsPolicy field determines
                      whether these are in addition to or instead of any group memberships defined in the
                      container image. If unspecified, no additional groups are added, though group
                      memberships defined in the container image may still be used, depending on the
                      supplementalGroupsPolicy field. Note that this field cannot be set when spec.os.name
                      is windows.
                    items:
                      format: int64
                      type: integer
                    type: array
                  supplementalGroupsPolicy:
                    description: >-
                      Defines how supplemental groups of the first container processes are
                      calculated. Valid values are "Merge" and "Strict". If not specified, "Merge" is used.
                      (Alpha) Using the field requires the SupplementalGroupsPolicy feature gate to be
                      enabled and the container runtime must implement support for this feature. Note that
                      this field cannot be set when spec.os.name is windows.
                    type: string
                  sysctls:
                    description: >-
                      Sysctls hold a list of namespaced sysctls used for the pod. Pods with
                      unsupported sysctls (by the container runtime) might fail to launch. Note that this field
                      cannot be set when spec.os.name is windows.
                    items:
                      description: Sysctl defines a kernel parameter to be set
                      properties:
                        name:
                          description: Name of a property to set
                          type: string
                        value:
                          description: Value of a property to set
                          type: string
                      required:
                      - name
                      - value
                      type: object
                    type: array
                  windowsOptions:
                    description: >-
                      The Windows specific settings applied to all containers. If unspecified, the
                      options within a container's SecurityContext will be used. If set in both
                      SecurityContext and PodSecurityContext, the value specified in SecurityContext takes
                      precedence. Note that this field cannot be set when spec.os.name is linux.
                    properties:
                      gmsaCredentialSpec:
                        description: >-
                          GMSACredentialSpec is where the GMSA admission webhook
                          (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the GMSA credential spec named
                          by the GMSACredentialSpecName field.
                        type: string
                      gmsaCredentialSpecName:
                        description: GMSACredentialSpecName is the name of the GMSA credential spec to use.
                        type: string
                      hostProcess:
                        description: >-
                          HostProcess determines if a container should be run as a 'Host Process'
                          container. All of a Pod's containers must have the same effective HostProcess value (it
                          is not allowed to have a mix of HostProcess containers and non-HostProcess
                          containers). In addition, if HostProcess is true then HostNetwork must also be set to
                          true.
                        type: boolean
                      runAsUserName:
                        description: >-
                          The UserName in Windows to run the entrypoint of the container process.
                          Defaults to the user specified in image metadata if unspecified. May also be set in
                          PodSecurityContext. If set in both SecurityContext and PodSecurityContext, the value
                          specified in SecurityContext takes precedence.
                        type: string
                    type: object
                type: object
              priorityClassName:
                description: "Always refused: priorityClassName is a part of scheduling here: write spec.scheduling.priorityClassName."
                type: string
              probes:
                description: "Always refused: probes are not supported: the operator sets them, since a failing probe would stop a node during a sync; remove spec.probes."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              purgeKeysOnRebalance:
                default: false
                description: >-
                  For caches only. If true, ALL keys are dropped once whenever the number of
                  shards changes, or anything that Pods are made from (image, resources and so on). The
                  change then takes little longer than starting new Pods, because no data is moved
                  or copied, and the cluster serves all the time. A Warning event KeysPurged
                  reports it. Failures, evictions and drains never drop keys. Default false.
                type: boolean
              replicas:
                default: 0
                description: >-
                  Replicas of each shard besides its primary, 0 to 5. Default 0. With 0, the loss
                  of a Pod is the loss of its data. With 1 or more, a replica takes over from a
                  lost primary within milliseconds to seconds.
                format: int32
                maximum: 5.0
                minimum: 0.0
                type: integer
              replicasPerShard:
                description: The same as replicas, which is then left out.
                format: int32
                maximum: 5.0
                minimum: 0.0
                type: integer
              resources:
                description: "CPU and memory of the `server` container. Default none. All data is in memory: set limits.memory, at least 32Mi, and leave a third of it for replication buffers and for copies during a sync."
                properties:
                  claims:
                    description: "Always refused: claims are not supported: write spec.resources.limits and requests alone."
                    items:
                      description: One of them.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    type: array
                    x-kubernetes-list-type: atomic
                  limits:
                    additionalProperties:
                      description: Amount, such as 500m of cpu or 1Gi of memory.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                    description: >-
                      Most that the container may use, by resource. A node over its memory limit is
                      killed and replaced.
                    maxProperties: 16
                    type: object
                    x-kubernetes-validations:
                    - message: "resources: amounts are quantities such as 500m, 2, 512Mi or 1Gi"
                      rule: self.all(r, type(self[r]) == int || isQuantity(self[r]))
                  requests:
                    additionalProperties:
                      description: Amount, such as 500m of cpu or 1Gi of memory.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                    description: "What is set aside for the container on its worker, by resource. Default: the limits."
                    maxProperties: 16
                    type: object
                    x-kubernetes-validations:
                    - message: "resources: amounts are quantities such as 500m, 2, 512Mi or 1Gi"
                      rule: self.all(r, type(self[r]) == int || isQuantity(self[r]))
                type: object
                x-kubernetes-validations:
                - fieldPath: .claims
                  message: "claims are not supported: write spec.resources.limits and requests alone"
                  rule: "!has(self.claims)"
                - message: "resources: limits.memory must be at least 32Mi: with less a node is killed while it starts or copies; raise it (the suffix is Mi or Gi, not m)"
                  rule: "!(has(self.limits) && 'memory' in self.limits && isQuantity(string(self.limits['memory']))) || quantity(string(self.limits['memory'])).compareTo(quantity('32Mi')) >= 0"
                - message: "resources: requests.memory must not be above limits.memory; lower the request or raise the limit"
                  rule: "!(has(self.limits) && 'memory' in self.limits && isQuantity(string(self.limits['memory'])) && has(self.requests) && 'memory' in self.requests && isQuantity(string(self.requests['memory']))) || quantity(string(self.requests['memory'])).compareTo(quantity(string(self.limits['memory']))) <= 0"
              restartedAt:
                description: >-
                  Any text of at most 64 characters, best a time such as 2026-01-31T12:00:00Z.
                  When it changes, all Pods are replaced one after another, as in an upgrade. Default
                  none.
                maxLength: 64
                nullable: true
                type: string
              restoreFrom:
                description: "Always refused: restoreFrom is not supported: a new cluster is empty, so write the data to it; remove spec.restoreFrom."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              scheduling:
                description: "Allowed workers, and how the Pods are spread. Default: any worker, with the copies of a shard on different workers and zones, and Pods and primaries spread evenly over both, as far as possible."
                nullable: true
                properties:
                  affinity:
                    description: "Affinity as in a Pod; the operator adds its own terms. To keep the copies of a shard on different workers, set node.spread.shard.mode to Required instead of a required Pod anti-affinity: with only as many workers as copies, the latter would leave no room for a replacement."
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  node:
                    description: Spread over workers.
                    nullable: true
                    properties:
                      spread:
                        description: "What is spread over workers, and how strictly. Changed live: misplaced Pods are moved one at a time."
                        nullable: true
                        properties:
                          pods:
                            description: "All Pods of the cluster. Required: a new Pod starts only on a worker (or in a zone) that has no more Pods than any other."
                            nullable: true
                            properties:
                              mode:
                                description: How earnestly something is spread.
                                enum:
                                - Disabled
                                - Preferred
                                - Required
                                nullable: true
                                type: string
                            type: object
                          primaries:
                            description: "Primaries of all shards: their numbers on the workers (or in the zones) with Pods differ by at most 1, as far as hand-overs can achieve it. Required: if they differ by more and no hand-over can change that, the cluster serves but is not Ready (reason PrimariesUneven)."
                            nullable: true
                            properties:
                              mode:
                                description: How earnestly something is spread.
                                enum:
                                - Disabled
                                - Preferred
                                - Required
                                nullable: true
                                type: string
                            type: object
                          shard:
                            description: "Copies of each shard. Required: on workers, no two copies share one; in zones, the numbers of copies differ by at most 1. A copy without room under this rule stays Pending."
                            nullable: true
                            properties:
                              mode:
                                description: How earnestly something is spread.
                                enum:
                                - Disabled
                                - Preferred
                                - Required
                                nullable: true
                                type: string
                            type: object
                          shards:
                            description: "Always refused: shards is called shard here: write spec.scheduling.node.spread.shard."
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .shards
                          message: "shards is called shard here: write spec.scheduling.node.spread.shard"
                          rule: "!has(self.shards)"
                    type: object
                  nodeSelector:
                    additionalProperties:
                      description: Value of the label.
                      maxLength: 63
                      type: string
                    description: >-
                      Labels that a worker (Kubernetes node) must have, at most 32. Workers without
                      them get no new Pod. Pods that already run there stay until the worker is drained.
                    maxProperties: 32
                    nullable: true
                    type: object
                  priorityClassName:
                    description: Name of the PriorityClass of the pods. Default none.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  tolerations:
                    description: >-
                      Taints that the Pods tolerate, as in a Pod, at most 32. A worker that is
                      cordoned, or tainted by an autoscaler that removes it, is drained in any case.
                    items:
                      description: One toleration, as in a Pod.
                      properties:
                        effect:
                          description: Effect of the taint; none is any.
                          enum:
                          - NoSchedule
                          - PreferNoSchedule
                          - NoExecute
                          type: string
                        key:
                          description: Key of the taint; none with operator Exists tolerates all.
                          type: string
                        operator:
                          description: Equal (default) compares the value, Exists does not.
                          enum:
                          - Exists
                          - Equal
                          type: string
                        tolerationSeconds:
                          description: How long a NoExecute taint is tolerated; none is for ever.
                          format: int64
                          type: integer
                        value:
                          description: Value of the taint.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  topologySpreadConstraints:
                    description: Topology spread constraints as in a Pod, at most 8.
                    items:
                      description: One constraint, as in a Pod.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: atomic
                  zone:
                    description: Spread over zones (label topology.kubernetes.io/zone of the workers).
                    nullable: true
                    properties:
                      pinning:
                        description: "Assigns a zone to each copy of a shard. Changed live: misplaced Pods are moved one at a time."
                        nullable: true
                        properties:
                          zones:
                            description: >-
                              Names of the zones, 1 to 32, in the order in which the copies of shard 0 are
                              assigned to them. With more copies than zones, the order starts again. Each further
                              shard starts one zone later. A copy without room in its zone stays Pending.
                            items:
                              maxLength: 63
                              pattern: ^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                              type: string
                            maxItems: 32
                            minItems: 1
                            type: array
                            x-kubernetes-list-type: atomic
                        required:
                        - zones
                        type: object
                        x-kubernetes-validations:
                        - message: "scheduling.zone.pinning: name each zone once; copies are assigned to the zones in turn"
                          rule: self.zones.all(z, self.zones.exists_one(y, y == z))
                      spread:
                        description: "What is spread over zones, and how strictly. Changed live: misplaced Pods are moved one at a time."
                        nullable: true
                        properties:
                          pods:
                            description: "All Pods of the cluster. Required: a new Pod starts only on a worker (or in a zone) that has no more Pods than any other."
                            nullable: true
                            properties:
                              mode:
                                description: How earnestly something is spread.
                                enum:
                                - Disabled
                                - Preferred
                                - Required
                                nullable: true
                                type: string
                            type: object
                          primaries:
                            description: "Primaries of all shards: their numbers on the workers (or in the zones) with Pods differ by at most 1, as far as hand-overs can achieve it. Required: if they differ by more and no hand-over can change that, the cluster serves but is not Ready (reason PrimariesUneven)."
                            nullable: true
                            properties:
                              mode:
                                description: How earnestly something is spread.
                                enum:
                                - Disabled
                                - Preferred
                                - Required
                                nullable: true
                                type: string
                            type: object
                          shard:
                            description: "Copies of each shard. Required: on workers, no two copies share one; in zones, the numbers of copies differ by at most 1. A copy without room under this rule stays Pending."
                            nullable: true
                            properties:
                              mode:
                                description: How earnestly something is spread.
                                enum:
                                - Disabled
                                - Preferred
                                - Required
                                nullable: true
                                type: string
                            type: object
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: "scheduling.zone: pinning gives every copy its zone already; leave out spread.shard and spread.pods beside it, or set their mode to Disabled"
                      rule: "!has(self.pinning) || !has(self.spread) || ((!has(self.spread.shard) || !has(self.spread.shard.mode) || self.spread.shard.mode == 'Disabled') && (!has(self.spread.pods) || !has(self.spread.pods.mode) || self.spread.pods.mode == 'Disabled'))"
                type: object
                x-kubernetes-validations:
                - message: "scheduling: nodeSelector cannot name topology.kubernetes.io/zone beside zone.pinning, which names the zone of each copy; remove one of them"
                  rule: "!has(self.zone) || !has(self.zone.pinning) || !has(self.nodeSelector) || !('topology.kubernetes.io/zone' in self.nodeSelector)"
              serviceAccountName:
                description: "ServiceAccount of the Pods, which decides whether they get a token. Default: the one named default, without a token."
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
              serviceMetadata:
                description: Additional labels and annotations of the Service. Changed live.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      description: Value of the annotation.
                      maxLength: 4096
                      type: string
                    description: Annotations, at most 32. Keys of the operator (valkey.io/) are refused.
                    maxProperties: 32
                    nullable: true
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key of service-annotations belongs to the operator, which tells members by
                        it; give yours another prefix
                      messageExpression: >-
                        self.filter(k, k.startsWith('valkey.io/') ||
                        k.startsWith('before.valkey.io/'))[0] + " belongs to the operator, which tells members by it; give yours another
                        prefix"
                      rule: "!self.exists(k, k.startsWith('valkey.io/') || k.startsWith('before.valkey.io/'))"
                    - message: >-
                        keys of labels and annotations are letters, digits, '-', '_' and '.', at most
                        63, after a prefix such as example.com/ if you like
                      rule: >-
                        self.all(k,
                        k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                  labels:
                    additionalProperties:
                      description: Value of the label.
                      maxLength: 63
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                      type: string
                    description: >-
                      Labels, at most 32. Keys of the operator (valkey.io/, app.kubernetes.io/) are
                      refused.
                    maxProperties: 32
                    nullable: true
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key of service-labels belongs to the operator, which tells members by it;
                        give yours another prefix
                      messageExpression: >-
                        self.filter(k, k.startsWith('valkey.io/') || k.startsWith('before.valkey.io/')
                        || k.startsWith('app.kubernetes.io/'))[0] + " belongs to the operator, which
                        tells members by it; give yours another prefix"
                      rule: "!self.exists(k, k.startsWith('valkey.io/') || k.startsWith('before.valkey.io/') || k.startsWith('app.kubernetes.io/'))"
                    - message: >-
                        keys of labels and annotations are letters, digits, '-', '_' and '.', at most
                        63, after a prefix such as example.com/ if you like
                      rule: >-
                        self.all(k,
                        k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                type: object
              shards:
                description: >-
                  Number of shards, 1 to 1000. The 16384 hash slots are distributed evenly over
                  them. With 3 or more shards, the remaining primaries can elect a replacement for a
                  lost primary by themselves.
                format: int32
                maximum: 1000.0
                minimum: 1.0
                type: integer
              terminationGracePeriodSeconds:
                default: 300
                description: "Seconds that a terminating Pod may take before it is killed, 1 to 86400. Default 300. A Pod that is deleted or evicted serves until a synced copy has taken its place, at most until 15 s before the end of this period. Allow at least the time for copying the data of a node (5 to 25 s for each GB). Less than 30 counts as 30: otherwise the only copy of a key could be lost before there is another."
                format: int64
                maximum: 86400.0
                minimum: 1.0
                type: integer
              tls:
                description: "Always refused: tls is a part of networking here: write spec.networking.tls."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              tolerations:
                description: "Always refused: tolerations are a part of scheduling here: write spec.scheduling.tolerations."
                items:
                  description: One of them.
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                type: array
                x-kubernetes-list-type: atomic
              topologySpreadConstraints:
                description: "Always refused: topologySpreadConstraints are a part of scheduling here: write spec.scheduling.topologySpreadConstraints."
                items:
                  description: One of them.
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                type: array
                x-kubernetes-list-type: atomic
              users:
                description: "Users of the cluster besides those of the operator, at most 64. Applied to running nodes within seconds, without replacing a Pod. Users that are not listed are removed. The user default is open to all unless it is listed: set its enabled to false once the clients have users of their own."
                items:
                  description: One user.
                  properties:
                    channels:
                      description: Channels of publish and subscribe. Default none.
                      properties:
                        patterns:
                          description: Patterns such as news:*.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^[^\s\x00-\x1f\x7f]+$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                      type: object
                    commands:
                      description: "Commands that the user may run: those allowed without those denied. Default none."
                      properties:
                        allow:
                          description: >-
                            Commands (get), subcommands (config|get) and categories (@read) that are
                            allowed.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^@?[A-Za-z0-9_.-]+(\|[A-Za-z0-9_.:-]+)?$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                        deny:
                          description: Commands, subcommands and categories that are taken away again.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^@?[A-Za-z0-9_.-]+(\|[A-Za-z0-9_.:-]+)?$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                      type: object
                    enabled:
                      description: Default true. With false the user cannot log in; connections that are open stay.
                      type: boolean
                    keys:
                      description: Keys that the user may touch, as patterns such as app:*. Default none.
                      properties:
                        readOnly:
                          description: Keys to read alone.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^[^\s\x00-\x1f\x7f]+$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                        readWrite:
                          description: Keys to read and to write.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^[^\s\x00-\x1f\x7f]+$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                        writeOnly:
                          description: Keys to write alone.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^[^\s\x00-\x1f\x7f]+$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                      type: object
                    name:
                      description: "Name of the user: letters, digits and . _ @ + : / -; those that begin with '_' are the operator's own. The user default is who logs in without a name; without spec.acl it is open to all unless it is listed."
                      maxLength: 128
                      minLength: 1
                      type: string
                    nopass:
                      description: With true any password is accepted. Default false.
                      type: boolean
                    password:
                      description: "Always refused: write passwordSecret."
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    passwordSecret:
                      description: >-
                        Where the passwords are. Each key of the Secret is one password, so that two
                        can be valid while clients change over. A change of the Secret is applied within
                        seconds.
                      properties:
                        keys:
                          description: "Keys in the Secret, each a password, or # and the SHA-256 of one in 64 hexadecimal digits. Default: the name of the user."
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                        name:
                          description: Name of the Secret, in the namespace of the cluster. Default <cluster>-users.
                          maxLength: 253
                          type: string
                      type: object
                    permissions:
                      description: >-
                        Further rules as ACL SETUSER takes them, separated by spaces, such as +@read
                        ~app:* (no passwords). They come after all others.
                      maxLength: 2048
                      type: string
                    resetpass:
                      description: With true the user has no password and cannot log in with one. Default false.
                      type: boolean
                    state:
                      description: "Always refused: write enabled."
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: "users: a name consists of letters, digits and . _ @ + : / - and does not begin with '_': those are the operator's own users"
                  rule: self.all(u, u.name.matches('^[A-Za-z0-9.@+:/-][A-Za-z0-9_.@+:/-]*$'))
                - message: "users: permissions are one line of rules without passwords (>…, <…, #…, !…); put passwords into a Secret and name it in passwordSecret"
                  rule: >-
                    self.all(u, !has(u.permissions) ||
                    !u.permissions.matches('(^|\\s)[><#!]|[\\x00-\\x1f\\x7f]'))
                - message: "users: password and state are not supported: write passwordSecret with name and keys (or nopass, or resetpass), and enabled false for a user that may not log in"
                  rule: self.all(u, !has(u.password) && !has(u.state))
              valkeyConfig:
                description: "Always refused: valkeyConfig is called config here: write each of its lines as an entry of spec.config."
                type: string
              workloadType:
                description: "Only StatefulSet, which has no effect: workloadType is not supported: this operator manages the pods itself, without StatefulSets or Deployments; remove spec.workloadType."
                type: string
            required:
            - shards
            type: object
            x-kubernetes-validations:
            - fieldPath: .persistence
              message: "persistence is not supported: this operator keeps data in memory on several workers; remove spec.persistence"
              rule: "!has(self.persistence)"
            - fieldPath: .workloadType
              message: "workloadType is not supported: this operator manages the pods itself, without StatefulSets or Deployments; remove spec.workloadType"
              rule: "!has(self.workloadType) || self.workloadType == 'StatefulSet'"
            - fieldPath: .failover
              message: "failover is not supported: the operator keeps primaries spread by itself (spec.scheduling); remove spec.failover"
              rule: "!has(self.failover)"
            - fieldPath: .externalAccess
              message: "externalAccess is not supported: clients must reach the addresses of the pods; remove spec.externalAccess"
              rule: "!has(self.externalAccess)"
            - fieldPath: .backup
              message: "backup is not supported: raise spec.replicas to protect the data; remove spec.backup"
              rule: "!has(self.backup)"
            - fieldPath: .restoreFrom
              message: "restoreFrom is not supported: a new cluster is empty, so write the data to it; remove spec.restoreFrom"
              rule: "!has(self.restoreFrom)"
            - fieldPath: .modules
              message: modules are not supported; remove spec.modules
              rule: "!has(self.modules)"
            - fieldPath: .valkeyConfig
              message: "valkeyConfig is called config here: write each of its lines as an entry of spec.config"
              rule: "!has(self.valkeyConfig)"
            - fieldPath: .auth
              message: "auth is not supported: write each user into spec.users, with its passwords from the Secret that passwordSecret names"
              rule: "!has(self.auth)"
            - fieldPath: .password
              message: "password is not supported: put it into a Secret, and name that in passwordSecret of a user of spec.users (clients that log in without a name are the user default)"
              rule: "!has(self.password)"
            - fieldPath: .tls
              message: "tls is a part of networking here: write spec.networking.tls"
              rule: "!has(self.tls)"
            - fieldPath: .probes
              message: "probes are not supported: the operator sets them, since a failing probe would stop a node during a sync; remove spec.probes"
              rule: "!has(self.probes)"
            - fieldPath: .affinity
              message: "affinity is a part of scheduling here: write spec.scheduling.affinity"
              rule: "!has(self.affinity)"
            - fieldPath: .nodeSelector
              message: "nodeSelector is a part of scheduling here: write spec.scheduling.nodeSelector"
              rule: "!has(self.nodeSelector)"
            - fieldPath: .tolerations
              message: "tolerations are a part of scheduling here: write spec.scheduling.tolerations"
              rule: "!has(self.tolerations)"
            - fieldPath: .topologySpreadConstraints
              message: "topologySpreadConstraints are a part of scheduling here: write spec.scheduling.topologySpreadConstraints"
              rule: "!has(self.topologySpreadConstraints)"
            - fieldPath: .priorityClassName
              message: "priorityClassName is a part of scheduling here: write spec.scheduling.priorityClassName"
              rule: "!has(self.priorityClassName)"
            - message: "containers: metrics-exporter is changed, but it is not enabled; set spec.exporter.enabled to true, or give your container another name"
              rule: "!has(self.containers) || !self.containers.exists(c, c.name == 'metrics-exporter') || (has(self.exporter) && has(self.exporter.enabled) && self.exporter.enabled)"
            - message: replicas and replicasPerShard mean the same; remove one of them
              rule: "!has(self.replicasPerShard) || !has(self.replicas) || self.replicas == 0 || self.replicas == self.replicasPerShard"
            - message: users and acl.users both have users; move all of them to one list
              rule: "!has(self.users) || self.users.size() == 0 || !has(self.acl) || !has(self.acl.users) || self.acl.users.size() == 0"
          status:
            default:
              observedGeneration: -1
            description: State of the cluster as last observed. Written by the operator only.
            properties:
              conditions:
                description: "Conditions: Ready, Progressing, ClusterFormed and SlotsAssigned; UsersReady if spec.users is set. Present only while true: Degraded, Paused, and notices such as KnownFault (a fault of Valkey affects the running version or the change to spec.image)."
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              formed:
                default: false
                description: "True once slots have been assigned for the first time, and never reset: such a cluster is repaired, not formed again."
                type: boolean
              functions:
                additionalProperties:
                  description: First 16 digits of the SHA-256 of its text.
                  type: string
                description: >-
                  Function libraries that all primaries have, by name, each with the first 16
                  hexadecimal digits of the SHA-256 of its text. A change on some primaries reaches
                  the others within a minute.
                type: object
              gone:
                description: >-
                  Result for each node id that the annotation valkey.io/gone declares dead.
                  Absent without that annotation.
                items:
                  description: Node that a user declared dead.
                  properties:
                    message:
                      description: Why the declaration was refused, or what an unknown id may be.
                      type: string
                    node:
                      description: Id of the node.
                      type: string
                    state:
                      description: "Result of the declaration: Believed (confirmed dead), Refused or Unknown."
                      enum:
                      - Believed
                      - Refused
                      - Unknown
                      type: string
                  required:
                  - node
                  - state
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - node
                x-kubernetes-list-type: map
              handOver:
                description: >-
                  Result of the hand-over that the annotation valkey.io/hand-over requests.
                  Absent without that annotation.
                nullable: true
                properties:
                  from:
                    description: Pod that was the primary when the request was recorded.
                    nullable: true
                    type: string
                  message:
                    description: What the request waits for, or why it was refused.
                    type: string
                  request:
                    description: >-
                      Value of the annotation. The same request is carried out once; to repeat it,
                      remove the annotation first.
                    type: string
                  state:
                    description: "State of the request: Pending, Done or Refused."
                    enum:
                    - Pending
                    - Done
                    - Refused
                    type: string
                required:
                - request
                - state
                type: object
              lastLoss:
                description: The last loss of data, which stays until the next one. Absent if there was none.
                nullable: true
                properties:
                  message:
                    description: What has happened.
                    type: string
                  reason:
                    description: "Kind of loss: ShardLost (all keys of the slots), WritesLost (their last writes) or KeysPurged (as spec.purgeKeysOnRebalance requests)."
                    type: string
                  slots:
                    description: Hash slots concerned, as ranges that include both ends, such as 0-5460.
                    type: string
                  time:
                    description: Time at which the slots were served again without that data.
                    format: date-time
                    type: string
                required:
                - message
                - reason
                - slots
                - time
                type: object
              message:
                description: Explanation of the reason, and what to do, if anything.
                type: string
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              operation:
                description: Change in progress. Absent if there is none.
                nullable: true
                properties:
                  bytes:
                    description: >-
                      Amount of data in the slots that move. Present only while slots move. Estimated
                      from the average size of a slot in each shard.
                    nullable: true
                    properties:
                      done:
                        description: Bytes moved so far.
                        format: int64
                        type: integer
                      perSecond:
                        description: Bytes moved per second, on average since the stage began.
                        format: int64
                        type: integer
                      total:
                        description: Bytes to move in total.
                        format: int64
                        type: integer
                    required:
                    - done
                    - perSecond
                    - total
                    type: object
                  done:
                    description: Units completed in this stage. Never decreases during a stage.
                    format: int64
                    type: integer
                  kind:
                    description: "Kind of change: Forming, ScalingOut, ScalingIn, Upgrading, Evacuating, Repairing, Rebalancing, Purging, RotatingCertificates, SwitchingTls or SwitchingEndpoints."
                    enum:
                    - Forming
                    - ScalingOut
                    - ScalingIn
                    - Upgrading
                    - Evacuating
                    - Repairing
                    - Rebalancing
                    - Purging
                    - RotatingCertificates
                    - SwitchingTls
                    - SwitchingEndpoints
                    type: string
                  progress:
                    description: Stage and counter as text, such as MovingSlots 1200/4096.
                    type: string
                  since:
                    description: Time at which the change began.
                    format: date-time
                    nullable: true
                    type: string
                  stage:
                    description: >-
                      Current stage, such as AddingPods, Syncing, MovingSlots, HandingOver or
                      RemovingPods.
                    type: string
                  stageSince:
                    description: Time at which this stage began.
                    format: date-time
                    nullable: true
                    type: string
                  total:
                    description: Units of this stage in total.
                    format: int64
                    type: integer
                  unit:
                    description: Unit of done and total, such as pods, shards or slots.
                    type: string
                required:
                - done
                - kind
                - progress
                - stage
                - total
                - unit
                type: object
              readyShards:
                default: 0
                description: Number of shards with a serving primary and every requested replica in sync.
                format: int32
                type: integer
              reason:
                description: Reason for the state, one CamelCase word.
                type: string
              refused:
                description: >-
                  Steps that are necessary and that the operator does not do, at most eight
                  entries. Those that need a user come first. The reason is one of the condition
                  Degraded, or a code such as DisruptionBudget.
                items:
                  description: Step that is not done yet, and why. The texts stay the same while the facts do.
                  properties:
                    message:
                      description: What is waited for, or what would make the step possible.
                      type: string
                    reason:
                      description: Reason, one CamelCase word.
                      type: string
                    shard:
                      description: Index of the shard concerned. Absent if it is not a single one.
                      format: int32
                      nullable: true
                      type: integer
                  required:
                  - message
                  - reason
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              replicas:
                default: 0
                description: Number of Pods of the cluster.
                format: int32
                type: integer
              selector:
                description: "Label selector of the Pods that run a primary: one Pod for each shard, as the scale subresource needs it."
                nullable: true
                type: string
              shape:
                description: >-
                  Number of shards and revision of the Pods for which the data is distributed,
                  such as 3/0f3a5b7c9d1e. Updated when a change of the spec is complete; with
                  spec.purgeKeysOnRebalance as soon as the keys are dropped, so that one change drops them
                  only once.
                nullable: true
                type: string
              shards:
                default: 0
                description: Number of shards that own slots.
                format: int32
                type: integer
              state:
                description: Health of the cluster.
                enum:
                - Initializing
                - Reconciling
                - Ready
                - Degraded
                - Failed
                nullable: true
                type: string
              topology:
                description: "Shards by index: their slots, and the Pods and workers that serve them."
                items:
                  description: Current state of one shard.
                  properties:
                    primary:
                      description: Member that serves the slots. Absent if there is none.
                      nullable: true
                      properties:
                        pod:
                          description: Name of the Pod.
                          type: string
                        worker:
                          description: Worker (Kubernetes Node) on which the Pod runs.
                          type: string
                      required:
                      - pod
                      type: object
                    replicas:
                      description: Replicas of the primary, by Pod name.
                      items:
                        description: Pod of a replica, its worker, and whether it could take over.
                        properties:
                          inSync:
                            description: Whether the replica has the data of the primary and follows it.
                            type: boolean
                          pod:
                            description: Name of the Pod.
                            type: string
                          worker:
                            description: Worker (Kubernetes Node) on which the Pod runs.
                            type: string
                        required:
                        - inSync
                        - pod
                        type: object
                      type: array
                      x-kubernetes-list-map-keys:
                      - pod
                      x-kubernetes-list-type: map
                    shard:
                      description: Index of the shard, from 0. Its Pods have it in the label valkey.io/shard-index.
                      format: int32
                      type: integer
                    slots:
                      description: |-
                        Hash slots of the shard as ranges that include both ends, such as 0-5460 or 0-100 200. Empty
                        if it has none.
                      type: string
                  required:
                  - shard
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - shard
                x-kubernetes-list-type: map
              waiting:
                description: >-
                  What the operator waits for before it continues, at most eight entries, the
                  next one first. The reason is a stage, such as AddingPods or Syncing.
                items:
                  description: Step that is not done yet, and why. The texts stay the same while the facts do.
                  properties:
                    message:
                      description: What is waited for, or what would make the step possible.
                      type: string
                    reason:
                      description: Reason, one CamelCase word.
                      type: string
                    shard:
                      description: Index of the shard concerned. Absent if it is not a single one.
                      format: int32
                      nullable: true
                      type: integer
                  required:
                  - message
                  - reason
                  type: object
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        title: ValkeyCluster
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must consist of lower case letters, digits and '-' (no dots): it becomes part of host names"
          rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
        - message: "metadata.name must be at most 40 characters: pods are named valkey-<name>-<shard>-<n> and host names end at 63"
          rule: self.metadata.name.size() <= 40
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.shards
        statusReplicasPath: .status.shards
      status: {}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
  name: valkey-cluster-operator
  namespace: valkey-operator-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
  name: valkey-cluster-operator
rules:
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters/status
  verbs:
  - patch
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters/finalizers
  verbs:
  - update
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - pods/status
  verbs:
  - patch
- apiGroups:
  - ""
  resources:
  - services
  - configmaps
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - secrets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ""
  resources:
  - events
  verbs:
  - list
- apiGroups:
  - events.k8s.io
  resources:
  - events
  verbs:
  - create
  - patch
- apiGroups:
  - ""
  resources:
  - namespaces
  verbs:
  - list
  - watch
- apiGroups:
  - ""
  resources:
  - nodes
  verbs:
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
  name: valkey-cluster-operator
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: valkey-cluster-operator
subjects:
- kind: ServiceAccount
  name: valkey-cluster-operator
  namespace: valkey-operator-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
  name: valkey-cluster-operator-lease
  namespace: valkey-operator-system
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - get
  - create
  - update
- apiGroups:
  - ""
  resources:
  - pods
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
  name: valkey-cluster-operator-lease
  namespace: valkey-operator-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: valkey-cluster-operator-lease
subjects:
- kind: ServiceAccount
  name: valkey-cluster-operator
  namespace: valkey-operator-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
  name: valkey-cluster-operator-view
rules:
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters/status
  - valkeyclusters/scale
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
  name: valkey-cluster-operator-edit
rules:
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters
  verbs:
  - create
  - patch
  - update
  - delete
- apiGroups:
  - valkey.io
  resources:
  - valkeyclusters/scale
  verbs:
  - patch
  - update
---
apiVersion: scheduling.k8s.io/v1
description: "The Valkey Cluster operator: members are bare pods and not replaced while it is not running."
globalDefault: false
kind: PriorityClass
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
  name: valkey-cluster-operator
value: 1000000
---
apiVersion: flowcontrol.apiserver.k8s.io/v1
kind: FlowSchema
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
  name: valkey-cluster-operator
spec:
  distinguisherMethod:
    type: ByUser
  matchingPrecedence: 500
  priorityLevelConfiguration:
    name: leader-election
  rules:
  - resourceRules:
    - apiGroups:
      - coordination.k8s.io
      namespaces:
      - valkey-operator-system
      resources:
      - leases
      verbs:
      - get
      - create
      - update
    - apiGroups:
      - ""
      namespaces:
      - valkey-operator-system
      resources:
      - pods
      verbs:
      - get
    subjects:
    - kind: ServiceAccount
      serviceAccount:
        name: valkey-cluster-operator
        namespace: valkey-operator-system
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
  name: valkey-cluster-operator
  namespace: valkey-operator-system
spec:
  ingress:
  - ports:
    - port: 8080
      protocol: TCP
  podSelector:
    matchLabels:
      valkey.io/operator: valkey-cluster-operator
  policyTypes:
  - Ingress
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
    valkey.io/operator: valkey-cluster-operator
  name: valkey-cluster-operator
  namespace: valkey-operator-system
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/instance: valkey-cluster-operator
      app.kubernetes.io/name: valkey-cluster-operator
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 1
    type: RollingUpdate
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: valkey-cluster-operator
        app.kubernetes.io/managed-by: kubectl
        app.kubernetes.io/name: valkey-cluster-operator
        app.kubernetes.io/part-of: valkey
        app.kubernetes.io/version: "0.1.0"
        valkey.io/operator: valkey-cluster-operator
    spec:
      containers:
      - env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        image: localhost/valkey-cluster-operator:dev
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 3
          httpGet:
            path: /livez
            port: http
          periodSeconds: 10
          timeoutSeconds: 2
        name: operator
        ports:
        - containerPort: 8080
          name: http
          protocol: TCP
        readinessProbe:
          failureThreshold: 3
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
      enableServiceLinks: false
      priorityClassName: valkey-cluster-operator
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: valkey-cluster-operator
      terminationGracePeriodSeconds: 30
      tolerations:
      - effect: NoExecute
        key: node.kubernetes.io/not-ready
        operator: Exists
        tolerationSeconds: 30
      - effect: NoExecute
        key: node.kubernetes.io/unreachable
        operator: Exists
        tolerationSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            valkey.io/operator: valkey-cluster-operator
        matchLabelKeys:
        - pod-template-hash
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
  name: valkey-cluster-operator
  namespace: valkey-operator-system
spec:
  minAvailable: 1
  selector:
    matchLabels:
      valkey.io/operator: valkey-cluster-operator
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.1.0"
    valkey.io/operator: valkey-cluster-operator
  name: valkey-cluster-operator-metrics
  namespace: valkey-operator-system
spec:
  ports:
  - name: metrics
    port: 8080
    protocol: TCP
    targetPort: http
  selector:
    valkey.io/operator: valkey-cluster-operator
