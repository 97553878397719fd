apiVersion: v1
kind: Namespace
metadata:
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: valkey-cluster-operator
    app.kubernetes.io/managed-by: kubectl
    app.kubernetes.io/name: valkey-cluster-operator
    app.kubernetes.io/part-of: valkey
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
    - description: The health of the cluster.
      jsonPath: .status.state
      name: State
      type: string
    - description: The reason for the state, in one word.
      jsonPath: .status.reason
      name: Reason
      type: string
    - description: The shards with a primary and every wanted replica in sync.
      jsonPath: .status.readyShards
      name: ReadyShards
      type: integer
    - description: The change under way, if there is one.
      jsonPath: .status.operation.kind
      name: Operation
      type: string
    - description: The stage of that change, with its counter.
      jsonPath: .status.operation.progress
      name: Progress
      type: string
    - description: The time since the creation.
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: The wanted number of shards.
      jsonPath: .spec.shards
      name: Shards
      priority: 1
      type: integer
    - description: The wanted replicas of each shard.
      jsonPath: .spec['replicasPerShard','replicas']
      name: Replicas
      priority: 1
      type: integer
    - description: The number of Pods.
      jsonPath: .status.replicas
      name: Pods
      priority: 1
      type: integer
    - description: The image of Valkey.
      jsonPath: .spec.image
      name: Image
      priority: 1
      type: string
    - description: The time since the newest backup.
      jsonPath: .status.backup.recent[0].finishedAt
      name: Backup
      priority: 1
      type: date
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
                description: >-
                  The users in the notation of the valkey-io operator. Use either this field or
                  `spec.users`. With this field, the user `default` is closed unless it is listed.
                properties:
                  systemUsers:
                    description: "Always refused: systemUsers are not supported: the annotation valkey.io/rotate-passwords requests new passwords for them; remove spec.acl.systemUsers."
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  users:
                    description: >-
                      The users of the cluster. They are written as in `spec.users`, except for the
                      fields `password` and `state`.
                    items:
                      description: One user.
                      properties:
                        channels:
                          description: >-
                            The channels that the user may publish and subscribe to. By default the user
                            may access none.
                          properties:
                            patterns:
                              description: The patterns of the channels, such as `news:*`.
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
                          description: "The commands that the user may run: those in `allow` without those in `deny`. By default the user may run none."
                          properties:
                            allow:
                              description: >-
                                The commands (`get`), subcommands (`config|get`) and categories (`@read`) that
                                the user may run.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: ^@?[A-Za-z0-9_.-]+(\|[A-Za-z0-9_.:-]+)?$
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            deny:
                              description: >-
                                The commands, subcommands and categories that are removed from the allowed
                                ones, such as `@dangerous`.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: ^@?[A-Za-z0-9_.-]+(\|[A-Za-z0-9_.:-]+)?$
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                          type: object
                        databases:
                          description: "The databases that the user may access. By default the user may access all. Set at most one of the fields. A limit needs Valkey 9.1 or newer: on an older node that has other databases than the allowed ones, the user may run no command, and the cluster shows `UserRefused`."
                          properties:
                            allDbs:
                              description: If this is true, the user may access all databases, as without this field.
                              type: boolean
                            ids:
                              description: >-
                                The numbers of the databases. A cluster has only database 0 unless
                                `spec.config` sets `cluster-databases`.
                              items:
                                format: int32
                                maximum: 2147483647.0
                                minimum: 0.0
                                type: integer
                              maxItems: 256
                              minItems: 1
                              type: array
                              x-kubernetes-list-type: atomic
                            resetDbs:
                              description: If this is true, the user may access no database.
                              type: boolean
                          type: object
                        enabled:
                          description: "Always refused: write state and password instead."
                          type: boolean
                        keys:
                          description: >-
                            The keys that the user may access, as patterns such as `app:*`. By default the
                            user may access none.
                          properties:
                            readOnly:
                              description: The patterns of the keys that the user may only read.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: ^[^\s\x00-\x1f\x7f]+$
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            readWrite:
                              description: The patterns of the keys that the user may read and write.
                              items:
                                maxLength: 256
                                minLength: 1
                                pattern: ^[^\s\x00-\x1f\x7f]+$
                                type: string
                              maxItems: 64
                              type: array
                              x-kubernetes-list-type: atomic
                            writeOnly:
                              description: The patterns of the keys that the user may only write.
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
                          description: >-
                            The name of the user, made of letters, digits and the characters `._@+:/-`. It
                            must not begin with `_`, as the names of the operator's own users do. A client
                            that logs in without a name is the user `default`.
                          maxLength: 128
                          minLength: 1
                          type: string
                        nopass:
                          description: "Always refused: write state and password instead."
                          type: boolean
                        password:
                          description: Which passwords are valid. By default they are those of the Secret.
                          properties:
                            secret:
                              description: >-
                                The Secret with the passwords of the user. Each listed key holds one valid
                                password, so two can be valid while clients change over. A change of the Secret is
                                applied within seconds.
                              properties:
                                keys:
                                  description: >-
                                    The keys in the Secret. Each holds a password, or `#` followed by the SHA-256
                                    of a password in 64 hexadecimal digits. By default the only key is the name of the
                                    user.
                                  items:
                                    maxLength: 256
                                    minLength: 1
                                    pattern: ^[-._a-zA-Z0-9]+$
                                    type: string
                                  maxItems: 64
                                  type: array
                                  x-kubernetes-list-type: atomic
                                name:
                                  description: >-
                                    The name of the Secret, in the namespace of the cluster. The default is
                                    `NAME-users`, where `NAME` is the name of the cluster.
                                  maxLength: 253
                                  type: string
                              type: object
                            type:
                              description: >-
                                With `Secret`, the default, the passwords in `secret` are valid. With `Any`,
                                every password is valid. With `Disabled` none is, and the user can log in only with
                                a certificate.
                              enum:
                              - Secret
                              - Any
                              - Disabled
                              type: string
                          type: object
                        passwordSecret:
                          description: "Always refused: write password.secret instead."
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                        permissions:
                          description: >-
                            More rules in the syntax of `ACL SETUSER`, separated by spaces, such as `+@read
                            ~app:*`. They are applied after all others, and must not contain passwords.
                          maxLength: 2048
                          type: string
                        resetpass:
                          description: "Always refused: write state and password instead."
                          type: boolean
                        state:
                          description: >-
                            Whether the user may log in. The default is `Enabled`. When you set it to
                            `Disabled`, open connections stay.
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
                    - message: "users: ids, allDbs and resetDbs of databases exclude each other; keep one of them"
                      rule: "self.all(u, !has(u.databases) || (has(u.databases.ids) ? 1 : 0) + (has(u.databases.allDbs) && u.databases.allDbs ? 1 : 0) + (has(u.databases.resetDbs) && u.databases.resetDbs ? 1 : 0) <= 1)"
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
                description: >-
                  Backups to a bucket or a volume, on a schedule and on request. A Pod with the
                  image of the operator reads the data from replicas, so that the members stay
                  without disks. Users and settings are not part of a backup. A change is applied live.
                nullable: true
                properties:
                  consistency:
                    default: Shard
                    description: >-
                      With `Shard`, the default, each shard is saved as of a moment of its own. With
                      `Cluster`, all shards are saved as of one moment, for which writes pause for some
                      milliseconds.
                    enum:
                    - Shard
                    - Cluster
                    type: string
                  continuous:
                    description: >-
                      Also stores every write between the backups, in a journal. A lost shard or a
                      lost cluster then comes back with everything up to the last stored write, a new
                      cluster can be restored to any point in time, and `WAITAOF 0 1 TIMEOUT` waits until
                      a write is stored. It needs Valkey 8.1 or newer. The default is false.
                    type: boolean
                  continuousIntervalSeconds:
                    description: >-
                      The seconds for which the journal collects writes before it stores them as one
                      object, from 1 to 60. That many seconds of writes can be lost, except for those
                      that `WAITAOF` has confirmed. The default is 1.
                    format: int32
                    maximum: 60.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  keep:
                    default:
                      days: 0
                      last: 7
                    description: >-
                      Which backups stay. After each backup, those beyond both limits are deleted,
                      unless they are pinned or held. A cluster deletes only backups that it has made
                      itself, not those of an earlier cluster of its name.
                    properties:
                      days:
                        default: 0
                        description: The age in days up to which all backups stay, from 0 to 36500. The default is 0.
                        format: int32
                        maximum: 36500.0
                        minimum: 0.0
                        type: integer
                      last:
                        default: 7
                        description: The number of the newest backups that stay, from 1 to 10000. The default is 7.
                        format: int32
                        maximum: 10000.0
                        minimum: 1.0
                        type: integer
                      pinned:
                        description: >-
                          The names of backups that are never deleted, as `kubectl valkey backup pin`
                          sets them.
                        items:
                          maxLength: 64
                          type: string
                        maxItems: 256
                        type: array
                        x-kubernetes-list-type: set
                      released:
                        description: >-
                          The names of backups in `status.backup.held` that you no longer need, as
                          `kubectl valkey backup release` sets them. A new backup records that in the storage.
                          From then on the limits apply to them, and a restore of `latest` ignores them.
                        items:
                          maxLength: 64
                          type: string
                        maxItems: 256
                        type: array
                        x-kubernetes-list-type: set
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        backup.keep.pinned and released list the names of backups, such as
                        20261225T060000Z-3f2a9c1e; kubectl valkey backup list shows them
                      rule: >-
                        (!has(self.pinned) || self.pinned.all(n,
                        n.matches('^[0-9]{8}T[0-9]{6}Z-[-0-9A-Za-z]{1,8}$'))) && (!has(self.released) || self.released.all(n,
                        n.matches('^[0-9]{8}T[0-9]{6}Z-[-0-9A-Za-z]{1,8}$')))
                  onShardLoss:
                    description: >-
                      What happens to a shard that has lost all its copies. With `StartEmpty`, it
                      serves again at once, without keys. With `Refill`, it is closed to users until it is
                      loaded from the newest intact backup of this cluster and from the journal.
                      Without a journal, its later writes are lost, and keys that were deleted since then
                      return. The default is `Refill` with `continuous`, and otherwise `StartEmpty`.
                    enum:
                    - StartEmpty
                    - Refill
                    type: string
                  resources:
                    description: "The CPU and memory of those Pods. By default each requests 100m of CPU and 128Mi of memory, and its memory limit is 1Gi. The journal buffers writes in a quarter of that. A backup needs 64Mi, and 24Mi for each shard that it reads at a time: at most eight, or all with `consistency: Cluster`. With 64Mi for each, it uploads four parts at once."
                    properties:
                      limits:
                        additionalProperties:
                          description: Amount, such as 500m of cpu or 1Gi of memory.
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                        description: "The most that the container may use of each resource, such as `memory: 1Gi`. A container that exceeds its memory limit is killed. If that is `server`, the operator replaces the Pod."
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
                        description: "What the worker sets aside for the container of each resource, such as `cpu: 500m`. The requests default to the limits."
                        maxProperties: 16
                        type: object
                        x-kubernetes-validations:
                        - message: "resources: amounts are quantities such as 500m, 2, 512Mi or 1Gi"
                          rule: self.all(r, type(self[r]) == int || isQuantity(self[r]))
                    type: object
                  schedule:
                    description: "When backups are made, in UTC and in the notation of a CronJob, such as `0 */6 * * *` or `@daily`. Without it, they are made only on request: by `kubectl valkey backup now`, or by a new value of the annotation `valkey.io/backup`. Times that were missed give one backup."
                    maxLength: 128
                    minLength: 1
                    nullable: true
                    type: string
                  serviceAccountName:
                    description: >-
                      The ServiceAccount of the Pods of backups and of the journal. Use it instead of
                      the `secretName` of a bucket for IAM roles for service accounts, EKS Pod
                      Identity, or the workload identity of GKE or AKS.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  storage:
                    description: >-
                      Where the backups are kept. A backup is made at once when this is new or
                      changes, which tests it. Backups in a former storage stay there.
                    properties:
                      azure:
                        description: A container of Azure Blob Storage.
                        nullable: true
                        properties:
                          account:
                            description: The name of the storage account.
                            maxLength: 64
                            minLength: 1
                            type: string
                          caSecretName:
                            description: >-
                              A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of
                              a proxy. It is trusted besides the public CAs.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          container:
                            description: The name of the container, which must exist.
                            maxLength: 63
                            minLength: 1
                            type: string
                          endpoint:
                            description: >-
                              The URL of the account, without the container. The default is
                              `https://ACCOUNT.blob.core.windows.net`.
                            maxLength: 512
                            minLength: 1
                            nullable: true
                            type: string
                          secretName:
                            description: >-
                              A Secret of this namespace with the key `AZURE_STORAGE_KEY` or
                              `AZURE_STORAGE_SAS_TOKEN`. Without it, set `serviceAccountName` for Microsoft Entra Workload ID.
                              The identity of the worker is never used.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - account
                        - container
                        type: object
                      encryption:
                        description: >-
                          Encrypts the data before it leaves the Pod. Without this field, it is only
                          compressed.
                        nullable: true
                        properties:
                          secretName:
                            description: "A Secret of this namespace whose entry `key` has at least 32 random characters. New backups are encrypted with it. Its other entries are former keys, which a restore tries as well. Keep a copy outside of Kubernetes: nobody can read a backup without its key."
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - secretName
                        type: object
                      gcs:
                        description: A bucket of Google Cloud Storage.
                        nullable: true
                        properties:
                          bucket:
                            description: The name of the bucket, which must exist.
                            maxLength: 222
                            minLength: 1
                            type: string
                          caSecretName:
                            description: >-
                              A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of
                              a proxy. It is trusted besides the public CAs.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          endpoint:
                            description: >-
                              The URL of the storage, without the bucket. The default is Google's public
                              endpoint.
                            maxLength: 512
                            minLength: 1
                            nullable: true
                            type: string
                          secretName:
                            description: >-
                              A Secret of this namespace whose key `key.json` has the key file of a Google
                              service account.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          workloadIdentity:
                            description: >-
                              Uses Workload Identity Federation for GKE instead of a Secret, with the
                              ServiceAccount in `serviceAccountName`. On a node pool without that feature, the Pod
                              gets the identity of its worker.
                            type: boolean
                        required:
                        - bucket
                        type: object
                      path:
                        description: >-
                          The folder in the bucket or on the volume, such as `prod/demo`. The default is
                          `NAMESPACE/NAME` of this cluster for backups, and the top level for RDB files.
                        maxLength: 256
                        minLength: 1
                        nullable: true
                        type: string
                      persistentVolumeClaim:
                        description: A volume of this namespace. Only the Pod of a backup or restore mounts it.
                        nullable: true
                        properties:
                          claimName:
                            description: The name of the PersistentVolumeClaim.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - claimName
                        type: object
                      proxy:
                        description: An HTTP proxy for all requests to the storage and to its token service.
                        nullable: true
                        properties:
                          secretName:
                            description: >-
                              A Secret of this namespace with the keys `username` and `password`, if the
                              proxy needs a login.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          url:
                            description: The URL of the proxy, such as `http://proxy.example:3128`.
                            maxLength: 512
                            minLength: 1
                            type: string
                        required:
                        - url
                        type: object
                      s3:
                        description: A bucket of Amazon S3 or of a compatible storage.
                        nullable: true
                        properties:
                          addressingStyle:
                            description: Where a request names the bucket.
                            enum:
                            - Path
                            - VirtualHosted
                            nullable: true
                            type: string
                          bucket:
                            description: The name of the bucket, which must exist.
                            maxLength: 253
                            minLength: 1
                            type: string
                          caSecretName:
                            description: >-
                              A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of
                              a proxy. It is trusted besides the public CAs.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          endpoint:
                            description: >-
                              The URL of the storage, without the bucket, such as `https://s3.example`. The
                              default is Amazon S3. Plain HTTP is used only if this begins with `http://`.
                            maxLength: 512
                            minLength: 1
                            nullable: true
                            type: string
                          region:
                            description: The region of the bucket. The default is `us-east-1`.
                            maxLength: 64
                            minLength: 1
                            nullable: true
                            type: string
                          secretName:
                            description: >-
                              A Secret of this namespace with the keys `AWS_ACCESS_KEY_ID` and
                              `AWS_SECRET_ACCESS_KEY`, and `AWS_SESSION_TOKEN` if you need one. Without it, set
                              `serviceAccountName`. The identity of the worker is never used.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          serverSideEncryption:
                            description: >-
                              Requests server-side encryption with each upload, as a bucket policy may
                              require. The default encryption of a bucket works without this field.
                            nullable: true
                            properties:
                              algorithm:
                                default: aws:kms
                                description: "`aws:kms`, the default, for SSE-KMS, or `AES256` for SSE-S3."
                                enum:
                                - aws:kms
                                - AES256
                                type: string
                              kmsKeyId:
                                description: >-
                                  The id, alias or ARN of the KMS key. The default is the key that AWS manages
                                  for S3.
                                maxLength: 512
                                minLength: 1
                                nullable: true
                                type: string
                            type: object
                        required:
                        - bucket
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: storage needs exactly one of s3, gcs, azure and persistentVolumeClaim
                      rule: "(has(self.s3) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.persistentVolumeClaim) ? 1 : 0) == 1"
                    - message: >-
                        storage.path consists of folders with letters, digits, '-', '_' and '.',
                        without a slash at either end, such as prod/demo
                      rule: "!has(self.path) || self.path.matches('^[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*$')"
                    - message: >-
                        storage.s3.serverSideEncryption.kmsKeyId is the id, alias or ARN of a key,
                        without spaces, and needs the algorithm aws:kms
                      rule: "!has(self.s3) || !has(self.s3.serverSideEncryption) || !has(self.s3.serverSideEncryption.kmsKeyId) || (self.s3.serverSideEncryption.algorithm == 'aws:kms' && self.s3.serverSideEncryption.kmsKeyId.matches('^[!-~]+$'))"
                    - message: "storage.gcs needs either secretName or workloadIdentity: true"
                      rule: "!has(self.gcs) || has(self.gcs.secretName) != (has(self.gcs.workloadIdentity) && self.gcs.workloadIdentity)"
                    - message: >-
                        storage.azure.account is the name of the storage account, with 3 to 24
                        lower-case letters and digits; put a URL into endpoint
                      rule: >-
                        (!has(self.azure) || !has(self.azure.account) ||
                        self.azure.account.matches('^([a-z0-9]{3,24})?$'))
                    - message: >-
                        storage.azure.container is only the name of the container, with 3 to 63
                        lower-case letters, digits and '-'; put a folder into storage.path
                      rule: >-
                        (!has(self.azure) || !has(self.azure.container) ||
                        self.azure.container.matches('^([a-z0-9][-a-z0-9]+[a-z0-9])?$'))
                    - message: >-
                        storage.proxy.url is a URL without a login, such as http://proxy.example:3128;
                        put the login into a Secret
                      rule: >-
                        (!has(self.proxy) || !has(self.proxy.url) ||
                        self.proxy.url.matches('^(https?://([^@?#\\s/:,]+|[\\[][0-9A-Fa-f:.]+[\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\s]*)?)?$'))
                required:
                - storage
                type: object
                x-kubernetes-validations:
                - message: "backup needs credentials for the bucket: set the secretName of storage.s3 or storage.azure, or serviceAccountName"
                  rule: >-
                    has(self.serviceAccountName) || ((!has(self.storage.s3) ||
                    has(self.storage.s3.secretName)) && (!has(self.storage.azure) || has(self.storage.azure.secretName)))
                - message: >-
                    backup.onShardLoss is StartEmpty, so a lost shard would not come back from the
                    continuous backup; set it to Refill together with continuous (you can change it
                    back afterwards)
                  rule: "!has(self.continuous) || !self.continuous || (has(oldSelf.continuous) && oldSelf.continuous) || !has(self.onShardLoss) || self.onShardLoss != 'StartEmpty' || !has(oldSelf.onShardLoss) || oldSelf.onShardLoss != 'StartEmpty'"
              balance:
                description: >-
                  Measures the load of each shard and slot, and moves slots from busy shards to
                  idle ones. Without this field all shards have the same number of slots, and they
                  return to that when you remove it. A change is applied live.
                nullable: true
                properties:
                  by:
                    description: |-
                      What counts as the load of a shard. `CPU` is the time of the main thread of its primary, `Traffic` the bytes from and to the clients of its primary, and `Memory` the size of its data. Whatever it is, slots move only to a shard that has room for them.
                      
                      For `CPU` and `Traffic` the operator sets `cluster-slot-stats-enabled`, which takes up to a tenth of the time of a node. They need Valkey 8.0.3, 8.1.1 or newer, and `CPU` with `io-threads` needs 9.1.
                    enum:
                    - CPU
                    - Traffic
                    - Memory
                    type: string
                  mode:
                    default: Automatic
                    description: >-
                      With `Automatic`, the default, the operator moves slots away from a shard that
                      stays above the tolerance. With `Report` it starts no such round, and only shows
                      it.
                    enum:
                    - Automatic
                    - Report
                    type: string
                  tolerancePercent:
                    default: 25
                    description: >-
                      How far the load of a shard may be above the mean, in percent, from 15 to 100.
                      The default is 25.
                    format: int32
                    maximum: 100.0
                    minimum: 15.0
                    type: integer
                  windowSeconds:
                    default: 300
                    description: >-
                      The seconds for which a shard must be above the tolerance, from 10 to 86400.
                      The default is 300. The operator looks at the load five times in a window, and
                      starts no round for twelve windows after slots have moved.
                    format: int32
                    maximum: 86400.0
                    minimum: 10.0
                    type: integer
                required:
                - by
                type: object
              config:
                additionalProperties:
                  description: "Value of the setting, as in valkey.conf: one line of text, or a number."
                  maxLength: 1024
                  pattern: ^[^\x00-\x1f\x7f]*$
                  x-kubernetes-int-or-string: true
                description: |-
                  Settings of Valkey by their names in `valkey.conf`, such as `maxmemory-policy: allkeys-lru`. A value is a text or a number. Put `yes` and `no` into quotes, because YAML reads them as booleans. The settings for ports, membership, persistence, users, the process and TLS belong to the operator and are refused. Settings of modules have a dot in their names, such as `json.max-document-size`, and are only applied live.
                  
                  A setting that a running node accepts is applied live, and it returns to its earlier value when you remove it from the spec. A change of a setting that Valkey reads only at its start replaces the Pods. Examples are `tcp-backlog`, `cluster-databases`, and `io-threads` before Valkey 9.0. Two spellings of one value, such as `100mb` and `104857600`, are no change.
                  
                  If Valkey rejects a setting, that setting keeps its value, the others are applied, and the cluster stays Ready. The reason `SettingRefused` shows the error and, for common misspellings, the right value (`100Mi` is `100mb` in Valkey). If no node of the image runs yet, the first Pod ends instead, and `CrashLoop` shows the last lines of its log.
                  
                  Five defaults differ from those of Valkey. `cluster-node-timeout` is 6000 ms, and more for large nodes and clusters; you may set 500 to 60000. `cluster-ping-interval` is 250 ms, and more for large clusters. `cluster-require-full-coverage` and `rdbcompression` are `no`, and `repl-diskless-sync-delay` is 0.
                  
                  The memory limit in `spec.resources` decides the defaults of `maxmemory` (65 % of the limit), `maxmemory-clients`, `repl-backlog-size` and the output buffer of replicas. A `maxmemory` above the limit is refused, and 0 means that the data has no limit.
                  
                  Three settings are accepted, but give way to the safety of a full sync. `repl-diskless-load` is `swapdb`, unless a module needs `on-empty-db`. Under a memory limit, `repl-diskless-sync-delay` has no effect, and `rdbcompression` is off during a copy.
                  
                  The setting `databases` has no effect, because a cluster uses `cluster-databases` (Valkey 9.0 and newer). The operator lowers `cluster-databases` only when the databases that would disappear are empty, and reports `SettingRefused` until then.
                maxProperties: 100
                nullable: true
                type: object
                x-kubernetes-validations:
                - message: "config: names of settings are lower case letters, digits and '-', as in valkey.conf, such as maxmemory-policy; those of modules have a dot, such as json.max-document-size"
                  rule: self.all(k, k.matches('^[a-z]([a-z0-9-]*|[a-z0-9_-]*[.][a-z0-9_.-]*[a-z0-9])$'))
                - message: "config: names of settings have at most 64 characters; no setting of Valkey is longer"
                  rule: self.all(k, k.size() <= 64)
                - message: "config: this network setting must not be set: addresses and ports are managed by the operator (6379 for clients, 16379 for the cluster bus); remove it and use the Service of the cluster"
                  messageExpression: "'config: ' + self.filter(k, k.startsWith('cluster-announce-') || k.startsWith('rdma-') || k.startsWith('replica-announce') || k.startsWith('slave-announce-') || k in ['availability-zone', 'bind', 'bind-source-addr', 'cluster-port', 'cluster-preferred-endpoint-type', 'port', 'protected-mode', 'unixsocket', 'unixsocketgroup', 'unixsocketperm'])[0] + \" must not be set: addresses and ports are managed by the operator (6379 for clients, 16379 for the cluster bus); remove it and use the Service of the cluster\""
                  rule: "!self.exists(k, k.startsWith('cluster-announce-') || k.startsWith('rdma-') || k.startsWith('replica-announce') || k.startsWith('slave-announce-') || k in ['availability-zone', 'bind', 'bind-source-addr', 'cluster-port', 'cluster-preferred-endpoint-type', 'port', 'protected-mode', 'unixsocket', 'unixsocketgroup', 'unixsocketperm'])"
                - message: "config: this membership setting must not be set: membership and replication are managed by the operator; remove it and set spec.shards and spec.replicas"
                  messageExpression: "'config: ' + self.filter(k, k in ['cluster-allow-replica-migration', 'cluster-blacklist-ttl', 'cluster-config-file', 'cluster-config-save-behavior', 'cluster-enabled', 'cluster-manual-failover-timeout', 'cluster-migration-barrier', 'cluster-replica-no-failover', 'cluster-replica-validity-factor', 'cluster-slave-no-failover', 'cluster-slave-validity-factor', 'repl-ping-replica-period', 'repl-ping-slave-period', 'replica-priority', 'replica-read-only', 'replicaof', 'slave-priority', 'slave-read-only', 'slaveof'])[0] + \" must not be set: membership and replication are managed by the operator; remove it and set spec.shards and spec.replicas\""
                  rule: "!self.exists(k, k in ['cluster-allow-replica-migration', 'cluster-blacklist-ttl', 'cluster-config-file', 'cluster-config-save-behavior', 'cluster-enabled', 'cluster-manual-failover-timeout', 'cluster-migration-barrier', 'cluster-replica-no-failover', 'cluster-replica-validity-factor', 'cluster-slave-no-failover', 'cluster-slave-validity-factor', 'repl-ping-replica-period', 'repl-ping-slave-period', 'replica-priority', 'replica-read-only', 'replicaof', 'slave-priority', 'slave-read-only', 'slaveof'])"
                - message: "config: this persistence setting must not be set: pods have no disk, data is kept in memory on several workers; remove it and raise spec.replicas for more copies"
                  messageExpression: "'config: ' + self.filter(k, k.startsWith('aof-') || k.startsWith('auto-aof-') || k in ['appenddirname', 'appendfilename', 'appendfsync', 'appendonly', 'dbfilename', 'dir', 'no-appendfsync-on-rewrite', 'rdb-del-sync-files', 'repl-diskless-sync', 'save'])[0] + \" must not be set: pods have no disk, data is kept in memory on several workers; remove it and raise spec.replicas for more copies\""
                  rule: "!self.exists(k, k.startsWith('aof-') || k.startsWith('auto-aof-') || k in ['appenddirname', 'appendfilename', 'appendfsync', 'appendonly', 'dbfilename', 'dir', 'no-appendfsync-on-rewrite', 'rdb-del-sync-files', 'repl-diskless-sync', 'save'])"
                - message: "config: this access setting must not be set: users and passwords of the nodes are managed by the operator; remove it"
                  messageExpression: "'config: ' + self.filter(k, k in ['aclfile', 'enable-debug-command', 'enable-module-command', 'enable-protected-configs', 'masterauth', 'masteruser', 'primaryauth', 'primaryuser', 'requirepass', 'user'])[0] + \" must not be set: users and passwords of the nodes are managed by the operator; remove it\""
                  rule: "!self.exists(k, k in ['aclfile', 'enable-debug-command', 'enable-module-command', 'enable-protected-configs', 'masterauth', 'masteruser', 'primaryauth', 'primaryuser', 'requirepass', 'user'])"
                - message: "config: this process setting must not be set: the process, its log and its commands are managed by the operator; remove it, and list modules in spec.modules"
                  messageExpression: "'config: ' + self.filter(k, k.startsWith('syslog-') || k in ['daemonize', 'include', 'loadmodule', 'logfile', 'pidfile', 'rename-command', 'shutdown-on-sigint', 'shutdown-on-sigterm', 'supervised'])[0] + \" must not be set: the process, its log and its commands are managed by the operator; remove it, and list modules in spec.modules\""
                  rule: "!self.exists(k, k.startsWith('syslog-') || k in ['daemonize', 'include', 'loadmodule', 'logfile', 'pidfile', 'rename-command', 'shutdown-on-sigint', 'shutdown-on-sigterm', 'supervised'])"
                - message: "config: this tls setting must not be set: TLS settings are managed by the operator; remove it and set spec.networking.tls"
                  messageExpression: "'config: ' + self.filter(k, k.startsWith('tls-'))[0] + \" must not be set: TLS settings are managed by the operator; remove it and set spec.networking.tls\""
                  rule: "!self.exists(k, k.startsWith('tls-'))"
                - message: "config: cluster-node-timeout is in milliseconds, 500 to 60000, digits only; leave it out for a default that fits the cluster"
                  rule: "!('cluster-node-timeout' in self) || (string(self['cluster-node-timeout']).matches('^[0-9]{1,6}$') && int(self['cluster-node-timeout']) >= 500 && int(self['cluster-node-timeout']) <= 60000)"
                - message: "config: repl-diskless-load is on-empty-db or swapdb: the others need a disk, or can lose a shard whose primary dies during a sync; leave it out"
                  rule: "!('repl-diskless-load' in self) || self['repl-diskless-load'] in ['on-empty-db', 'swapdb']"
              containers:
                description: |-
                  Changes to the containers of the operator, and more containers. For the names `server` and `metrics-exporter`, you can set `env`, `envFrom`, `imagePullPolicy` and `securityContext`. Each field of the security context replaces that of the operator. A change replaces the Pods.
                  
                  Any other name adds a container, which needs an `image` and cannot have volumes. It starts before `server`, is restarted whenever it ends, and is stopped after `server`. A new Pod does not start while the image of such a container cannot be pulled.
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
                      description: >-
                        The name of the container. `server` and `metrics-exporter` are those of the
                        operator, and any other name adds a container.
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
                      description: "Only `Always` is allowed, which is the default: a container that ends is started again."
                      maxLength: 512
                      type: string
                    restartPolicyRules:
                      description: "Always refused: remove it, since Pods have no more volumes and containers always restart."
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
                      description: As in a Pod. Only a container that is added can have this field.
                      type: boolean
                    stdinOnce:
                      description: As in a Pod. Only a container that is added can have this field.
                      type: boolean
                    terminationMessagePath:
                      description: As in a Pod. Only a container that is added can have this field.
                      maxLength: 512
                      type: string
                    terminationMessagePolicy:
                      description: As in a Pod. Only a container that is added can have this field.
                      maxLength: 512
                      type: string
                    tty:
                      description: As in a Pod. Only a container that is added can have this field.
                      type: boolean
                    volumeDevices:
                      description: "Always refused: remove it, since Pods have no more volumes and containers always restart."
                      items:
                        description: One of them.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    volumeMounts:
                      description: "Always refused: remove it, since Pods have no more volumes and containers always restart."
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
              deletionProtection:
                description: >-
                  If this is true, the API server refuses to delete the ValkeyCluster. The
                  default is false. It needs Kubernetes 1.30 or newer, and the ValidatingAdmissionPolicy
                  that is installed with the operator. It does not protect against the deletion of
                  the namespace or of the CRD.
                nullable: true
                type: boolean
              exporter:
                description: >-
                  An exporter of metrics in each Pod. You need it only to scrape each Pod by
                  itself, because the operator serves the metrics of all nodes. The exporter starts
                  before the container `server` and ends after it. A change replaces the Pods.
                nullable: true
                properties:
                  args:
                    description: >-
                      The arguments of the exporter. Its user may not run `CONFIG GET`, so give
                      redis_exporter the argument `--config-command=-`.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  enabled:
                    default: false
                    description: >-
                      Whether each Pod has the container `metrics-exporter`, which serves all metrics
                      of its node on port 9121, named `metrics`. The default is false. With true, a
                      new Pod does not start while the image of the exporter cannot be pulled.
                    type: boolean
                  image:
                    description: |-
                      The image of the exporter. By default it is the image of the operator that creates the Pod, so a private registry needs `spec.imagePullSecrets`.
                      
                      The default is `docker.io/oliver006/redis_exporter:v1.80.0` instead if the spec gives the exporter arguments or variables, or if the operator runs outside a Pod. Clusters that the first release has created have that image in their spec. To change between these two images, also run `kubectl valkey restart`.
                    maxLength: 512
                    minLength: 1
                    type: string
                  resources:
                    description: >-
                      The CPU and memory of the exporter, as in a Pod. By default it has no requests
                      and no limits.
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
                        description: "The most that the container may use of each resource, such as `memory: 1Gi`. A container that exceeds its memory limit is killed. If that is `server`, the operator replaces the Pod."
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
                        description: "What the worker sets aside for the container of each resource, such as `cpu: 500m`. The requests default to the limits."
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
                    description: >-
                      The security context of the exporter. Each field that you give replaces the
                      default of that field. By default the exporter cannot escalate its privileges, has
                      no capabilities, and has a read-only root file system.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                type: object
              externalAccess:
                description: "Always refused: externalAccess is not supported: write spec.networking.external for clients outside Kubernetes; remove spec.externalAccess."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              failover:
                description: "Always refused: failover is not supported: the operator keeps primaries spread by itself (spec.scheduling); remove spec.failover."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              failoverPolicy:
                description: "What the loss of a worker may cost: whether a failover puts speed or safety first, and whether a shard without a reachable copy is given up. A change is applied live."
                nullable: true
                properties:
                  giveUpShardAfterSeconds:
                    description: |-
                      The seconds after which a shard starts again WITHOUT its keys if none of its copies can be reached, from 1 to 86400. The node timeout is the least that counts. With `spec.backup.onShardLoss: Refill`, the shard is loaded from the newest backup.
                      
                      Use this for caches. Without this field the operator waits until a copy returns, or until you declare its worker dead. If no primary at all responds, it also waits until Kubernetes reports the worker as NotReady.
                    format: int32
                    maximum: 86400.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  mode:
                    default: Fast
                    description: |-
                      When a replica takes over from a primary whose worker is lost or cut off. With `Fast`, the default, it does after about a second. A primary that is only cut off then accepts writes for up to 3 s more, which are lost.
                      
                      With `Safe` it waits until that primary refuses writes, which takes 5 to 8 s with the default node timeout. Two nodes then never accept writes for one slot, and a shorter cut loses nothing. It needs a `cluster-node-timeout` of 5000 or more. A crashed primary is replaced at once in both modes.
                    enum:
                    - Fast
                    - Safe
                    type: string
                type: object
              image:
                default: docker.io/valkey/valkey:9.1.4
                description: |-
                  The image of Valkey, version 8.0 or newer. It must have `valkey-server`, `sh` and `sleep` on its path. A worker pulls it only if it does not have it yet (`IfNotPresent`). A change replaces the Pods.
                  
                  The entry point of the image does not run. So `valkey-bundle` loads only the modules of `spec.modules`, and `VALKEY_EXTRA_FLAGS` has no effect.
                  
                  The default is `docker.io/valkey/valkey:9.1.4`, unless the chart value `defaultImage` sets another. The default is stored when the cluster is created, so an upgrade of the operator does not change it.
                maxLength: 512
                minLength: 1
                type: string
              imagePullSecrets:
                description: "The Secrets of this namespace that hold the credentials for pulling images, as in a Pod: `[{name: registry}]`. A change replaces the Pods."
                items:
                  description: Reference to a Secret of this namespace.
                  properties:
                    name:
                      description: The name of the Secret.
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
                description: |-
                  The number of shards in which a member may be replaced at the same time, as in an upgrade, a resize or the drain of a worker. Write a number, or a percentage of the shards such as `25%`, which is rounded down to at least 1. The default is 1.
                  
                  A shard that lacks a copy for any other reason counts, too. Repairs never wait for this limit. A change is applied live.
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: >-
                    maxDisruptedShards is a number of shards from 1 on, or a percentage of them
                    such as 25%; leave it out for 1
                  rule: string(self).matches('^([1-9][0-9]{0,3}|([1-9][0-9]?|100)%)$')
              modules:
                description: |-
                  The modules that every node loads from the image, in this order, at most 16. By default there are none. A change replaces the Pods. Clients may use a new module once the cluster is Ready.
                  
                  If you remove a module whose keys exist, new Pods cannot copy the data. The old ones stay, and the cluster reports `ModuleMissing`. With modules, slots always move key by key.
                items:
                  description: A module of Valkey.
                  properties:
                    args:
                      description: |-
                        The arguments of the module, at most 32, such as `[--use-coordinator]`. Put numbers into
                        quotes. Everyone who may read the ValkeyCluster or its Pods can read them.
                      items:
                        description: "One argument: one line of text."
                        maxLength: 256
                        pattern: ^[^\x00-\x1f\x7f]*$
                        type: string
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    path:
                      description: >-
                        The absolute path of the file in `spec.image`, such as
                        `/usr/lib/valkey/libjson.so`.
                      maxLength: 256
                      pattern: ^/[^\x00-\x1f\x7f]+$
                      type: string
                  required:
                  - path
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: "modules: name each path once; a node that loads a module twice does not start"
                  rule: self.all(m, self.exists_one(n, n.path == m.path))
              networking:
                description: How nodes, clients and the operator connect to each other.
                nullable: true
                properties:
                  addresses:
                    description: Which addresses the nodes give to clients.
                    enum:
                    - Service
                    - Pod
                    nullable: true
                    type: string
                  allowedClients:
                    description: |-
                      The peers that may connect as clients, as in a NetworkPolicy (`namespaceSelector`, `podSelector`, `ipBlock`). Without this field all may connect, unless the operator was installed with another default. The field has an effect only on a network that enforces NetworkPolicies. A change is applied live.
                      
                      The Pods of the cluster and of the operator may always connect. If the operator runs outside the Kubernetes cluster, list its `ipBlock` here.
                    items:
                      description: One peer, as in a NetworkPolicy.
                      properties:
                        ipBlock:
                          description: A range of IP addresses.
                          properties:
                            cidr:
                              description: The network, such as `192.0.2.0/24`.
                              maxLength: 64
                              type: string
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  clusterDomain:
                    description: >-
                      The DNS domain of the Kubernetes cluster, without a dot at its end. The host
                      names of the nodes end with it. The default is `cluster.local`. A change is applied
                      live.
                    maxLength: 64
                    nullable: true
                    type: string
                  discovery:
                    description: How clients find the nodes.
                    nullable: true
                    properties:
                      preferredEndpointType:
                        default: IP
                        description: |-
                          What redirects and `CLUSTER SLOTS` tell clients to connect to. `IP`, the default, is the address of each node. `Hostname` is its host name, which TLS clients can verify. With TLS and `Hostname`, the certificate needs the DNS name `*.internal-NAME-nodes.NAMESPACE.svc.cluster.local`.
                          
                          A change is applied live, but Pods that an earlier release of the operator has created are replaced first.
                        enum:
                        - IP
                        - Hostname
                        type: string
                    type: object
                  egress:
                    description: >-
                      The connections that the Pods may open. Use it in a namespace whose
                      NetworkPolicies deny egress by default. Without it, the operator's policies neither allow
                      nor deny any. A change is applied live.
                    nullable: true
                    properties:
                      enabled:
                        description: >-
                          Whether the operator's policies have rules for egress. They allow connections
                          to the members and to the DNS of Kubernetes. All others are then denied, unless
                          `members`, `transfers` or another policy allows them.
                        type: boolean
                      members:
                        description: More rules for the members, such as for a sidecar.
                        items:
                          description: One rule, as in a NetworkPolicy.
                          properties:
                            ports:
                              description: The ports of these destinations.
                              items:
                                description: One port, or a range of ports.
                                properties:
                                  endPort:
                                    description: The last port of a range.
                                    format: int32
                                    maximum: 65535.0
                                    minimum: 1.0
                                    type: integer
                                  port:
                                    description: The number of the port.
                                    format: int32
                                    maximum: 65535.0
                                    minimum: 1.0
                                    type: integer
                                  protocol:
                                    description: The protocol. The default is `TCP`.
                                    enum:
                                    - TCP
                                    - UDP
                                    - SCTP
                                    type: string
                                required:
                                - port
                                type: object
                              maxItems: 32
                              minItems: 1
                              type: array
                              x-kubernetes-list-type: atomic
                            to:
                              description: The destinations.
                              items:
                                description: One peer, as in a NetworkPolicy.
                                properties:
                                  ipBlock:
                                    description: A range of IP addresses.
                                    properties:
                                      cidr:
                                        description: The network, such as `192.0.2.0/24`.
                                        maxLength: 64
                                        type: string
                                    type: object
                                    x-kubernetes-preserve-unknown-fields: true
                                type: object
                                x-kubernetes-preserve-unknown-fields: true
                              maxItems: 32
                              minItems: 1
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - ports
                          - to
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      transfers:
                        description: >-
                          More rules for the Pods of backups and restores, which need one for a bucket
                          and for an imported server.
                        items:
                          description: One rule, as in a NetworkPolicy.
                          properties:
                            ports:
                              description: The ports of these destinations.
                              items:
                                description: One port, or a range of ports.
                                properties:
                                  endPort:
                                    description: The last port of a range.
                                    format: int32
                                    maximum: 65535.0
                                    minimum: 1.0
                                    type: integer
                                  port:
                                    description: The number of the port.
                                    format: int32
                                    maximum: 65535.0
                                    minimum: 1.0
                                    type: integer
                                  protocol:
                                    description: The protocol. The default is `TCP`.
                                    enum:
                                    - TCP
                                    - UDP
                                    - SCTP
                                    type: string
                                required:
                                - port
                                type: object
                              maxItems: 32
                              minItems: 1
                              type: array
                              x-kubernetes-list-type: atomic
                            to:
                              description: The destinations.
                              items:
                                description: One peer, as in a NetworkPolicy.
                                properties:
                                  ipBlock:
                                    description: A range of IP addresses.
                                    properties:
                                      cidr:
                                        description: The network, such as `192.0.2.0/24`.
                                        maxLength: 64
                                        type: string
                                    type: object
                                    x-kubernetes-preserve-unknown-fields: true
                                type: object
                                x-kubernetes-preserve-unknown-fields: true
                              maxItems: 32
                              minItems: 1
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - ports
                          - to
                          type: object
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                    required:
                    - enabled
                    type: object
                  external:
                    description: >-
                      Lets clients outside Kubernetes connect. All clients, also those inside, are
                      then referred to the outside names. It needs `Hostname` in `discovery`, and either
                      passwords for all users or required client certificates. A change is applied
                      live, and `status.endpoints` shows what to give to a client.
                    nullable: true
                    properties:
                      domain:
                        description: >-
                          The DNS domain of the nodes, without a dot at its end. Each node announces
                          `valkey-NAME-SHARD-INDEX.DOMAIN`. You provide the DNS records. With TLS, the
                          certificate needs the DNS name `*.DOMAIN` beside that for `Hostname`.
                        maxLength: 189
                        type: string
                      loadBalancerClass:
                        description: >-
                          The implementation of the load balancers, such as `service.k8s.aws/nlb`, for
                          the mode `LoadBalancer`. Kubernetes cannot change it on an existing load balancer.
                        maxLength: 317
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            networking.external.loadBalancerClass is a name such as example.com/internal;
                            take it from the manual of your load balancer
                          rule: >-
                            self.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')
                      loadBalancerSourceRanges:
                        description: >-
                          The networks that may connect, such as `192.0.2.0/24`, for the mode
                          `LoadBalancer`. By default all may.
                        items:
                          maxLength: 49
                          pattern: ^[0-9a-fA-F:.]+/[0-9]{1,3}$
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      mode:
                        description: >-
                          The way of clients to a node. With `SNI`, a gateway of yours passes TLS through
                          by the server name. With `NodePort`, each node has a port on the workers, which
                          needs Valkey 9.0. With `LoadBalancer`, each node has a load balancer.
                        enum:
                        - SNI
                        - NodePort
                        - LoadBalancer
                        type: string
                      port:
                        description: >-
                          The port of the gateway, for the mode `SNI`. The default is 6379, and any other
                          port needs Valkey 9.0.
                        format: int32
                        maximum: 65535.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      serviceAnnotations:
                        additionalProperties:
                          description: The value.
                          maxLength: 4096
                          type: string
                        description: Annotations of the Services, for the modes `NodePort` and `LoadBalancer`.
                        maxProperties: 64
                        type: object
                    required:
                    - domain
                    - mode
                    type: object
                    x-kubernetes-validations:
                    - message: "networking.external: port is only for mode SNI, since Kubernetes chooses node ports and load balancers listen on 6379; remove it"
                      rule: "!has(self.port) || self.mode == 'SNI'"
                    - message: "networking.external: serviceAnnotations are only for the modes NodePort and LoadBalancer; remove them, and annotate the Service of your gateway"
                      rule: "!has(self.serviceAnnotations) || self.serviceAnnotations.size() == 0 || self.mode != 'SNI'"
                    - message: "networking.external: loadBalancerSourceRanges are only for mode LoadBalancer, and would restrict nothing here; remove them"
                      rule: "!has(self.loadBalancerSourceRanges) || self.loadBalancerSourceRanges.size() == 0 || self.mode == 'LoadBalancer'"
                    - message: "networking.external: loadBalancerClass is only for mode LoadBalancer; remove it"
                      rule: "!has(self.loadBalancerClass) || self.mode == 'LoadBalancer'"
                    - message: "networking.external: Kubernetes cannot change the loadBalancerClass of a load balancer; remove external, wait until the cluster is Ready, and add it again"
                      rule: "self.mode != 'LoadBalancer' || oldSelf.mode != 'LoadBalancer' || (has(self.loadBalancerClass) ? has(oldSelf.loadBalancerClass) && self.loadBalancerClass == oldSelf.loadBalancerClass : !has(oldSelf.loadBalancerClass))"
                  minReachableSeconds:
                    description: >-
                      For how many seconds a node must have announced the address of its Service
                      before it gets slots or a planned failover. Raise it for load balancers whose health
                      checks take long to pass. The default is 1, which kube-proxy may need. A crashed
                      primary is replaced at once.
                    format: int32
                    maximum: 120.0
                    minimum: 0.0
                    nullable: true
                    type: integer
                  perNodeServices:
                    description: "With `addresses: Pod`, creates a Service of the type `ClusterIP` for each Pod, with the name of the Pod. Write it as `perNodeServices: {}`. The Services exist ahead for the indexes from 0 to `replicas` + 1, so that routes of a gateway can name them. With `addresses: Service`, they exist in any case. A change is applied live."
                    nullable: true
                    type: object
                  preferredEndpointType:
                    description: "Always refused: preferredEndpointType is a part of discovery here: write spec.networking.discovery.preferredEndpointType."
                    type: string
                  tls:
                    description: "Switches on TLS for clients, replication and the cluster bus, and closes the port for plain text. Without this field, the cluster uses plain text. You can add or remove it on a running cluster: the operator then replaces the Pods, and switches all nodes at one moment."
                    nullable: true
                    properties:
                      certificates:
                        description: Where the certificates come from.
                        properties:
                          server:
                            description: >-
                              The certificate of all nodes. When the Secret or its name changes, every node
                              loads the new certificate live. All nodes trust a new CA before any of them uses
                              its certificate, and the old CA is removed last.
                            properties:
                              secretName:
                                description: >-
                                  The name of a Secret of this namespace with the keys `tls.crt`, `tls.key` and
                                  `ca.crt`, as cert-manager writes them. The certificate needs the usages server
                                  auth and client auth.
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
                        description: |-
                          Whether clients present a certificate that a CA in `ca.crt` has signed. With `Optional`, the default, they may. With `Required` they must, which is mutual TLS. With `Disabled` they are not asked for one. Nodes always present their certificates to each other. A change is applied live.
                          
                          Instead of the word, you can write an object. It can also log clients in by their certificates, and name more CAs for them.
                        maxProperties: 3
                        not:
                          maxLength: 0
                          maxProperties: 0
                        pattern: ^(Optional|Required|Disabled)$
                        properties:
                          ca:
                            default: []
                            description: >-
                              More CAs for client certificates, each from a Secret or a ConfigMap. Nodes
                              trust them for each other, too, but the operator does not.
                            items:
                              description: "One source: secretName or configMapName."
                              properties:
                                configMapName:
                                  description: >-
                                    The name of a ConfigMap with the CAs. The operator reads a change within two
                                    minutes.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                                key:
                                  description: >-
                                    The key that holds the certificates in PEM, or a SPIFFE bundle. The default is
                                    `ca.crt`.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                                secretName:
                                  description: The name of a Secret with the CAs.
                                  maxLength: 253
                                  minLength: 1
                                  type: string
                              type: object
                            maxItems: 16
                            type: array
                            x-kubernetes-list-type: atomic
                          certificateUser:
                            default: Disabled
                            description: >-
                              Logs a client in as the user that its certificate names. `CN` uses the common
                              name and needs Valkey 9.0. `URI` uses a URI among the subject alternative names
                              and needs Valkey 9.1. The default is `Disabled`.
                            enum:
                            - Disabled
                            - CN
                            - URI
                            type: string
                          mode:
                            default: Optional
                            description: >-
                              Whether clients present a certificate. The words mean the same as in
                              `spec.networking.tls.clientAuth`, and the default is `Optional`.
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
                - message: "networking.external needs discovery.preferredEndpointType: Hostname, because clients outside cannot reach the addresses of Pods; set it"
                  rule: "!has(self.external) || (has(self.discovery) && has(self.discovery.preferredEndpointType) && self.discovery.preferredEndpointType == 'Hostname')"
                - message: "networking.external: mode SNI needs networking.tls, because the gateway routes by the TLS server name; add it, or choose another mode"
                  rule: "!has(self.external) || self.external.mode != 'SNI' || has(self.tls)"
                - message: >-
                    networking.tls cannot be added or removed while networking.external is set;
                    remove external with this change, and add it again afterwards
                  rule: "!has(self.external) || !has(oldSelf.external) || has(self.tls) == has(oldSelf.tls)"
              nodeSelector:
                description: "Always refused: nodeSelector is a part of scheduling here: write spec.scheduling.nodeSelector."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              password:
                description: "Always refused: password is not supported: put it into a Secret, and name that in passwordSecret of a user of spec.users (clients that log in without a name are the user default)."
                type: string
              paused:
                default: false
                description: |-
                  If this is true, the operator observes and reports, but changes nothing. The default is false. `kubectl valkey pause` and `kubectl valkey resume` set this field, and the annotation `valkey.io/pause-reconciliation: "true"` has the same effect.
                  
                  A pause also stops repairs. A Pod that is deleted meanwhile is not replaced, and without replicas its data is lost when it ends.
                type: boolean
              persistence:
                description: "Always refused: persistence is not supported: this operator keeps data in memory on several workers; remove spec.persistence."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              podDisruptionBudget:
                default:
                  mode: Cluster
                description: >-
                  The PodDisruptionBudgets that the operator keeps, one per shard. You can write
                  the mode alone instead of an object; `Managed` then means `Cluster`. A change is
                  applied live.
                maxProperties: 1
                not:
                  maxLength: 0
                  maxProperties: 0
                pattern: ^(Managed|Cluster|Disabled)$
                properties:
                  mode:
                    default: Cluster
                    description: >-
                      With `Cluster`, the default, evictions remove one Pod of a shard at a time, and
                      never its last copy. With `Disabled`, the cluster has no PodDisruptionBudgets.
                    enum:
                    - Cluster
                    - Disabled
                    type: string
                x-kubernetes-preserve-unknown-fields: true
              podMetadata:
                description: More labels and annotations for the Pods. A change is applied live.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      description: Value of the annotation.
                      maxLength: 4096
                      type: string
                    description: >-
                      The annotations to add. Keys that begin with `valkey.io/` belong to the
                      operator and are refused.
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
                      The labels to add. Keys that begin with `valkey.io/` or `app.kubernetes.io/`
                      belong to the operator and are refused. The exception is
                      `app.kubernetes.io/version`, which replaces the operator's value, the tag of the image.
                    maxProperties: 32
                    nullable: true
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key of pod-labels belongs to the operator, which tells members by it; give
                        yours another prefix
                      messageExpression: >-
                        self.filter(k, k.startsWith('valkey.io/') || k.startsWith('before.valkey.io/')
                        || k.startsWith('app.kubernetes.io/') && k != 'app.kubernetes.io/version')[0] + "
                        belongs to the operator, which tells members by it; give yours another prefix"
                      rule: "!self.exists(k, k.startsWith('valkey.io/') || k.startsWith('before.valkey.io/') || k.startsWith('app.kubernetes.io/') && k != 'app.kubernetes.io/version')"
                    - message: >-
                        keys of labels and annotations are letters, digits, '-', '_' and '.', at most
                        63, after a prefix such as example.com/ if you like
                      rule: >-
                        self.all(k,
                        k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                type: object
              podSecurityContext:
                description: >-
                  The security context of the Pods. Each field that you give replaces the default
                  of that field. By default `runAsNonRoot` is true, `seccompProfile` is
                  `RuntimeDefault`, and `runAsUser`, `runAsGroup` and `fsGroup` are 999. On OpenShift, the
                  ids are those of the namespace. A change replaces the Pods.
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
                description: |-
                  Use this for caches only. If it is true, the operator deletes ALL keys once whenever `spec.shards` changes, or a field that replaces the Pods, such as `spec.image`. It then changes all shards together, and the cluster serves meanwhile. No data is moved or copied, so the change takes little longer than new Pods need to start. The Warning event `KeysPurged` reports the deletion. The default is false.
                  
                  Failures, evictions and drains never delete keys, and nothing is deleted while `spec.paused` is true. The change waits while a shard has no primary, because that primary could return with old keys. `status.shape` records the change, so that it deletes only once. If the operator dies before it has written that field, it deletes the keys again.
                  
                  This field itself is applied live. If you set it to true during a change, it applies to the rest of that change. If you set it to false, the rest moves with its data.
                type: boolean
              replicas:
                default: 0
                description: >-
                  The number of replicas that each shard has besides its primary, from 0 to 5.
                  The default is 0, with which a crash loses the keys of the Pod. With 1 or more, a
                  replica takes over from a lost primary within milliseconds to seconds. A change is
                  applied live.
                format: int32
                maximum: 5.0
                minimum: 0.0
                type: integer
              replicasPerShard:
                description: >-
                  Another name for `spec.replicas`, which the valkey-io operator uses. Set only
                  one of the two.
                format: int32
                maximum: 5.0
                minimum: 0.0
                type: integer
              resources:
                description: |-
                  The CPU and memory of the container `server`, as in a Pod. By default it has no requests and no limits. A change replaces the Pods.
                  
                  All data is in memory, so set `limits.memory`. It must be at least 32Mi, and a third of it is needed for replication buffers and for copies during a sync. The operator does not apply a limit that is below the data of a shard, and reports `WouldNotFit`.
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
                    description: "The most that the container may use of each resource, such as `memory: 1Gi`. A container that exceeds its memory limit is killed. If that is `server`, the operator replaces the Pod."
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
                    description: "What the worker sets aside for the container of each resource, such as `cpu: 500m`. The requests default to the limits."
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
                  rule: "!(has(self.limits) && 'memory' in self.limits && (type(self.limits['memory']) == int || isQuantity(self.limits['memory']))) || quantity(string(self.limits['memory'])).compareTo(quantity('32Mi')) >= 0"
                - message: "resources: requests.memory must not be above limits.memory; lower the request or raise the limit"
                  rule: >-
                    (!(has(self.requests) && 'memory' in self.requests &&
                    (type(self.requests['memory']) == int || isQuantity(self.requests['memory'])) && has(self.limits) &&
                    'memory' in self.limits && (type(self.limits['memory']) == int ||
                    isQuantity(self.limits['memory']))) ||
                    quantity(string(self.requests['memory'])).compareTo(quantity(string(self.limits['memory']))) <= 0)
              restartedAt:
                description: >-
                  Any text, such as the time `2026-01-31T12:00:00Z`. When it changes, the
                  operator replaces all Pods as in an upgrade. `kubectl valkey restart` sets this field.
                maxLength: 64
                nullable: true
                type: string
              restore:
                description: |-
                  Where the data of a new cluster comes from. The cluster is not Ready, and its users get `NOPERM` for every key, until all data is loaded. If you remove the field before, the cluster opens with the keys that it has.
                  
                  The field counts only when the cluster is created, and may stay in the manifest afterwards. It never overwrites the data of a running cluster.
                nullable: true
                properties:
                  backup:
                    description: >-
                      Loads a backup. The cluster may have any number of shards and replicas, and the
                      same or a newer version of Valkey.
                    nullable: true
                    properties:
                      ifMissing:
                        default: Fail
                        description: >-
                          What happens if the folder has no backup at all. With `Fail`, the default, the
                          cluster stays closed. With `StartEmpty` it opens without keys, so that one
                          manifest serves for the first start and after a disaster. A storage or backup that
                          cannot be read always keeps it closed.
                        enum:
                        - Fail
                        - StartEmpty
                        type: string
                      name:
                        default: latest
                        description: >-
                          The name of the backup, as in `status.backup.recent`. The default is `latest`,
                          the newest one in the folder. If that may be a backup of a loss or of another
                          cluster, `latest` stops and names the candidates.
                        maxLength: 64
                        minLength: 1
                        type: string
                      pointInTime:
                        description: >-
                          The time whose data is restored, such as `2026-12-27T13:05:00Z`. It has to be
                          in one of the windows of a continuous backup. Without it, `latest` goes up to the
                          last stored write, and a named backup is loaded without its journal.
                        format: date-time
                        maxLength: 64
                        nullable: true
                        type: string
                      storage:
                        description: >-
                          Where the backup is. The default is `spec.backup.storage`. Set `path` to read
                          the backups of a cluster with another name.
                        nullable: true
                        properties:
                          azure:
                            description: A container of Azure Blob Storage.
                            nullable: true
                            properties:
                              account:
                                description: The name of the storage account.
                                maxLength: 64
                                minLength: 1
                                type: string
                              caSecretName:
                                description: >-
                                  A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of
                                  a proxy. It is trusted besides the public CAs.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              container:
                                description: The name of the container, which must exist.
                                maxLength: 63
                                minLength: 1
                                type: string
                              endpoint:
                                description: >-
                                  The URL of the account, without the container. The default is
                                  `https://ACCOUNT.blob.core.windows.net`.
                                maxLength: 512
                                minLength: 1
                                nullable: true
                                type: string
                              secretName:
                                description: >-
                                  A Secret of this namespace with the key `AZURE_STORAGE_KEY` or
                                  `AZURE_STORAGE_SAS_TOKEN`. Without it, set `serviceAccountName` for Microsoft Entra Workload ID.
                                  The identity of the worker is never used.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - account
                            - container
                            type: object
                          encryption:
                            description: >-
                              Encrypts the data before it leaves the Pod. Without this field, it is only
                              compressed.
                            nullable: true
                            properties:
                              secretName:
                                description: "A Secret of this namespace whose entry `key` has at least 32 random characters. New backups are encrypted with it. Its other entries are former keys, which a restore tries as well. Keep a copy outside of Kubernetes: nobody can read a backup without its key."
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - secretName
                            type: object
                          gcs:
                            description: A bucket of Google Cloud Storage.
                            nullable: true
                            properties:
                              bucket:
                                description: The name of the bucket, which must exist.
                                maxLength: 222
                                minLength: 1
                                type: string
                              caSecretName:
                                description: >-
                                  A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of
                                  a proxy. It is trusted besides the public CAs.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              endpoint:
                                description: >-
                                  The URL of the storage, without the bucket. The default is Google's public
                                  endpoint.
                                maxLength: 512
                                minLength: 1
                                nullable: true
                                type: string
                              secretName:
                                description: >-
                                  A Secret of this namespace whose key `key.json` has the key file of a Google
                                  service account.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              workloadIdentity:
                                description: >-
                                  Uses Workload Identity Federation for GKE instead of a Secret, with the
                                  ServiceAccount in `serviceAccountName`. On a node pool without that feature, the Pod
                                  gets the identity of its worker.
                                type: boolean
                            required:
                            - bucket
                            type: object
                          path:
                            description: >-
                              The folder in the bucket or on the volume, such as `prod/demo`. The default is
                              `NAMESPACE/NAME` of this cluster for backups, and the top level for RDB files.
                            maxLength: 256
                            minLength: 1
                            nullable: true
                            type: string
                          persistentVolumeClaim:
                            description: A volume of this namespace. Only the Pod of a backup or restore mounts it.
                            nullable: true
                            properties:
                              claimName:
                                description: The name of the PersistentVolumeClaim.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - claimName
                            type: object
                          proxy:
                            description: An HTTP proxy for all requests to the storage and to its token service.
                            nullable: true
                            properties:
                              secretName:
                                description: >-
                                  A Secret of this namespace with the keys `username` and `password`, if the
                                  proxy needs a login.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              url:
                                description: The URL of the proxy, such as `http://proxy.example:3128`.
                                maxLength: 512
                                minLength: 1
                                type: string
                            required:
                            - url
                            type: object
                          s3:
                            description: A bucket of Amazon S3 or of a compatible storage.
                            nullable: true
                            properties:
                              addressingStyle:
                                description: Where a request names the bucket.
                                enum:
                                - Path
                                - VirtualHosted
                                nullable: true
                                type: string
                              bucket:
                                description: The name of the bucket, which must exist.
                                maxLength: 253
                                minLength: 1
                                type: string
                              caSecretName:
                                description: >-
                                  A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of
                                  a proxy. It is trusted besides the public CAs.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              endpoint:
                                description: >-
                                  The URL of the storage, without the bucket, such as `https://s3.example`. The
                                  default is Amazon S3. Plain HTTP is used only if this begins with `http://`.
                                maxLength: 512
                                minLength: 1
                                nullable: true
                                type: string
                              region:
                                description: The region of the bucket. The default is `us-east-1`.
                                maxLength: 64
                                minLength: 1
                                nullable: true
                                type: string
                              secretName:
                                description: >-
                                  A Secret of this namespace with the keys `AWS_ACCESS_KEY_ID` and
                                  `AWS_SECRET_ACCESS_KEY`, and `AWS_SESSION_TOKEN` if you need one. Without it, set
                                  `serviceAccountName`. The identity of the worker is never used.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              serverSideEncryption:
                                description: >-
                                  Requests server-side encryption with each upload, as a bucket policy may
                                  require. The default encryption of a bucket works without this field.
                                nullable: true
                                properties:
                                  algorithm:
                                    default: aws:kms
                                    description: "`aws:kms`, the default, for SSE-KMS, or `AES256` for SSE-S3."
                                    enum:
                                    - aws:kms
                                    - AES256
                                    type: string
                                  kmsKeyId:
                                    description: >-
                                      The id, alias or ARN of the KMS key. The default is the key that AWS manages
                                      for S3.
                                    maxLength: 512
                                    minLength: 1
                                    nullable: true
                                    type: string
                                type: object
                            required:
                            - bucket
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: storage needs exactly one of s3, gcs, azure and persistentVolumeClaim
                          rule: "(has(self.s3) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.persistentVolumeClaim) ? 1 : 0) == 1"
                        - message: >-
                            storage.path consists of folders with letters, digits, '-', '_' and '.',
                            without a slash at either end, such as prod/demo
                          rule: "!has(self.path) || self.path.matches('^[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*$')"
                        - message: >-
                            storage.s3.serverSideEncryption.kmsKeyId is the id, alias or ARN of a key,
                            without spaces, and needs the algorithm aws:kms
                          rule: "!has(self.s3) || !has(self.s3.serverSideEncryption) || !has(self.s3.serverSideEncryption.kmsKeyId) || (self.s3.serverSideEncryption.algorithm == 'aws:kms' && self.s3.serverSideEncryption.kmsKeyId.matches('^[!-~]+$'))"
                        - message: "storage.gcs needs either secretName or workloadIdentity: true"
                          rule: "!has(self.gcs) || has(self.gcs.secretName) != (has(self.gcs.workloadIdentity) && self.gcs.workloadIdentity)"
                        - message: >-
                            storage.azure.account is the name of the storage account, with 3 to 24
                            lower-case letters and digits; put a URL into endpoint
                          rule: >-
                            (!has(self.azure) || !has(self.azure.account) ||
                            self.azure.account.matches('^([a-z0-9]{3,24})?$'))
                        - message: >-
                            storage.azure.container is only the name of the container, with 3 to 63
                            lower-case letters, digits and '-'; put a folder into storage.path
                          rule: >-
                            (!has(self.azure) || !has(self.azure.container) ||
                            self.azure.container.matches('^([a-z0-9][-a-z0-9]+[a-z0-9])?$'))
                        - message: >-
                            storage.proxy.url is a URL without a login, such as http://proxy.example:3128;
                            put the login into a Secret
                          rule: >-
                            (!has(self.proxy) || !has(self.proxy.url) ||
                            self.proxy.url.matches('^(https?://([^@?#\\s/:,]+|[\\[][0-9A-Fa-f:.]+[\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\s]*)?)?$'))
                    type: object
                  excludeKeys:
                    description: >-
                      Patterns of keys that are not loaded from `rdb` or `server`, with the syntax of
                      `KEYS`, such as `cache:*`.
                    items:
                      maxLength: 256
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                    x-kubernetes-list-type: atomic
                  rdb:
                    description: >-
                      Loads RDB files of Valkey or Redis, such as a `dump.rdb` or the export of a
                      managed service, into any number of shards.
                    nullable: true
                    properties:
                      files:
                        description: >-
                          The names of the files below `storage.path`, such as `dump.rdb` or
                          `export/shop-*.rdb`. The part after the last slash may be a pattern, and each entry has to
                          match a file. Files may be compressed with gzip. A key that is in two files is an
                          error.
                        items:
                          maxLength: 256
                          minLength: 1
                          type: string
                        maxItems: 500
                        minItems: 1
                        type: array
                        x-kubernetes-list-type: atomic
                      storage:
                        description: The bucket or volume that has them. It is only read.
                        properties:
                          azure:
                            description: A container of Azure Blob Storage.
                            nullable: true
                            properties:
                              account:
                                description: The name of the storage account.
                                maxLength: 64
                                minLength: 1
                                type: string
                              caSecretName:
                                description: >-
                                  A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of
                                  a proxy. It is trusted besides the public CAs.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              container:
                                description: The name of the container, which must exist.
                                maxLength: 63
                                minLength: 1
                                type: string
                              endpoint:
                                description: >-
                                  The URL of the account, without the container. The default is
                                  `https://ACCOUNT.blob.core.windows.net`.
                                maxLength: 512
                                minLength: 1
                                nullable: true
                                type: string
                              secretName:
                                description: >-
                                  A Secret of this namespace with the key `AZURE_STORAGE_KEY` or
                                  `AZURE_STORAGE_SAS_TOKEN`. Without it, set `serviceAccountName` for Microsoft Entra Workload ID.
                                  The identity of the worker is never used.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - account
                            - container
                            type: object
                          encryption:
                            description: >-
                              Encrypts the data before it leaves the Pod. Without this field, it is only
                              compressed.
                            nullable: true
                            properties:
                              secretName:
                                description: "A Secret of this namespace whose entry `key` has at least 32 random characters. New backups are encrypted with it. Its other entries are former keys, which a restore tries as well. Keep a copy outside of Kubernetes: nobody can read a backup without its key."
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - secretName
                            type: object
                          gcs:
                            description: A bucket of Google Cloud Storage.
                            nullable: true
                            properties:
                              bucket:
                                description: The name of the bucket, which must exist.
                                maxLength: 222
                                minLength: 1
                                type: string
                              caSecretName:
                                description: >-
                                  A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of
                                  a proxy. It is trusted besides the public CAs.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              endpoint:
                                description: >-
                                  The URL of the storage, without the bucket. The default is Google's public
                                  endpoint.
                                maxLength: 512
                                minLength: 1
                                nullable: true
                                type: string
                              secretName:
                                description: >-
                                  A Secret of this namespace whose key `key.json` has the key file of a Google
                                  service account.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              workloadIdentity:
                                description: >-
                                  Uses Workload Identity Federation for GKE instead of a Secret, with the
                                  ServiceAccount in `serviceAccountName`. On a node pool without that feature, the Pod
                                  gets the identity of its worker.
                                type: boolean
                            required:
                            - bucket
                            type: object
                          path:
                            description: >-
                              The folder in the bucket or on the volume, such as `prod/demo`. The default is
                              `NAMESPACE/NAME` of this cluster for backups, and the top level for RDB files.
                            maxLength: 256
                            minLength: 1
                            nullable: true
                            type: string
                          persistentVolumeClaim:
                            description: A volume of this namespace. Only the Pod of a backup or restore mounts it.
                            nullable: true
                            properties:
                              claimName:
                                description: The name of the PersistentVolumeClaim.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - claimName
                            type: object
                          proxy:
                            description: An HTTP proxy for all requests to the storage and to its token service.
                            nullable: true
                            properties:
                              secretName:
                                description: >-
                                  A Secret of this namespace with the keys `username` and `password`, if the
                                  proxy needs a login.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              url:
                                description: The URL of the proxy, such as `http://proxy.example:3128`.
                                maxLength: 512
                                minLength: 1
                                type: string
                            required:
                            - url
                            type: object
                          s3:
                            description: A bucket of Amazon S3 or of a compatible storage.
                            nullable: true
                            properties:
                              addressingStyle:
                                description: Where a request names the bucket.
                                enum:
                                - Path
                                - VirtualHosted
                                nullable: true
                                type: string
                              bucket:
                                description: The name of the bucket, which must exist.
                                maxLength: 253
                                minLength: 1
                                type: string
                              caSecretName:
                                description: >-
                                  A Secret of this namespace whose key `ca.crt` has the CA of the endpoint or of
                                  a proxy. It is trusted besides the public CAs.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              endpoint:
                                description: >-
                                  The URL of the storage, without the bucket, such as `https://s3.example`. The
                                  default is Amazon S3. Plain HTTP is used only if this begins with `http://`.
                                maxLength: 512
                                minLength: 1
                                nullable: true
                                type: string
                              region:
                                description: The region of the bucket. The default is `us-east-1`.
                                maxLength: 64
                                minLength: 1
                                nullable: true
                                type: string
                              secretName:
                                description: >-
                                  A Secret of this namespace with the keys `AWS_ACCESS_KEY_ID` and
                                  `AWS_SECRET_ACCESS_KEY`, and `AWS_SESSION_TOKEN` if you need one. Without it, set
                                  `serviceAccountName`. The identity of the worker is never used.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                              serverSideEncryption:
                                description: >-
                                  Requests server-side encryption with each upload, as a bucket policy may
                                  require. The default encryption of a bucket works without this field.
                                nullable: true
                                properties:
                                  algorithm:
                                    default: aws:kms
                                    description: "`aws:kms`, the default, for SSE-KMS, or `AES256` for SSE-S3."
                                    enum:
                                    - aws:kms
                                    - AES256
                                    type: string
                                  kmsKeyId:
                                    description: >-
                                      The id, alias or ARN of the KMS key. The default is the key that AWS manages
                                      for S3.
                                    maxLength: 512
                                    minLength: 1
                                    nullable: true
                                    type: string
                                type: object
                            required:
                            - bucket
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: storage needs exactly one of s3, gcs, azure and persistentVolumeClaim
                          rule: "(has(self.s3) ? 1 : 0) + (has(self.gcs) ? 1 : 0) + (has(self.azure) ? 1 : 0) + (has(self.persistentVolumeClaim) ? 1 : 0) == 1"
                        - message: >-
                            secretName, caSecretName and claimName are the name of an object in the
                            namespace of the cluster, with lower-case letters, digits, '-' and '.'; write it without
                            a namespace
                          rule: >-
                            (!has(self.s3) || !has(self.s3.secretName) ||
                            self.s3.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.s3) || !has(self.s3.caSecretName)
                            || self.s3.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) &&
                            (!has(self.gcs) || !has(self.gcs.secretName) ||
                            self.gcs.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.gcs) || !has(self.gcs.caSecretName)
                            || self.gcs.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) &&
                            (!has(self.azure) || !has(self.azure.secretName) ||
                            self.azure.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.azure) ||
                            !has(self.azure.caSecretName) ||
                            self.azure.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.encryption) || !has(self.encryption.secretName) ||
                            self.encryption.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.proxy)
                            || !has(self.proxy.secretName) ||
                            self.proxy.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.persistentVolumeClaim) ||
                            !has(self.persistentVolumeClaim.claimName) ||
                            self.persistentVolumeClaim.claimName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))
                        - message: >-
                            storage.path consists of folders with letters, digits, '-', '_' and '.',
                            without a slash at either end, such as prod/demo
                          rule: "!has(self.path) || self.path.matches('^[A-Za-z0-9_][-A-Za-z0-9_.]*(/[A-Za-z0-9_][-A-Za-z0-9_.]*)*$')"
                        - message: >-
                            the endpoint of a storage is a URL without a login, with a port up to 65535,
                            such as https://s3.example; put the access key into a Secret
                          rule: >-
                            (!has(self.s3) || !has(self.s3.endpoint) ||
                            self.s3.endpoint.matches('^(https?://([^@?#\\s/:,]+|[\\[][0-9A-Fa-f:.]+[\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\s]*)?)?$')) && (!has(self.gcs) || !has(self.gcs.endpoint) || self.gcs.endpoint.matches('^(https?://([^@?#\\s/:,]+|[\\[][0-9A-Fa-f:.]+[\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\s]*)?)?$')) && (!has(self.azure) || !has(self.azure.endpoint) || self.azure.endpoint.matches('^(https?://([^@?#\\s/:,]+|[\\[][0-9A-Fa-f:.]+[\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\s]*)?)?$'))
                        - message: >-
                            bucket is only the name of the bucket, such as backups, without s3:// or a
                            slash; put a folder into storage.path
                          rule: >-
                            (!has(self.s3) || !has(self.s3.bucket) ||
                            self.s3.bucket.matches('^([A-Za-z0-9][-A-Za-z0-9_.]*)?$')) && (!has(self.gcs) || !has(self.gcs.bucket) ||
                            self.gcs.bucket.matches('^([A-Za-z0-9][-A-Za-z0-9_.]*)?$'))
                        - message: >-
                            storage.s3.region is a name with letters, digits and '-', such as eu-central-1;
                            put a host name into endpoint
                          rule: >-
                            (!has(self.s3) || !has(self.s3.region) ||
                            self.s3.region.matches('^([A-Za-z0-9][-A-Za-z0-9_]*)?$'))
                        - message: >-
                            storage.s3.serverSideEncryption.kmsKeyId is the id, alias or ARN of a key,
                            without spaces, and needs the algorithm aws:kms
                          rule: "!has(self.s3) || !has(self.s3.serverSideEncryption) || !has(self.s3.serverSideEncryption.kmsKeyId) || (self.s3.serverSideEncryption.algorithm == 'aws:kms' && self.s3.serverSideEncryption.kmsKeyId.matches('^[!-~]+$'))"
                        - message: "storage.gcs needs either secretName or workloadIdentity: true"
                          rule: "!has(self.gcs) || has(self.gcs.secretName) != (has(self.gcs.workloadIdentity) && self.gcs.workloadIdentity)"
                        - message: >-
                            storage.azure.account is the name of the storage account, with 3 to 24
                            lower-case letters and digits; put a URL into endpoint
                          rule: >-
                            (!has(self.azure) || !has(self.azure.account) ||
                            self.azure.account.matches('^([a-z0-9]{3,24})?$'))
                        - message: >-
                            storage.azure.container is only the name of the container, with 3 to 63
                            lower-case letters, digits and '-'; put a folder into storage.path
                          rule: >-
                            (!has(self.azure) || !has(self.azure.container) ||
                            self.azure.container.matches('^([a-z0-9][-a-z0-9]+[a-z0-9])?$'))
                        - message: >-
                            storage.proxy.url is a URL without a login, such as http://proxy.example:3128;
                            put the login into a Secret
                          rule: >-
                            (!has(self.proxy) || !has(self.proxy.url) ||
                            self.proxy.url.matches('^(https?://([^@?#\\s/:,]+|[\\[][0-9A-Fa-f:.]+[\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\s]*)?)?$'))
                    required:
                    - files
                    - storage
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        restore.rdb.storage.encryption applies only to backups; remove it, and store
                        the RDB files plain or compressed with gzip
                      rule: "!has(self.storage.encryption)"
                  resources:
                    description: >-
                      The CPU and memory of that Pod. The default is that of `spec.backup`, or else
                      requests of 100m of CPU and 128Mi of memory, and a memory limit of 1Gi. It needs
                      256Mi and room for the largest value.
                    properties:
                      limits:
                        additionalProperties:
                          description: Amount, such as 500m of cpu or 1Gi of memory.
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                        description: "The most that the container may use of each resource, such as `memory: 1Gi`. A container that exceeds its memory limit is killed. If that is `server`, the operator replaces the Pod."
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
                        description: "What the worker sets aside for the container of each resource, such as `cpu: 500m`. The requests default to the limits."
                        maxProperties: 16
                        type: object
                        x-kubernetes-validations:
                        - message: "resources: amounts are quantities such as 500m, 2, 512Mi or 1Gi"
                          rule: self.all(r, type(self[r]) == int || isQuantity(self[r]))
                    type: object
                  server:
                    description: "Imports a running Valkey or Redis (6.2 or newer): standalone, behind Sentinel, or a cluster. It is only read, as by a replica."
                    nullable: true
                    properties:
                      address:
                        description: >-
                          The host and port of the primary, such as `redis-master.old:6379`, of any node
                          of a cluster, or of a Sentinel.
                        maxLength: 260
                        minLength: 1
                        type: string
                      follow:
                        default: false
                        description: >-
                          While this is true, later writes to the server are applied as well, and the
                          cluster stays closed. For the cut-over, stop the writers and set it to false, as
                          `kubectl valkey import cut` does. The cluster then opens once the source is idle, is
                          still the primary, and has the same data. It needs Valkey 8.1 or newer in
                          `spec.image`. The default is false, which imports one snapshot.
                        type: boolean
                      forceCutOver:
                        description: >-
                          Opens the cluster at the end of `follow` even if the checks of the cut-over
                          fail, so that writes may be left behind. `kubectl valkey import cut --force` sets it.
                        type: boolean
                      masterName:
                        description: >-
                          The name under which the Sentinel in `address` monitors the primary, such as
                          `mymaster`. It is needed only if that Sentinel monitors several.
                        maxLength: 256
                        minLength: 1
                        nullable: true
                        type: string
                      psyncCommands:
                        description: >-
                          The names under which the primaries offer `PSYNC`, if it was renamed. Each
                          primary is sent the first one that it knows.
                        items:
                          maxLength: 128
                          minLength: 1
                          type: string
                        maxItems: 500
                        type: array
                        x-kubernetes-list-type: atomic
                      secretName:
                        description: >-
                          A Secret of this namespace with the key `password`, and `username` unless that
                          is `default`. A Sentinel with another login gets `sentinel-password` and
                          `sentinel-username`. The user needs the commands `PSYNC`, `REPLCONF`, `INFO` and, in a
                          cluster, `CLUSTER NODES`. The cut-over compares values only if it may also read
                          keys.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      tls:
                        description: Connects with TLS. Each node needs a certificate for the host in `address`.
                        nullable: true
                        properties:
                          caSecretName:
                            description: >-
                              A Secret of this namespace whose key `ca.crt` has the CA of the server. With
                              `tls.crt` and `tls.key`, it also gives the client certificate. By default the
                              public CAs are trusted.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        type: object
                    required:
                    - address
                    type: object
                  serviceAccountName:
                    description: >-
                      The ServiceAccount of the Pod that loads the data. The default is that of
                      `spec.backup`.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  sourceDatabases:
                    description: >-
                      The only databases that are loaded from `rdb` or `server`. Their keys go into
                      database 0, and a key that is in two of them is an error. An import that follows
                      takes only one. By default all databases are loaded, and keep their numbers.
                    items:
                      format: int32
                      minimum: 0.0
                      type: integer
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
                x-kubernetes-validations:
                - message: restore needs exactly one of backup, rdb and server
                  rule: "(has(self.backup) ? 1 : 0) + (has(self.rdb) ? 1 : 0) + (has(self.server) ? 1 : 0) == 1"
                - message: >-
                    restore.excludeKeys and sourceDatabases apply only to rdb and server, because a
                    backup is always loaded whole; remove them
                  rule: "!has(self.backup) || ((!has(self.excludeKeys) || size(self.excludeKeys) == 0) && (!has(self.sourceDatabases) || size(self.sourceDatabases) == 0))"
                - message: >-
                    restore.sourceDatabases takes only one database while an import follows,
                    because later writes to keys of the same name would overwrite each other; list one, or
                    set server.follow to false
                  rule: "!has(self.server) || !has(self.server.follow) || !self.server.follow || !has(self.sourceDatabases) || size(self.sourceDatabases) <= 1"
              restoreFrom:
                description: "Always refused: restoreFrom is not supported: write spec.restore to load a backup or to import a server; remove spec.restoreFrom."
                type: object
                x-kubernetes-preserve-unknown-fields: true
              scheduling:
                description: >-
                  Which workers may run the Pods, and how the Pods are spread. By default any
                  worker may run them. As far as possible, the copies of a shard are then on different
                  workers and in different zones, and Pods and primaries are spread evenly over
                  both.
                nullable: true
                properties:
                  affinity:
                    description: |-
                      The affinity of the Pods, as in a Pod. The operator adds its own terms. A change replaces the Pods.
                      
                      To keep the copies of a shard on different workers, set `spec.scheduling.node.spread.shard.mode` to `Required`. Do not use a required Pod anti-affinity for this: with only as many workers as copies, it leaves no room for a replacement.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  node:
                    description: How the cluster is spread over workers.
                    nullable: true
                    properties:
                      spread:
                        description: >-
                          What is spread over workers, and how strictly. A change is applied live. After
                          a change, and when a worker joins, the operator moves misplaced Pods, at most one
                          a minute.
                        nullable: true
                        properties:
                          pods:
                            description: >-
                              Spreads all Pods of the cluster evenly. With the mode `Required`, a new Pod
                              starts only on a worker, or in a zone, that has no more Pods than any other.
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
                            description: >-
                              Spreads the primaries of all shards by hand-overs, until their numbers differ
                              by at most 1 between the workers or zones that have Pods. If the mode is
                              `Required` and no hand-over can achieve this, the cluster serves but is not Ready, with
                              the reason `PrimariesUneven`.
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
                            description: >-
                              Keeps the copies of each shard apart. With the mode `Required`, no two copies
                              share a worker, and the numbers of copies in the zones differ by at most 1. A Pod
                              that finds no room under this rule stays Pending.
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
                      The labels that a worker (a Kubernetes node) must have. A worker without them
                      gets no new Pod, but Pods that already run there stay until it is drained. A
                      change replaces the Pods.
                    maxProperties: 32
                    nullable: true
                    type: object
                  priorityClassName:
                    description: >-
                      The name of the PriorityClass of the Pods. By default they have none. A change
                      replaces the Pods.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  tolerations:
                    description: >-
                      The taints that the Pods tolerate, as in a Pod. Members still leave a worker
                      that is cordoned, or that an autoscaler has tainted for removal. A change replaces
                      the Pods.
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
                    description: >-
                      The topology spread constraints of the Pods, as in a Pod. A change replaces the
                      Pods.
                    items:
                      description: One constraint, as in a Pod.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: atomic
                  zone:
                    description: >-
                      How the cluster is spread over zones. The zone of a worker is its label
                      `topology.kubernetes.io/zone`.
                    nullable: true
                    properties:
                      pinning:
                        description: >-
                          Assigns a zone to each copy of a shard. Beside this field,
                          `spec.scheduling.zone.spread.shard` and `spec.scheduling.zone.spread.pods` must be absent or have the
                          mode `Disabled`. A change is applied live. After a change, and when a worker
                          joins, the operator moves misplaced Pods, at most one a minute.
                        nullable: true
                        properties:
                          zones:
                            description: >-
                              The names of the zones. The copies of shard 0 get these zones in the order of
                              their Pods, and each further shard starts one zone later. With more copies than
                              zones, the order starts again. A Pod that finds no room in its zone stays Pending.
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
                        description: >-
                          What is spread over zones, and how strictly. A change is applied live. After a
                          change, and when a worker joins, the operator moves misplaced Pods, at most one a
                          minute.
                        nullable: true
                        properties:
                          pods:
                            description: >-
                              Spreads all Pods of the cluster evenly. With the mode `Required`, a new Pod
                              starts only on a worker, or in a zone, that has no more Pods than any other.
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
                            description: >-
                              Spreads the primaries of all shards by hand-overs, until their numbers differ
                              by at most 1 between the workers or zones that have Pods. If the mode is
                              `Required` and no hand-over can achieve this, the cluster serves but is not Ready, with
                              the reason `PrimariesUneven`.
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
                            description: >-
                              Keeps the copies of each shard apart. With the mode `Required`, no two copies
                              share a worker, and the numbers of copies in the zones differ by at most 1. A Pod
                              that finds no room under this rule stays Pending.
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
                description: >-
                  The ServiceAccount of the Pods, which decides whether they get a token. Without
                  this field, they use the ServiceAccount `default` and get no token. A change
                  replaces the Pods.
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
              serviceMetadata:
                description: >-
                  More labels and annotations for the Service `valkey-NAME`, and for no other. A
                  change is applied live.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      description: Value of the annotation.
                      maxLength: 4096
                      type: string
                    description: >-
                      The annotations to add. Keys that begin with `valkey.io/` belong to the
                      operator and are refused.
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
                      The labels to add. Keys that begin with `valkey.io/` or `app.kubernetes.io/`
                      belong to the operator and are refused. The exception is
                      `app.kubernetes.io/version`, which replaces the operator's value, the tag of the image.
                    maxProperties: 32
                    nullable: true
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a key of service-labels belongs to the operator, which tells members by it;
                        give yours another prefix
                      messageExpression: >-
                        self.filter(k, k.startsWith('valkey.io/') || k.startsWith('before.valkey.io/')
                        || k.startsWith('app.kubernetes.io/') && k != 'app.kubernetes.io/version')[0] + "
                        belongs to the operator, which tells members by it; give yours another prefix"
                      rule: "!self.exists(k, k.startsWith('valkey.io/') || k.startsWith('before.valkey.io/') || k.startsWith('app.kubernetes.io/') && k != 'app.kubernetes.io/version')"
                    - message: >-
                        keys of labels and annotations are letters, digits, '-', '_' and '.', at most
                        63, after a prefix such as example.com/ if you like
                      rule: >-
                        self.all(k,
                        k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                type: object
              shards:
                description: |-
                  The number of shards, from 1 to 1000. The 16384 hash slots are distributed over them evenly, or as `spec.balance` asks.
                  
                  A change is applied live. `kubectl scale` and autoscalers set this field, not `spec.replicas`.
                format: int32
                maximum: 1000.0
                minimum: 1.0
                type: integer
              terminationGracePeriodSeconds:
                default: 300
                description: |-
                  The seconds that a terminating Pod may take before it is killed. The default is 300. A Pod that is deleted or evicted keeps serving until its replacement is in sync, but at most until 15 s before the end of this period.
                  
                  Allow at least the time to copy the data of a node, which is 5 to 25 s for each GB. A value below 30 counts as 30, because the only copy of a key could otherwise be lost before there is another. A change replaces the Pods.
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
                description: |-
                  The users of the cluster, besides those of the operator. A change reaches the running nodes within seconds, without a new Pod. The operator removes users that are not listed.
                  
                  The user `default` is the exception: without an entry here, it is open to all clients. Add `{name: default, enabled: false}` once the clients have users of their own.
                items:
                  description: One user.
                  properties:
                    channels:
                      description: >-
                        The channels that the user may publish and subscribe to. By default the user
                        may access none.
                      properties:
                        patterns:
                          description: The patterns of the channels, such as `news:*`.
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
                      description: "The commands that the user may run: those in `allow` without those in `deny`. By default the user may run none."
                      properties:
                        allow:
                          description: >-
                            The commands (`get`), subcommands (`config|get`) and categories (`@read`) that
                            the user may run.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^@?[A-Za-z0-9_.-]+(\|[A-Za-z0-9_.:-]+)?$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                        deny:
                          description: >-
                            The commands, subcommands and categories that are removed from the allowed
                            ones, such as `@dangerous`.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^@?[A-Za-z0-9_.-]+(\|[A-Za-z0-9_.:-]+)?$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                      type: object
                    databases:
                      description: "The databases that the user may access. By default the user may access all. Set at most one of the fields. A limit needs Valkey 9.1 or newer: on an older node that has other databases than the allowed ones, the user may run no command, and the cluster shows `UserRefused`."
                      properties:
                        allDbs:
                          description: If this is true, the user may access all databases, as without this field.
                          type: boolean
                        ids:
                          description: >-
                            The numbers of the databases. A cluster has only database 0 unless
                            `spec.config` sets `cluster-databases`.
                          items:
                            format: int32
                            maximum: 2147483647.0
                            minimum: 0.0
                            type: integer
                          maxItems: 256
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                        resetDbs:
                          description: If this is true, the user may access no database.
                          type: boolean
                      type: object
                    enabled:
                      description: >-
                        Whether the user may log in. The default is true. When you set it to false,
                        open connections stay.
                      type: boolean
                    keys:
                      description: >-
                        The keys that the user may access, as patterns such as `app:*`. By default the
                        user may access none.
                      properties:
                        readOnly:
                          description: The patterns of the keys that the user may only read.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^[^\s\x00-\x1f\x7f]+$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                        readWrite:
                          description: The patterns of the keys that the user may read and write.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^[^\s\x00-\x1f\x7f]+$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                        writeOnly:
                          description: The patterns of the keys that the user may only write.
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
                      description: >-
                        The name of the user, made of letters, digits and the characters `._@+:/-`. It
                        must not begin with `_`, as the names of the operator's own users do. A client
                        that logs in without a name is the user `default`.
                      maxLength: 128
                      minLength: 1
                      type: string
                    nopass:
                      description: If this is true, any password is valid. The default is false.
                      type: boolean
                    password:
                      description: "Always refused: write passwordSecret instead."
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    passwordSecret:
                      description: >-
                        The Secret with the passwords of the user. Each listed key holds one valid
                        password, so two can be valid while clients change over. A change of the Secret is
                        applied within seconds.
                      properties:
                        keys:
                          description: >-
                            The keys in the Secret. Each holds a password, or `#` followed by the SHA-256
                            of a password in 64 hexadecimal digits. By default the only key is the name of the
                            user.
                          items:
                            maxLength: 256
                            minLength: 1
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          maxItems: 64
                          type: array
                          x-kubernetes-list-type: atomic
                        name:
                          description: >-
                            The name of the Secret, in the namespace of the cluster. The default is
                            `NAME-users`, where `NAME` is the name of the cluster.
                          maxLength: 253
                          type: string
                      type: object
                    permissions:
                      description: >-
                        More rules in the syntax of `ACL SETUSER`, separated by spaces, such as `+@read
                        ~app:*`. They are applied after all others, and must not contain passwords.
                      maxLength: 2048
                      type: string
                    resetpass:
                      description: >-
                        If this is true, no password is valid, and the user can log in only with a
                        certificate. The default is false.
                      type: boolean
                    state:
                      description: "Always refused: write enabled instead."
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
                - message: "users: ids, allDbs and resetDbs of databases exclude each other; keep one of them"
                  rule: "self.all(u, !has(u.databases) || (has(u.databases.ids) ? 1 : 0) + (has(u.databases.allDbs) && u.databases.allDbs ? 1 : 0) + (has(u.databases.resetDbs) && u.databases.resetDbs ? 1 : 0) <= 1)"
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
              message: "externalAccess is not supported: write spec.networking.external for clients outside Kubernetes; remove spec.externalAccess"
              rule: "!has(self.externalAccess)"
            - fieldPath: .restoreFrom
              message: "restoreFrom is not supported: write spec.restore to load a backup or to import a server; remove spec.restoreFrom"
              rule: "!has(self.restoreFrom)"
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
            - message: "modules: --use-coordinator does not work with networking.external, because the nodes would query each other by their outside names; remove one of them"
              rule: "!has(self.modules) || !has(self.networking) || !has(self.networking.external) || !self.modules.exists(m, has(m.args) && '--use-coordinator' in m.args)"
            - message: >-
                failoverPolicy.mode Safe needs a cluster-node-timeout of 5000 or more, or
                Valkey could elect a replica before its primary is fenced; raise it in config, or
                leave it out
              rule: "!has(self.failoverPolicy) || !has(self.failoverPolicy.mode) || self.failoverPolicy.mode != 'Safe' || !has(self.config) || !('cluster-node-timeout' in self.config) || !string(self.config['cluster-node-timeout']).matches('^0*[0-4]?[0-9]{1,3}$')"
            - message: replicas and replicasPerShard mean the same; remove one of them
              rule: "!has(self.replicasPerShard) || !has(self.replicas) || self.replicas == 0 || self.replicas == self.replicasPerShard"
            - message: users and acl.users both have users; move all of them to one list
              rule: "!has(self.users) || self.users.size() == 0 || !has(self.acl) || !has(self.acl.users) || self.acl.users.size() == 0"
            - message: "backup.onShardLoss: Refill would bring back keys that purgeKeysOnRebalance has deleted; set it to StartEmpty, or remove purgeKeysOnRebalance"
              rule: "!has(self.backup) || !has(self.purgeKeysOnRebalance) || !self.purgeKeysOnRebalance || (has(self.backup.onShardLoss) ? self.backup.onShardLoss != 'Refill' : !has(self.backup.continuous) || !self.backup.continuous)"
            - message: "restore.rdb needs credentials for the bucket: set the secretName of storage.s3 or storage.azure, or restore.serviceAccountName"
              rule: "!has(self.restore) || !has(self.restore.rdb) || has(self.restore.serviceAccountName) || (has(self.backup) && has(self.backup.serviceAccountName)) || ((!has(self.restore.rdb.storage.s3) || has(self.restore.rdb.storage.s3.secretName)) && (!has(self.restore.rdb.storage.azure) || has(self.restore.rdb.storage.azure.secretName)))"
            - message: "restore.backup needs a storage: set spec.restore.backup.storage or spec.backup.storage"
              rule: "!has(self.restore) || !has(self.restore.backup) || has(self.restore.backup.storage) || has(self.backup)"
            - message: "networking.external: the cluster would be open to everybody; list the user default in spec.users with a password or with enabled false, and no user with nopass, or set networking.tls.clientAuth to Required"
              rule: "!has(self.networking) || !has(self.networking.external) || has(self.networking.tls) || ((has(self.acl) || (has(self.users) && self.users.exists(u, u.name == 'default'))) && (!has(self.users) || self.users.all(u, !has(u.nopass) || !u.nopass || (has(u.enabled) && !u.enabled) || (has(u.resetpass) && u.resetpass))) && (!has(self.acl) || !has(self.acl.users) || self.acl.users.all(u, !has(u.password) || !has(u.password.type) || u.password.type != 'Any' || (has(u.state) && u.state == 'Disabled'))))"
          status:
            default:
              observedGeneration: -1
            description: State of the cluster as last observed. Written by the operator only.
            properties:
              addresses:
                description: Which addresses the nodes give to clients.
                enum:
                - Service
                - Pod
                nullable: true
                type: string
              backup:
                description: The state of the backups. The field is absent without `spec.backup`.
                nullable: true
                properties:
                  continuous:
                    description: The state of the journal. The field is absent without `spec.backup.continuous`.
                    nullable: true
                    properties:
                      firstRestorableTime:
                        description: The earliest time for `spec.restore.backup.pointInTime`.
                        format: date-time
                        nullable: true
                        type: string
                      flushes:
                        description: >-
                          The last calls of `FLUSHALL` and `FLUSHDB` that a restore can undo, at most 32
                          and the oldest first.
                        items:
                          description: Deletion of all keys.
                          properties:
                            before:
                              description: >-
                                The value for `spec.restore.backup.pointInTime` that gives the data from just
                                before it.
                              type: string
                            command:
                              description: "`FLUSHALL` or `FLUSHDB`."
                              type: string
                          required:
                          - before
                          - command
                          type: object
                        type: array
                        x-kubernetes-list-type: atomic
                      gaps:
                        description: The periods between those two times that cannot be restored, the oldest first.
                        items:
                          description: Period of time.
                          properties:
                            from:
                              description: The last restorable time before it.
                              format: date-time
                              type: string
                            until:
                              description: The first restorable time after it.
                              format: date-time
                              type: string
                          required:
                          - from
                          - until
                          type: object
                        type: array
                        x-kubernetes-list-type: atomic
                      lastError:
                        description: Why the last Pod has failed. The field is absent once another one works.
                        nullable: true
                        type: string
                      lastRestorableTime:
                        description: >-
                          The latest time that is known to be restorable. While the journal works, it is
                          updated only every 30 s, and later times can be restored as well.
                        format: date-time
                        nullable: true
                        type: string
                      lastRun:
                        description: >-
                          How that Pod has ended. The next one starts at once after the first failure,
                          and later after 5 s to 1 min.
                        nullable: true
                        properties:
                          endedAt:
                            description: The time at which the operator has seen its end.
                            format: date-time
                            type: string
                          failures:
                            description: >-
                              The number of runs that have failed in a row. The next one starts 10 s after
                              the first failure, and then after twice the time, up to 10 min. A changed spec is
                              tried at once.
                            format: int64
                            type: integer
                          generation:
                            description: The generation of the spec that it was started for.
                            format: int64
                            type: integer
                          podUid:
                            description: The UID of its Pod. The field is absent if the Pod could not be created.
                            type: string
                        required:
                        - endedAt
                        - failures
                        - generation
                        type: object
                      pod:
                        description: >-
                          The name of the Pod that records the journal. The field is absent if there is
                          none.
                        nullable: true
                        type: string
                    type: object
                  held:
                    description: >-
                      The last backups of other lineages in the folder, the newest first. They are
                      not deleted, and a restore of `latest` stops, until `spec.backup.keep.released`
                      names them.
                    items:
                      description: Last backup of another lineage.
                      properties:
                        bytes:
                          description: Its size in the storage, in bytes.
                          format: int64
                          type: integer
                        cluster:
                          description: |-
                            `NAMESPACE/NAME` of the cluster that has made it. The field is absent if this cluster has that
                            namespace and name.
                          nullable: true
                          type: string
                        finishedAt:
                          description: The time at which it was complete.
                          format: date-time
                          type: string
                        keys:
                          description: The number of its keys.
                          format: int64
                          type: integer
                        message:
                          description: The reason as a sentence.
                          type: string
                        name:
                          description: The name of the backup, for `spec.restore.backup.name`.
                          type: string
                        reason:
                          description: |-
                            What came after it: `ShardLost`, `WritesLost`, `KeysPurged`, `KeysVanished`, `Restored`,
                            `RestoreIncomplete`, `StartedEmpty` or `Unknown`. `OtherCluster` means that another cluster
                            shares the folder.
                          type: string
                      required:
                      - bytes
                      - finishedAt
                      - keys
                      - message
                      - name
                      - reason
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  lastError:
                    description: Why the last backup has failed. The field is absent after a success.
                    nullable: true
                    type: string
                  lastRun:
                    description: How that backup has ended.
                    nullable: true
                    properties:
                      endedAt:
                        description: The time at which the operator has seen its end.
                        format: date-time
                        type: string
                      failures:
                        description: >-
                          The number of runs that have failed in a row. The next one starts 10 s after
                          the first failure, and then after twice the time, up to 10 min. A changed spec is
                          tried at once.
                        format: int64
                        type: integer
                      generation:
                        description: The generation of the spec that it was started for.
                        format: int64
                        type: integer
                      podUid:
                        description: The UID of its Pod. The field is absent if the Pod could not be created.
                        type: string
                    required:
                    - endedAt
                    - failures
                    - generation
                    type: object
                  lastScheduled:
                    description: >-
                      The time at which that backup was started, unless the journal has asked for it.
                      It stands for all earlier times of the schedule.
                    format: date-time
                    nullable: true
                    type: string
                  lineage:
                    description: "The lineage of the newest backup: the name of the first backup since the last loss, restore or empty start."
                    nullable: true
                    type: string
                  nextAt:
                    description: >-
                      The time at which the next backup is due, by the schedule or after a failure.
                      The field is absent if backups are made only on request.
                    format: date-time
                    nullable: true
                    type: string
                  recent:
                    description: >-
                      The newest backups in the storage as of the last successful one, at most 20 and
                      the newest first.
                    items:
                      description: Complete backup.
                      properties:
                        bytes:
                          description: Its size in the storage, in bytes.
                          format: int64
                          type: integer
                        cluster:
                          description: |-
                            `NAMESPACE/NAME` of the cluster that has made it. The field is absent if this cluster has that
                            namespace and name.
                          nullable: true
                          type: string
                        finishedAt:
                          description: The time at which it was complete.
                          format: date-time
                          type: string
                        keys:
                          description: The number of its keys.
                          format: int64
                          type: integer
                        name:
                          description: The name of the backup, for `spec.restore.backup.name`.
                          type: string
                      required:
                      - bytes
                      - finishedAt
                      - keys
                      - name
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  request:
                    description: >-
                      The value of the annotation `valkey.io/backup` when the last backup that has
                      ended was started.
                    nullable: true
                    type: string
                  running:
                    description: >-
                      The name of the Pod that makes a backup now. The field is absent if there is
                      none.
                    nullable: true
                    type: string
                  storage:
                    description: A hash of its storage, by which the operator notices another one.
                    nullable: true
                    type: string
                  warnings:
                    description: >-
                      What else the last successful backup has found in the folder, such as a name
                      from the future.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              balance:
                description: >-
                  The wanted owners of the slots. The field is absent without `spec.balance`, and
                  until that has first moved slots.
                nullable: true
                properties:
                  layout:
                    description: >-
                      The slots that each shard is to own, beginning with shard 0. The operator
                      writes them before it moves the first slot.
                    items:
                      type: string
                    type: array
                    x-kubernetes-list-type: atomic
                  plannedAt:
                    description: The time at which it was made.
                    format: date-time
                    type: string
                  plannedFor:
                    description: "Why the layout was made: `Load` for a round, or `Scaling` for another number of shards."
                    enum:
                    - Load
                    - Scaling
                    type: string
                  reachedAt:
                    description: The time at which its last slot had moved. The field is absent until then.
                    format: date-time
                    nullable: true
                    type: string
                required:
                - layout
                - plannedAt
                - plannedFor
                type: object
              conditions:
                description: >-
                  The conditions of the cluster. `Ready`, `Progressing`, `ClusterFormed` and
                  `SlotsAssigned` are listed whether they are True or not, and so are `UsersReady` with
                  `spec.users`, `BackupReady` with `spec.backup`, and `ContinuousBackupReady` with
                  `spec.backup.continuous`. The others exist only while they are True. Among them
                  are `Degraded`, `Paused`, and notices such as `KnownFault`.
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
              endpoints:
                description: >-
                  What to give to a client outside Kubernetes, as `HOST:PORT`. The field appears
                  when all nodes can be reached as `spec.networking.external` says, and is absent
                  without that field.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              formed:
                default: false
                description: "Whether slots have ever been assigned. It never returns to false: from then on the operator repairs the cluster, and does not form it again."
                type: boolean
              functions:
                additionalProperties:
                  description: First 16 digits of the SHA-256 of its text.
                  type: string
                description: >-
                  The function libraries that all primaries have. It maps the name of each to the
                  first 16 hexadecimal digits of the SHA-256 of its text. A change on some
                  primaries reaches the others within a minute.
                type: object
                x-kubernetes-map-type: atomic
              gone:
                description: >-
                  The result for each node id that the annotation `valkey.io/gone` declares dead.
                  The field is absent without that annotation.
                items:
                  description: Node that a user declared dead.
                  properties:
                    message:
                      description: Why the declaration was refused, or what an unknown id may be.
                      type: string
                    node:
                      description: The id of the node.
                      type: string
                    state:
                      description: |-
                        The result of the declaration. With `Believed`, the operator treats the node as dead.
                        `Refused` means that the node responds, that other nodes reach it, or that its Pod exists.
                        `Unknown` means that no node lists the id, which is already forgotten or misspelled.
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
                  The result of the hand-over that the annotation `valkey.io/hand-over` requests.
                  The field is absent without that annotation.
                nullable: true
                properties:
                  from:
                    description: The Pod that was the primary when the request was recorded.
                    nullable: true
                    type: string
                  message:
                    description: What the request waits for, or why it was refused.
                    type: string
                  request:
                    description: >-
                      The value of the annotation. The operator carries out each request once. To
                      repeat one, remove the annotation first.
                    type: string
                  state:
                    description: >-
                      The state of the request. It is `Pending` until the hand-over is `Done`.
                      `Refused` means that it is impossible, and that you have to correct the annotation.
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
                description: >-
                  The last loss of data. It stays until the next one, also when the cluster is
                  Ready again. The field is absent if there was none.
                nullable: true
                properties:
                  backup:
                    description: >-
                      The newest backup from before the loss. It is not deleted until you release it.
                      The field is absent if the cluster had no backup.
                    nullable: true
                    type: string
                  message:
                    description: What has happened.
                    type: string
                  reason:
                    description: >-
                      The kind of loss. `ShardLost` means that all keys of the slots are gone, and
                      `WritesLost` that their last writes are. `KeysPurged` means that the keys were
                      deleted as `spec.purgeKeysOnRebalance` requests. Losses of the same kind within a
                      minute count as one.
                    type: string
                  slots:
                    description: The hash slots concerned, as ranges that include both ends, such as `0-5460`.
                    type: string
                  time:
                    description: >-
                      The time at which the slots were served again without the lost data, or at
                      which a former primary returned with it.
                    format: date-time
                    type: string
                required:
                - message
                - reason
                - slots
                - time
                type: object
              lastRestore:
                description: >-
                  The end of the last restore, import or refill. The field is absent if there was
                  none.
                nullable: true
                properties:
                  cluster:
                    description: "`NAMESPACE/NAME` of the cluster that has made the backup. The field is absent if this cluster has that namespace and name."
                    nullable: true
                    type: string
                  comparison:
                    description: >-
                      The result of comparing key counts and a sample of values with the source at
                      the cut-over of an import.
                    nullable: true
                    type: string
                  complete:
                    description: True if all data of the source was loaded although there is a warning.
                    type: boolean
                  excludedKeys:
                    description: >-
                      The number of keys in the snapshots that `excludeKeys` and `sourceDatabases`
                      have left out. The field is absent if there were none.
                    format: int64
                    nullable: true
                    type: integer
                  finishedAt:
                    description: The time at which the shards were opened.
                    format: date-time
                    type: string
                  keys:
                    description: The number of keys that were loaded.
                    format: int64
                    type: integer
                  pointInTime:
                    description: >-
                      The time up to which a journal was replayed after that backup. The field is
                      absent if there was none.
                    nullable: true
                    type: string
                  readiness:
                    description: >-
                      The writes that would fail on a cluster, as an import has seen them while it
                      followed its source.
                    nullable: true
                    properties:
                      crossSlotCommands:
                        description: The number of commands with keys in different slots.
                        format: int64
                        type: integer
                      crossSlotTransactions:
                        description: The number of transactions and scripts that wrote to different slots.
                        format: int64
                        type: integer
                      examples:
                        description: >-
                          The first example of each kind, at most 10. They have the names of commands and
                          keys, but no values.
                        items:
                          type: string
                        type: array
                        x-kubernetes-list-type: atomic
                      unsupportedCommands:
                        description: The number of commands that Valkey lacks, or that have an option that it lacks.
                        format: int64
                        type: integer
                    required:
                    - crossSlotCommands
                    - crossSlotTransactions
                    - unsupportedCommands
                    type: object
                  source:
                    description: >-
                      The name of the backup, the RDB files, or the address of the server. The field
                      is absent if nothing was loaded to the end.
                    type: string
                  stopped:
                    description: True if `spec.restore` was removed before the cluster was loaded.
                    type: boolean
                  warning:
                    description: >-
                      Why the shards may have fewer or older keys than you expect. The field is
                      absent otherwise.
                    nullable: true
                    type: string
                required:
                - finishedAt
                - keys
                type: object
              lastVerification:
                description: >-
                  The result of the last verification that the annotation
                  `valkey.io/verify-backup` has requested. The field is absent if there was none.
                nullable: true
                properties:
                  backup:
                    description: The name of the backup.
                    type: string
                  message:
                    description: The result as a sentence.
                    type: string
                  request:
                    description: The value of the annotation.
                    type: string
                  result:
                    description: "`Intact`, `Damaged`, or `Failed` if the backup could not be checked."
                    enum:
                    - Intact
                    - Damaged
                    - Failed
                    type: string
                  run:
                    description: How its Pod has ended. A verification is not repeated.
                    properties:
                      endedAt:
                        description: The time at which the operator has seen its end.
                        format: date-time
                        type: string
                      failures:
                        description: >-
                          The number of runs that have failed in a row. The next one starts 10 s after
                          the first failure, and then after twice the time, up to 10 min. A changed spec is
                          tried at once.
                        format: int64
                        type: integer
                      generation:
                        description: The generation of the spec that it was started for.
                        format: int64
                        type: integer
                      podUid:
                        description: The UID of its Pod. The field is absent if the Pod could not be created.
                        type: string
                    required:
                    - endedAt
                    - failures
                    - generation
                    type: object
                required:
                - backup
                - message
                - request
                - result
                - run
                type: object
              message:
                description: What the reason means for this cluster, and what to do, if anything.
                type: string
              observedGeneration:
                description: >-
                  The generation of the spec that this status describes. It is -1 until the
                  operator has seen the cluster.
                format: int64
                nullable: true
                type: integer
              operation:
                description: The change that is under way. The field is absent if there is none.
                nullable: true
                properties:
                  bytes:
                    description: >-
                      The amount of data in the slots that move, estimated from the average size of a
                      slot in each shard. The field is present only while slots move.
                    nullable: true
                    properties:
                      done:
                        description: The bytes that have moved so far.
                        format: int64
                        type: integer
                      perSecond:
                        description: The bytes moved per second, on average since the stage began.
                        format: int64
                        type: integer
                      total:
                        description: The bytes to move in total.
                        format: int64
                        type: integer
                    required:
                    - done
                    - perSecond
                    - total
                    type: object
                  done:
                    description: >-
                      The units that are complete in this stage. The number decreases only when a
                      backup or restore begins again.
                    format: int64
                    type: integer
                  kind:
                    description: |-
                      The kind of change.
                      
                      `Forming` turns new Pods into a serving cluster. `ScalingOut` adds shards or replicas, and `ScalingIn` removes them. `Upgrading` replaces Pods for a new image or new settings. `Evacuating` moves members away from a worker, and `Repairing` replaces lost members. `Rebalancing` spreads slots, load or primaries evenly. `Purging` deletes all keys, as `spec.purgeKeysOnRebalance` requests.
                      
                      `RotatingCertificates` loads new certificates on the nodes. `SwitchingTls` switches from plain text to TLS or back, and `SwitchingEndpoints` between addresses, host names and outside names.
                      
                      `Restoring` loads a backup or imports a server. `BackingUp` is shown while a backup or its verification is all that happens, and the cluster stays Ready during it.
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
                    - Restoring
                    - BackingUp
                    type: string
                  progress:
                    description: >-
                      The stage and its counter as text, such as `MovingSlots 2048/4096, 384/768 MiB,
                      96 MiB/s`.
                    type: string
                  since:
                    description: The time at which the change began.
                    format: date-time
                    nullable: true
                    type: string
                  stage:
                    description: |-
                      The current stage of the change.
                      
                      Members arrive in three stages: Pods are created and started (`AddingPods`), their nodes join the cluster (`JoiningNodes`), and replicas copy their primaries (`Syncing`). They leave in two: a replica takes over from a primary (`HandingOver`), and members are removed (`RemovingPods`).
                      
                      Slots get an owner in `AssigningSlots`, and migrate between shards in `MovingSlots`. In `DroppingKeys`, all keys are deleted. In `Agreeing`, the nodes converge to the same view of the cluster. In `Electing`, a shard has no primary and elects one.
                      
                      The nodes load certificates in `LoadingCertificates`, change between plain text and TLS in `SwitchingTls`, and change between addresses and host names in `SwitchingEndpoints`. The stage is `Paused` while the cluster is paused.
                      
                      A backup or restore is `Preparing` until its Pod has connected. A whole backup is read once to check it in `Verifying`. Keys are read or loaded in `Copying`, the segments of a journal are applied in `Replaying`, and an import applies later writes in `Following`.
                    type: string
                  stageSince:
                    description: The time at which this stage began.
                    format: date-time
                    nullable: true
                    type: string
                  total:
                    description: The units of this stage in total.
                    format: int64
                    type: integer
                  unit:
                    description: What `done` and `total` count, such as `pods`, `shards` or `slots`.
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
                description: >-
                  The number of shards that have a serving primary and every wanted replica in
                  sync.
                format: int32
                type: integer
              reason:
                description: |-
                  The reason for the state, as one CamelCase word. It is the reason of the condition `Degraded` if there is one, else that of `Ready`, else that of `Progressing`. While the cluster is paused, it is `Paused`.
                  
                  A cluster can be Ready and still show a mistake here that harms no client, such as `SettingRefused`.
                type: string
              refused:
                description: >-
                  The steps that are necessary, but that the operator does not take now. The list
                  has at most eight entries, and those that need your action come first. Their
                  reasons are those of the condition `Degraded`, or delays such as `DisruptionBudget`.
                items:
                  description: Step that is not done yet, and why. The texts stay the same while the facts do.
                  properties:
                    message:
                      description: What the operator waits for, or what would make the step possible.
                      type: string
                    reason:
                      description: The reason, as one CamelCase word.
                      type: string
                    shard:
                      description: |-
                        The index of the shard concerned. The field is absent if the entry is not about a single
                        shard.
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
                description: The number of Pods of the cluster, primaries included.
                format: int32
                type: integer
              restore:
                description: >-
                  The shards that are closed to users until their data is loaded. The field is
                  absent while all are open.
                nullable: true
                properties:
                  import:
                    description: >-
                      The state of an import that follows its source. The field is absent for any
                      other load.
                    nullable: true
                    properties:
                      cutOverRefused:
                        description: >-
                          Why the cut-over does not happen although `spec.restore.server.follow` is
                          false. The import keeps following, and cuts over once the checks pass.
                        nullable: true
                        type: string
                      lastRestart:
                        description: >-
                          Why the present Pod last had to copy the source again. The field is absent if
                          it never had to.
                        nullable: true
                        type: string
                      readiness:
                        description: >-
                          The writes at the source that would fail on a cluster, since the import began
                          to follow.
                        properties:
                          crossSlotCommands:
                            description: The number of commands with keys in different slots.
                            format: int64
                            type: integer
                          crossSlotTransactions:
                            description: The number of transactions and scripts that wrote to different slots.
                            format: int64
                            type: integer
                          examples:
                            description: >-
                              The first example of each kind, at most 10. They have the names of commands and
                              keys, but no values.
                            items:
                              type: string
                            type: array
                            x-kubernetes-list-type: atomic
                          unsupportedCommands:
                            description: The number of commands that Valkey lacks, or that have an option that it lacks.
                            format: int64
                            type: integer
                        required:
                        - crossSlotCommands
                        - crossSlotTransactions
                        - unsupportedCommands
                        type: object
                      sourceProblem:
                        description: "Why the import may lack the newest data: the source does not reply, has become a replica, or has lost a replica. The field is absent if there is no such problem."
                        nullable: true
                        type: string
                      sourceReplicas:
                        additionalProperties:
                          description: The number.
                          format: int32
                          type: integer
                        description: >-
                          The highest number of replicas that a standalone source has had, by its
                          address. The cut-over is refused while it has fewer.
                        type: object
                    required:
                    - readiness
                    type: object
                  lagBytes:
                    description: >-
                      The bytes of writes to the imported server that are not applied yet. The field
                      is present only while an import follows and its source replies.
                    format: int64
                    nullable: true
                    type: integer
                  lastError:
                    description: Why the last run has failed. The field is absent if it has not.
                    nullable: true
                    type: string
                  lastRun:
                    description: How the last run has ended. The field is absent during the first one.
                    nullable: true
                    properties:
                      endedAt:
                        description: The time at which the operator has seen its end.
                        format: date-time
                        type: string
                      failures:
                        description: >-
                          The number of runs that have failed in a row. The next one starts 10 s after
                          the first failure, and then after twice the time, up to 10 min. A changed spec is
                          tried at once.
                        format: int64
                        type: integer
                      generation:
                        description: The generation of the spec that it was started for.
                        format: int64
                        type: integer
                      podUid:
                        description: The UID of its Pod. The field is absent if the Pod could not be created.
                        type: string
                    required:
                    - endedAt
                    - failures
                    - generation
                    type: object
                  layout:
                    description: >-
                      The slot layout that was chosen from the sizes of the data. The shards are
                      loaded after their slots have moved. The field is absent if they keep the slots that
                      they have.
                    items:
                      description: Slots that a closed shard is to have.
                      properties:
                        shard:
                          description: The index of the shard.
                          format: int32
                          type: integer
                        slots:
                          description: Its slots, such as `0-5460 6000`.
                          type: string
                      required:
                      - shard
                      - slots
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  progress:
                    description: >-
                      How far the Pod is, such as `Copying 12000/50000 keys`. The field is absent
                      while none runs.
                    nullable: true
                    type: string
                  reason:
                    description: >-
                      Why the shards are closed. `Create` is a new cluster with `spec.restore`, and
                      `ShardLost` a refill after the loss of all copies.
                    enum:
                    - Create
                    - ShardLost
                    type: string
                  shards:
                    description: The indexes of the closed shards.
                    items:
                      format: int32
                      type: integer
                    type: array
                    x-kubernetes-list-type: atomic
                  since:
                    description: The time at which the first of them was closed.
                    format: date-time
                    type: string
                required:
                - reason
                - shards
                - since
                type: object
              selector:
                description: >-
                  The label selector of the Pods that run a primary. It matches one Pod for each
                  shard, as autoscalers need it.
                nullable: true
                type: string
              shape:
                description: >-
                  The number of shards and the revision of the Pods for which the data is
                  distributed, such as `3/0f3a5b7c9d1e`. The operator updates it when a change of the spec
                  is complete. With `spec.purgeKeysOnRebalance`, it does so as soon as the keys
                  are deleted, so that one change deletes them only once.
                nullable: true
                type: string
              shards:
                default: 0
                description: The number of shards that own slots.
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
                description: >-
                  The shards, each with its slots and with the Pods and workers that serve them.
                  The workers are left out if their names add up to more than 384 KiB, which takes
                  over 1,500 Pods.
                items:
                  description: Current state of one shard.
                  properties:
                    primary:
                      description: The member that serves the slots. The field is absent if there is none.
                      nullable: true
                      properties:
                        pod:
                          description: The name of the Pod.
                          type: string
                        worker:
                          description: The worker (Kubernetes node) on which the Pod runs.
                          type: string
                      required:
                      - pod
                      type: object
                    replicas:
                      description: The replicas of the primary.
                      items:
                        description: Pod of a replica, its worker, and whether it could take over.
                        properties:
                          inSync:
                            description: Whether the replica has the data of the primary and follows it.
                            type: boolean
                          pod:
                            description: The name of the Pod.
                            type: string
                          worker:
                            description: The worker (Kubernetes node) on which the Pod runs.
                            type: string
                        required:
                        - inSync
                        - pod
                        type: object
                      type: array
                      x-kubernetes-list-type: atomic
                    shard:
                      description: >-
                        The index of the shard, from 0. Its Pods have it in the label
                        `valkey.io/shard-index`.
                      format: int32
                      type: integer
                    slots:
                      description: |-
                        The hash slots of the shard, as ranges that include both ends, such as `0-5460` or
                        `0-100 200`. The field is absent if the shard has none.
                      type: string
                  required:
                  - shard
                  type: object
                type: array
                x-kubernetes-list-type: atomic
              waiting:
                description: >-
                  What the operator waits for before it continues. The list has at most eight
                  entries, and the next one comes first. Their reasons are the stages of
                  `status.operation.stage`.
                items:
                  description: Step that is not done yet, and why. The texts stay the same while the facts do.
                  properties:
                    message:
                      description: What the operator waits for, or what would make the step possible.
                      type: string
                    reason:
                      description: The reason, as one CamelCase word.
                      type: string
                    shard:
                      description: |-
                        The index of the shard concerned. The field is absent if the entry is not about a single
                        shard.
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
        - fieldPath: .spec.image
          message: >-
            image must be one image reference without spaces and without https://, with its
            repository in lower case, such as docker.io/valkey/valkey:9.1
          rule: "!has(self.spec) || !has(self.spec.image) || has(self.status) || (!self.spec.image.matches('\\\\s|://|[:/@]$|/[^:@]*[A-Z]'))"
        - fieldPath: .spec.image
          message: >-
            image must be one image reference without spaces and without https://, with its
            repository in lower case, such as docker.io/valkey/valkey:9.1
          rule: "!has(self.spec) || !has(self.spec.image) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.image)) && self.spec.image == oldSelf.spec.image) || (!self.spec.image.matches('\\\\s|://|[:/@]$|/[^:@]*[A-Z]'))"
        - fieldPath: .spec.exporter.image
          message: >-
            image must be one image reference without spaces and without https://, with its
            repository in lower case, such as docker.io/valkey/valkey:9.1
          rule: "!has(self.spec) || !has(self.spec.exporter) || !has(self.spec.exporter.image) || has(self.status) || (!self.spec.exporter.image.matches('\\\\s|://|[:/@]$|/[^:@]*[A-Z]'))"
        - fieldPath: .spec.exporter.image
          message: >-
            image must be one image reference without spaces and without https://, with its
            repository in lower case, such as docker.io/valkey/valkey:9.1
          rule: "!has(self.spec) || !has(self.spec.exporter) || !has(self.spec.exporter.image) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.exporter) || !has(oldSelf.spec.exporter.image)) && self.spec.exporter.image == oldSelf.spec.exporter.image) || (!self.spec.exporter.image.matches('\\\\s|://|[:/@]$|/[^:@]*[A-Z]'))"
        - fieldPath: .spec.networking.clusterDomain
          message: >-
            networking.clusterDomain is the DNS domain of the Kubernetes cluster, in lower
            case and without a dot at its end; leave it out for cluster.local
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.clusterDomain) || has(self.status) || (self.spec.networking.clusterDomain.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$') && !self.spec.networking.clusterDomain.matches('(^|[.])[0-9]+$'))"
        - fieldPath: .spec.networking.clusterDomain
          message: >-
            networking.clusterDomain is the DNS domain of the Kubernetes cluster, in lower
            case and without a dot at its end; leave it out for cluster.local
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.clusterDomain) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.networking) || !has(oldSelf.spec.networking.clusterDomain)) && self.spec.networking.clusterDomain == oldSelf.spec.networking.clusterDomain) || (self.spec.networking.clusterDomain.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$') && !self.spec.networking.clusterDomain.matches('(^|[.])[0-9]+$'))"
        - fieldPath: .spec.resources
          message: "resources: requests.cpu must not be above limits.cpu; lower the request or raise the limit"
          rule: "!has(self.spec) || !has(self.spec.resources) || has(self.status) || ((!(has(self.spec.resources.requests) && 'cpu' in self.spec.resources.requests && (type(self.spec.resources.requests['cpu']) == int || isQuantity(self.spec.resources.requests['cpu'])) && has(self.spec.resources.limits) && 'cpu' in self.spec.resources.limits && (type(self.spec.resources.limits['cpu']) == int || isQuantity(self.spec.resources.limits['cpu']))) || quantity(string(self.spec.resources.requests['cpu'])).compareTo(quantity(string(self.spec.resources.limits['cpu']))) <= 0))"
        - fieldPath: .spec.resources
          message: "resources: requests.cpu must not be above limits.cpu; lower the request or raise the limit"
          rule: "!has(self.spec) || !has(self.spec.resources) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.resources)) && self.spec.resources == oldSelf.spec.resources) || ((!(has(self.spec.resources.requests) && 'cpu' in self.spec.resources.requests && (type(self.spec.resources.requests['cpu']) == int || isQuantity(self.spec.resources.requests['cpu'])) && has(self.spec.resources.limits) && 'cpu' in self.spec.resources.limits && (type(self.spec.resources.limits['cpu']) == int || isQuantity(self.spec.resources.limits['cpu']))) || quantity(string(self.spec.resources.requests['cpu'])).compareTo(quantity(string(self.spec.resources.limits['cpu']))) <= 0))"
        - fieldPath: .spec.exporter.resources
          message: "exporter.resources: limits.memory needs the suffix Mi or Gi, not m, and a request must not be above its limit"
          rule: "!has(self.spec) || !has(self.spec.exporter) || !has(self.spec.exporter.resources) || has(self.status) || ((!(has(self.spec.exporter.resources.limits) && 'memory' in self.spec.exporter.resources.limits && (type(self.spec.exporter.resources.limits['memory']) == int || isQuantity(self.spec.exporter.resources.limits['memory']))) || quantity(string(self.spec.exporter.resources.limits['memory'])).compareTo(quantity('1Mi')) >= 0) && (!(has(self.spec.exporter.resources.requests) && 'memory' in self.spec.exporter.resources.requests && (type(self.spec.exporter.resources.requests['memory']) == int || isQuantity(self.spec.exporter.resources.requests['memory'])) && has(self.spec.exporter.resources.limits) && 'memory' in self.spec.exporter.resources.limits && (type(self.spec.exporter.resources.limits['memory']) == int || isQuantity(self.spec.exporter.resources.limits['memory']))) || quantity(string(self.spec.exporter.resources.requests['memory'])).compareTo(quantity(string(self.spec.exporter.resources.limits['memory']))) <= 0) && (!(has(self.spec.exporter.resources.requests) && 'cpu' in self.spec.exporter.resources.requests && (type(self.spec.exporter.resources.requests['cpu']) == int || isQuantity(self.spec.exporter.resources.requests['cpu'])) && has(self.spec.exporter.resources.limits) && 'cpu' in self.spec.exporter.resources.limits && (type(self.spec.exporter.resources.limits['cpu']) == int || isQuantity(self.spec.exporter.resources.limits['cpu']))) || quantity(string(self.spec.exporter.resources.requests['cpu'])).compareTo(quantity(string(self.spec.exporter.resources.limits['cpu']))) <= 0))"
        - fieldPath: .spec.exporter.resources
          message: "exporter.resources: limits.memory needs the suffix Mi or Gi, not m, and a request must not be above its limit"
          rule: "!has(self.spec) || !has(self.spec.exporter) || !has(self.spec.exporter.resources) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.exporter) || !has(oldSelf.spec.exporter.resources)) && self.spec.exporter.resources == oldSelf.spec.exporter.resources) || ((!(has(self.spec.exporter.resources.limits) && 'memory' in self.spec.exporter.resources.limits && (type(self.spec.exporter.resources.limits['memory']) == int || isQuantity(self.spec.exporter.resources.limits['memory']))) || quantity(string(self.spec.exporter.resources.limits['memory'])).compareTo(quantity('1Mi')) >= 0) && (!(has(self.spec.exporter.resources.requests) && 'memory' in self.spec.exporter.resources.requests && (type(self.spec.exporter.resources.requests['memory']) == int || isQuantity(self.spec.exporter.resources.requests['memory'])) && has(self.spec.exporter.resources.limits) && 'memory' in self.spec.exporter.resources.limits && (type(self.spec.exporter.resources.limits['memory']) == int || isQuantity(self.spec.exporter.resources.limits['memory']))) || quantity(string(self.spec.exporter.resources.requests['memory'])).compareTo(quantity(string(self.spec.exporter.resources.limits['memory']))) <= 0) && (!(has(self.spec.exporter.resources.requests) && 'cpu' in self.spec.exporter.resources.requests && (type(self.spec.exporter.resources.requests['cpu']) == int || isQuantity(self.spec.exporter.resources.requests['cpu'])) && has(self.spec.exporter.resources.limits) && 'cpu' in self.spec.exporter.resources.limits && (type(self.spec.exporter.resources.limits['cpu']) == int || isQuantity(self.spec.exporter.resources.limits['cpu']))) || quantity(string(self.spec.exporter.resources.requests['cpu'])).compareTo(quantity(string(self.spec.exporter.resources.limits['cpu']))) <= 0))"
        - fieldPath: .spec.serviceAccountName
          message: >-
            serviceAccountName is the name of an object, with lower-case letters, digits,
            '-' and '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.serviceAccountName) || has(self.status) || (self.spec.serviceAccountName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.serviceAccountName
          message: >-
            serviceAccountName is the name of an object, with lower-case letters, digits,
            '-' and '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.serviceAccountName) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.serviceAccountName)) && self.spec.serviceAccountName == oldSelf.spec.serviceAccountName) || (self.spec.serviceAccountName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.scheduling.priorityClassName
          message: >-
            priorityClassName is the name of an object, with lower-case letters, digits,
            '-' and '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.scheduling) || !has(self.spec.scheduling.priorityClassName) || has(self.status) || (self.spec.scheduling.priorityClassName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.scheduling.priorityClassName
          message: >-
            priorityClassName is the name of an object, with lower-case letters, digits,
            '-' and '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.scheduling) || !has(self.spec.scheduling.priorityClassName) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.scheduling) || !has(oldSelf.spec.scheduling.priorityClassName)) && self.spec.scheduling.priorityClassName == oldSelf.spec.scheduling.priorityClassName) || (self.spec.scheduling.priorityClassName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.networking.tls.certificates.server.secretName
          message: >-
            secretName is the name of an object, with lower-case letters, digits, '-' and
            '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.tls) || !has(self.spec.networking.tls.certificates) || !has(self.spec.networking.tls.certificates.server) || !has(self.spec.networking.tls.certificates.server.secretName) || has(self.status) || (self.spec.networking.tls.certificates.server.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.networking.tls.certificates.server.secretName
          message: >-
            secretName is the name of an object, with lower-case letters, digits, '-' and
            '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.tls) || !has(self.spec.networking.tls.certificates) || !has(self.spec.networking.tls.certificates.server) || !has(self.spec.networking.tls.certificates.server.secretName) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.networking) || !has(oldSelf.spec.networking.tls) || !has(oldSelf.spec.networking.tls.certificates) || !has(oldSelf.spec.networking.tls.certificates.server) || !has(oldSelf.spec.networking.tls.certificates.server.secretName)) && self.spec.networking.tls.certificates.server.secretName == oldSelf.spec.networking.tls.certificates.server.secretName) || (self.spec.networking.tls.certificates.server.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.backup.serviceAccountName
          message: >-
            serviceAccountName is the name of an object, with lower-case letters, digits,
            '-' and '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.serviceAccountName) || has(self.status) || (self.spec.backup.serviceAccountName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.backup.serviceAccountName
          message: >-
            serviceAccountName is the name of an object, with lower-case letters, digits,
            '-' and '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.serviceAccountName) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.backup) || !has(oldSelf.spec.backup.serviceAccountName)) && self.spec.backup.serviceAccountName == oldSelf.spec.backup.serviceAccountName) || (self.spec.backup.serviceAccountName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.restore.serviceAccountName
          message: >-
            serviceAccountName is the name of an object, with lower-case letters, digits,
            '-' and '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.serviceAccountName) || has(self.status) || (self.spec.restore.serviceAccountName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.restore.serviceAccountName
          message: >-
            serviceAccountName is the name of an object, with lower-case letters, digits,
            '-' and '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.serviceAccountName) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.restore) || !has(oldSelf.spec.restore.serviceAccountName)) && self.spec.restore.serviceAccountName == oldSelf.spec.restore.serviceAccountName) || (self.spec.restore.serviceAccountName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.restore.server.secretName
          message: >-
            secretName is the name of an object, with lower-case letters, digits, '-' and
            '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.server) || !has(self.spec.restore.server.secretName) || has(self.status) || (self.spec.restore.server.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.restore.server.secretName
          message: >-
            secretName is the name of an object, with lower-case letters, digits, '-' and
            '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.server) || !has(self.spec.restore.server.secretName) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.restore) || !has(oldSelf.spec.restore.server) || !has(oldSelf.spec.restore.server.secretName)) && self.spec.restore.server.secretName == oldSelf.spec.restore.server.secretName) || (self.spec.restore.server.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.restore.server.tls.caSecretName
          message: >-
            caSecretName is the name of an object, with lower-case letters, digits, '-' and
            '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.server) || !has(self.spec.restore.server.tls) || !has(self.spec.restore.server.tls.caSecretName) || has(self.status) || (self.spec.restore.server.tls.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.restore.server.tls.caSecretName
          message: >-
            caSecretName is the name of an object, with lower-case letters, digits, '-' and
            '.'; write it without a namespace
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.server) || !has(self.spec.restore.server.tls) || !has(self.spec.restore.server.tls.caSecretName) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.restore) || !has(oldSelf.spec.restore.server) || !has(oldSelf.spec.restore.server.tls) || !has(oldSelf.spec.restore.server.tls.caSecretName)) && self.spec.restore.server.tls.caSecretName == oldSelf.spec.restore.server.tls.caSecretName) || (self.spec.restore.server.tls.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))"
        - fieldPath: .spec.imagePullSecrets
          message: "imagePullSecrets: name is the name of an object, with lower-case letters, digits, '-' and '.'; write it without a namespace"
          rule: "!has(self.spec) || !has(self.spec.imagePullSecrets) || has(self.status) || (self.spec.imagePullSecrets.all(i, (!has(i.name) || i.name.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))))"
        - fieldPath: .spec.imagePullSecrets
          message: "imagePullSecrets: name is the name of an object, with lower-case letters, digits, '-' and '.'; write it without a namespace"
          rule: "!has(self.spec) || !has(self.spec.imagePullSecrets) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.imagePullSecrets)) && self.spec.imagePullSecrets == oldSelf.spec.imagePullSecrets) || (self.spec.imagePullSecrets.all(i, (!has(i.name) || i.name.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))))"
        - fieldPath: .spec.users
          message: "users: passwordSecret.name is the name of an object, with lower-case letters, digits, '-' and '.'; write it without a namespace"
          rule: "!has(self.spec) || !has(self.spec.users) || has(self.status) || (self.spec.users.all(i, (!has(i.passwordSecret) || !has(i.passwordSecret.name) || i.passwordSecret.name.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))))"
        - fieldPath: .spec.users
          message: "users: passwordSecret.name is the name of an object, with lower-case letters, digits, '-' and '.'; write it without a namespace"
          rule: "!has(self.spec) || !has(self.spec.users) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.users)) && self.spec.users == oldSelf.spec.users) || (self.spec.users.all(i, (!has(i.passwordSecret) || !has(i.passwordSecret.name) || i.passwordSecret.name.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))))"
        - fieldPath: .spec.acl.users
          message: "acl.users: password.secret.name is the name of an object, with lower-case letters, digits, '-' and '.'; write it without a namespace"
          rule: "!has(self.spec) || !has(self.spec.acl) || !has(self.spec.acl.users) || has(self.status) || (self.spec.acl.users.all(i, (!has(i.password) || !has(i.password.secret) || !has(i.password.secret.name) || i.password.secret.name.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))))"
        - fieldPath: .spec.acl.users
          message: "acl.users: password.secret.name is the name of an object, with lower-case letters, digits, '-' and '.'; write it without a namespace"
          rule: "!has(self.spec) || !has(self.spec.acl) || !has(self.spec.acl.users) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.acl) || !has(oldSelf.spec.acl.users)) && self.spec.acl.users == oldSelf.spec.acl.users) || (self.spec.acl.users.all(i, (!has(i.password) || !has(i.password.secret) || !has(i.password.secret.name) || i.password.secret.name.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$'))))"
        - fieldPath: .spec.scheduling.nodeSelector
          message: >-
            keys of labels and annotations are letters, digits, '-', '_' and '.', at most
            63, after a prefix such as example.com/ if you like
          rule: "!has(self.spec) || !has(self.spec.scheduling) || !has(self.spec.scheduling.nodeSelector) || has(self.status) || (self.spec.scheduling.nodeSelector.all(k, k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))"
        - fieldPath: .spec.scheduling.nodeSelector
          message: >-
            keys of labels and annotations are letters, digits, '-', '_' and '.', at most
            63, after a prefix such as example.com/ if you like
          rule: "!has(self.spec) || !has(self.spec.scheduling) || !has(self.spec.scheduling.nodeSelector) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.scheduling) || !has(oldSelf.spec.scheduling.nodeSelector)) && self.spec.scheduling.nodeSelector == oldSelf.spec.scheduling.nodeSelector) || (self.spec.scheduling.nodeSelector.all(k, k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))"
        - fieldPath: .spec.networking.external.serviceAnnotations
          message: >-
            keys of labels and annotations are letters, digits, '-', '_' and '.', at most
            63, after a prefix such as example.com/ if you like
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.external) || !has(self.spec.networking.external.serviceAnnotations) || has(self.status) || (self.spec.networking.external.serviceAnnotations.all(k, k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))"
        - fieldPath: .spec.networking.external.serviceAnnotations
          message: >-
            keys of labels and annotations are letters, digits, '-', '_' and '.', at most
            63, after a prefix such as example.com/ if you like
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.external) || !has(self.spec.networking.external.serviceAnnotations) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.networking) || !has(oldSelf.spec.networking.external) || !has(oldSelf.spec.networking.external.serviceAnnotations)) && self.spec.networking.external.serviceAnnotations == oldSelf.spec.networking.external.serviceAnnotations) || (self.spec.networking.external.serviceAnnotations.all(k, k.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$')))"
        - fieldPath: .spec.networking.external.loadBalancerSourceRanges
          message: >-
            networking.external.loadBalancerSourceRanges are networks such as 192.0.2.0/24,
            with a prefix length up to 32, or up to 128 for IPv6
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.external) || !has(self.spec.networking.external.loadBalancerSourceRanges) || has(self.status) || (self.spec.networking.external.loadBalancerSourceRanges.all(r, r.matches('^(((25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])/(3[0-2]|[12]?[0-9])|[0-9a-fA-F]{0,4}(:[0-9a-fA-F.]*){2,8}/(12[0-8]|1[01][0-9]|[0-9]?[0-9]))$')))"
        - fieldPath: .spec.networking.external.loadBalancerSourceRanges
          message: >-
            networking.external.loadBalancerSourceRanges are networks such as 192.0.2.0/24,
            with a prefix length up to 32, or up to 128 for IPv6
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.external) || !has(self.spec.networking.external.loadBalancerSourceRanges) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.networking) || !has(oldSelf.spec.networking.external) || !has(oldSelf.spec.networking.external.loadBalancerSourceRanges)) && self.spec.networking.external.loadBalancerSourceRanges == oldSelf.spec.networking.external.loadBalancerSourceRanges) || (self.spec.networking.external.loadBalancerSourceRanges.all(r, r.matches('^(((25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])/(3[0-2]|[12]?[0-9])|[0-9a-fA-F]{0,4}(:[0-9a-fA-F.]*){2,8}/(12[0-8]|1[01][0-9]|[0-9]?[0-9]))$')))"
        - fieldPath: .spec.networking.allowedClients
          message: "networking.allowedClients: the cidr of an ipBlock is a network such as 192.0.2.0/24, with a prefix length up to 32, or up to 128 for IPv6"
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.allowedClients) || has(self.status) || (self.spec.networking.allowedClients.all(p, !has(p.ipBlock) || (has(p.ipBlock.cidr) && p.ipBlock.cidr.matches('^(((25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])/(3[0-2]|[12]?[0-9])|[0-9a-fA-F]{0,4}(:[0-9a-fA-F.]*){2,8}/(12[0-8]|1[01][0-9]|[0-9]?[0-9]))$'))))"
        - fieldPath: .spec.networking.allowedClients
          message: "networking.allowedClients: the cidr of an ipBlock is a network such as 192.0.2.0/24, with a prefix length up to 32, or up to 128 for IPv6"
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.allowedClients) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.networking) || !has(oldSelf.spec.networking.allowedClients)) && self.spec.networking.allowedClients == oldSelf.spec.networking.allowedClients) || (self.spec.networking.allowedClients.all(p, !has(p.ipBlock) || (has(p.ipBlock.cidr) && p.ipBlock.cidr.matches('^(((25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])/(3[0-2]|[12]?[0-9])|[0-9a-fA-F]{0,4}(:[0-9a-fA-F.]*){2,8}/(12[0-8]|1[01][0-9]|[0-9]?[0-9]))$'))))"
        - fieldPath: .spec.networking.egress
          message: "networking.egress: the cidr of an ipBlock is a network such as 192.0.2.0/24, with a prefix length up to 32, or up to 128 for IPv6"
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.egress) || has(self.status) || ((!has(self.spec.networking.egress.members) || self.spec.networking.egress.members.all(r, r.to.all(p, !has(p.ipBlock) || (has(p.ipBlock.cidr) && p.ipBlock.cidr.matches('^(((25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])/(3[0-2]|[12]?[0-9])|[0-9a-fA-F]{0,4}(:[0-9a-fA-F.]*){2,8}/(12[0-8]|1[01][0-9]|[0-9]?[0-9]))$'))))) && (!has(self.spec.networking.egress.transfers) || self.spec.networking.egress.transfers.all(r, r.to.all(p, !has(p.ipBlock) || (has(p.ipBlock.cidr) && p.ipBlock.cidr.matches('^(((25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])/(3[0-2]|[12]?[0-9])|[0-9a-fA-F]{0,4}(:[0-9a-fA-F.]*){2,8}/(12[0-8]|1[01][0-9]|[0-9]?[0-9]))$'))))))"
        - fieldPath: .spec.networking.egress
          message: "networking.egress: the cidr of an ipBlock is a network such as 192.0.2.0/24, with a prefix length up to 32, or up to 128 for IPv6"
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.egress) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.networking) || !has(oldSelf.spec.networking.egress)) && self.spec.networking.egress == oldSelf.spec.networking.egress) || ((!has(self.spec.networking.egress.members) || self.spec.networking.egress.members.all(r, r.to.all(p, !has(p.ipBlock) || (has(p.ipBlock.cidr) && p.ipBlock.cidr.matches('^(((25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])/(3[0-2]|[12]?[0-9])|[0-9a-fA-F]{0,4}(:[0-9a-fA-F.]*){2,8}/(12[0-8]|1[01][0-9]|[0-9]?[0-9]))$'))))) && (!has(self.spec.networking.egress.transfers) || self.spec.networking.egress.transfers.all(r, r.to.all(p, !has(p.ipBlock) || (has(p.ipBlock.cidr) && p.ipBlock.cidr.matches('^(((25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|[01]?[0-9]?[0-9])/(3[0-2]|[12]?[0-9])|[0-9a-fA-F]{0,4}(:[0-9a-fA-F.]*){2,8}/(12[0-8]|1[01][0-9]|[0-9]?[0-9]))$'))))))"
        - fieldPath: .spec.networking.egress
          message: "networking.egress: endPort is the last port of a range, and cannot be below port; exchange them"
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.egress) || has(self.status) || ((!has(self.spec.networking.egress.members) || self.spec.networking.egress.members.all(r, r.ports.all(p, !has(p.endPort) || p.endPort >= p.port))) && (!has(self.spec.networking.egress.transfers) || self.spec.networking.egress.transfers.all(r, r.ports.all(p, !has(p.endPort) || p.endPort >= p.port))))"
        - fieldPath: .spec.networking.egress
          message: "networking.egress: endPort is the last port of a range, and cannot be below port; exchange them"
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.egress) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.networking) || !has(oldSelf.spec.networking.egress)) && self.spec.networking.egress == oldSelf.spec.networking.egress) || ((!has(self.spec.networking.egress.members) || self.spec.networking.egress.members.all(r, r.ports.all(p, !has(p.endPort) || p.endPort >= p.port))) && (!has(self.spec.networking.egress.transfers) || self.spec.networking.egress.transfers.all(r, r.ports.all(p, !has(p.endPort) || p.endPort >= p.port))))"
        - fieldPath: .spec.backup.storage
          message: >-
            secretName, caSecretName and claimName are the name of an object in the
            namespace of the cluster, with lower-case letters, digits, '-' and '.'; write it without
            a namespace
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.storage) || has(self.status) || ((!has(self.spec.backup.storage.s3) || !has(self.spec.backup.storage.s3.secretName) || self.spec.backup.storage.s3.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.s3) || !has(self.spec.backup.storage.s3.caSecretName) || self.spec.backup.storage.s3.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.gcs) || !has(self.spec.backup.storage.gcs.secretName) || self.spec.backup.storage.gcs.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.gcs) || !has(self.spec.backup.storage.gcs.caSecretName) || self.spec.backup.storage.gcs.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.azure) || !has(self.spec.backup.storage.azure.secretName) || self.spec.backup.storage.azure.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.azure) || !has(self.spec.backup.storage.azure.caSecretName) || self.spec.backup.storage.azure.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.encryption) || !has(self.spec.backup.storage.encryption.secretName) || self.spec.backup.storage.encryption.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.proxy) || !has(self.spec.backup.storage.proxy.secretName) || self.spec.backup.storage.proxy.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.persistentVolumeClaim) || !has(self.spec.backup.storage.persistentVolumeClaim.claimName) || self.spec.backup.storage.persistentVolumeClaim.claimName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')))"
        - fieldPath: .spec.backup.storage
          message: >-
            secretName, caSecretName and claimName are the name of an object in the
            namespace of the cluster, with lower-case letters, digits, '-' and '.'; write it without
            a namespace
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.storage) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.backup) || !has(oldSelf.spec.backup.storage)) && self.spec.backup.storage == oldSelf.spec.backup.storage) || ((!has(self.spec.backup.storage.s3) || !has(self.spec.backup.storage.s3.secretName) || self.spec.backup.storage.s3.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.s3) || !has(self.spec.backup.storage.s3.caSecretName) || self.spec.backup.storage.s3.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.gcs) || !has(self.spec.backup.storage.gcs.secretName) || self.spec.backup.storage.gcs.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.gcs) || !has(self.spec.backup.storage.gcs.caSecretName) || self.spec.backup.storage.gcs.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.azure) || !has(self.spec.backup.storage.azure.secretName) || self.spec.backup.storage.azure.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.azure) || !has(self.spec.backup.storage.azure.caSecretName) || self.spec.backup.storage.azure.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.encryption) || !has(self.spec.backup.storage.encryption.secretName) || self.spec.backup.storage.encryption.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.proxy) || !has(self.spec.backup.storage.proxy.secretName) || self.spec.backup.storage.proxy.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.backup.storage.persistentVolumeClaim) || !has(self.spec.backup.storage.persistentVolumeClaim.claimName) || self.spec.backup.storage.persistentVolumeClaim.claimName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')))"
        - fieldPath: .spec.backup.storage
          message: >-
            the endpoint of a storage is a URL without a login, with a port up to 65535,
            such as https://s3.example; put the access key into a Secret
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.storage) || has(self.status) || ((!has(self.spec.backup.storage.s3) || !has(self.spec.backup.storage.s3.endpoint) || self.spec.backup.storage.s3.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')) && (!has(self.spec.backup.storage.gcs) || !has(self.spec.backup.storage.gcs.endpoint) || self.spec.backup.storage.gcs.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')) && (!has(self.spec.backup.storage.azure) || !has(self.spec.backup.storage.azure.endpoint) || self.spec.backup.storage.azure.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')))"
        - fieldPath: .spec.backup.storage
          message: >-
            the endpoint of a storage is a URL without a login, with a port up to 65535,
            such as https://s3.example; put the access key into a Secret
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.storage) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.backup) || !has(oldSelf.spec.backup.storage)) && self.spec.backup.storage == oldSelf.spec.backup.storage) || ((!has(self.spec.backup.storage.s3) || !has(self.spec.backup.storage.s3.endpoint) || self.spec.backup.storage.s3.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')) && (!has(self.spec.backup.storage.gcs) || !has(self.spec.backup.storage.gcs.endpoint) || self.spec.backup.storage.gcs.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')) && (!has(self.spec.backup.storage.azure) || !has(self.spec.backup.storage.azure.endpoint) || self.spec.backup.storage.azure.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')))"
        - fieldPath: .spec.backup.storage
          message: >-
            bucket is only the name of the bucket, such as backups, without s3:// or a
            slash; put a folder into storage.path
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.storage) || has(self.status) || ((!has(self.spec.backup.storage.s3) || !has(self.spec.backup.storage.s3.bucket) || self.spec.backup.storage.s3.bucket.matches('^([A-Za-z0-9][-A-Za-z0-9_.]*)?$')) && (!has(self.spec.backup.storage.gcs) || !has(self.spec.backup.storage.gcs.bucket) || self.spec.backup.storage.gcs.bucket.matches('^([A-Za-z0-9][-A-Za-z0-9_.]*)?$')))"
        - fieldPath: .spec.backup.storage
          message: >-
            bucket is only the name of the bucket, such as backups, without s3:// or a
            slash; put a folder into storage.path
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.storage) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.backup) || !has(oldSelf.spec.backup.storage)) && self.spec.backup.storage == oldSelf.spec.backup.storage) || ((!has(self.spec.backup.storage.s3) || !has(self.spec.backup.storage.s3.bucket) || self.spec.backup.storage.s3.bucket.matches('^([A-Za-z0-9][-A-Za-z0-9_.]*)?$')) && (!has(self.spec.backup.storage.gcs) || !has(self.spec.backup.storage.gcs.bucket) || self.spec.backup.storage.gcs.bucket.matches('^([A-Za-z0-9][-A-Za-z0-9_.]*)?$')))"
        - fieldPath: .spec.backup.storage
          message: >-
            storage.s3.region is a name with letters, digits and '-', such as eu-central-1;
            put a host name into endpoint
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.storage) || has(self.status) || ((!has(self.spec.backup.storage.s3) || !has(self.spec.backup.storage.s3.region) || self.spec.backup.storage.s3.region.matches('^([A-Za-z0-9][-A-Za-z0-9_]*)?$')))"
        - fieldPath: .spec.backup.storage
          message: >-
            storage.s3.region is a name with letters, digits and '-', such as eu-central-1;
            put a host name into endpoint
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.storage) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.backup) || !has(oldSelf.spec.backup.storage)) && self.spec.backup.storage == oldSelf.spec.backup.storage) || ((!has(self.spec.backup.storage.s3) || !has(self.spec.backup.storage.s3.region) || self.spec.backup.storage.s3.region.matches('^([A-Za-z0-9][-A-Za-z0-9_]*)?$')))"
        - fieldPath: .spec.restore.backup.storage
          message: >-
            secretName, caSecretName and claimName are the name of an object in the
            namespace of the cluster, with lower-case letters, digits, '-' and '.'; write it without
            a namespace
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.backup) || !has(self.spec.restore.backup.storage) || has(self.status) || ((!has(self.spec.restore.backup.storage.s3) || !has(self.spec.restore.backup.storage.s3.secretName) || self.spec.restore.backup.storage.s3.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.s3) || !has(self.spec.restore.backup.storage.s3.caSecretName) || self.spec.restore.backup.storage.s3.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.gcs) || !has(self.spec.restore.backup.storage.gcs.secretName) || self.spec.restore.backup.storage.gcs.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.gcs) || !has(self.spec.restore.backup.storage.gcs.caSecretName) || self.spec.restore.backup.storage.gcs.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.azure) || !has(self.spec.restore.backup.storage.azure.secretName) || self.spec.restore.backup.storage.azure.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.azure) || !has(self.spec.restore.backup.storage.azure.caSecretName) || self.spec.restore.backup.storage.azure.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.encryption) || !has(self.spec.restore.backup.storage.encryption.secretName) || self.spec.restore.backup.storage.encryption.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.proxy) || !has(self.spec.restore.backup.storage.proxy.secretName) || self.spec.restore.backup.storage.proxy.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.persistentVolumeClaim) || !has(self.spec.restore.backup.storage.persistentVolumeClaim.claimName) || self.spec.restore.backup.storage.persistentVolumeClaim.claimName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')))"
        - fieldPath: .spec.restore.backup.storage
          message: >-
            secretName, caSecretName and claimName are the name of an object in the
            namespace of the cluster, with lower-case letters, digits, '-' and '.'; write it without
            a namespace
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.backup) || !has(self.spec.restore.backup.storage) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.restore) || !has(oldSelf.spec.restore.backup) || !has(oldSelf.spec.restore.backup.storage)) && self.spec.restore.backup.storage == oldSelf.spec.restore.backup.storage) || ((!has(self.spec.restore.backup.storage.s3) || !has(self.spec.restore.backup.storage.s3.secretName) || self.spec.restore.backup.storage.s3.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.s3) || !has(self.spec.restore.backup.storage.s3.caSecretName) || self.spec.restore.backup.storage.s3.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.gcs) || !has(self.spec.restore.backup.storage.gcs.secretName) || self.spec.restore.backup.storage.gcs.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.gcs) || !has(self.spec.restore.backup.storage.gcs.caSecretName) || self.spec.restore.backup.storage.gcs.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.azure) || !has(self.spec.restore.backup.storage.azure.secretName) || self.spec.restore.backup.storage.azure.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.azure) || !has(self.spec.restore.backup.storage.azure.caSecretName) || self.spec.restore.backup.storage.azure.caSecretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.encryption) || !has(self.spec.restore.backup.storage.encryption.secretName) || self.spec.restore.backup.storage.encryption.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.proxy) || !has(self.spec.restore.backup.storage.proxy.secretName) || self.spec.restore.backup.storage.proxy.secretName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')) && (!has(self.spec.restore.backup.storage.persistentVolumeClaim) || !has(self.spec.restore.backup.storage.persistentVolumeClaim.claimName) || self.spec.restore.backup.storage.persistentVolumeClaim.claimName.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')))"
        - fieldPath: .spec.restore.backup.storage
          message: >-
            the endpoint of a storage is a URL without a login, with a port up to 65535,
            such as https://s3.example; put the access key into a Secret
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.backup) || !has(self.spec.restore.backup.storage) || has(self.status) || ((!has(self.spec.restore.backup.storage.s3) || !has(self.spec.restore.backup.storage.s3.endpoint) || self.spec.restore.backup.storage.s3.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')) && (!has(self.spec.restore.backup.storage.gcs) || !has(self.spec.restore.backup.storage.gcs.endpoint) || self.spec.restore.backup.storage.gcs.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')) && (!has(self.spec.restore.backup.storage.azure) || !has(self.spec.restore.backup.storage.azure.endpoint) || self.spec.restore.backup.storage.azure.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')))"
        - fieldPath: .spec.restore.backup.storage
          message: >-
            the endpoint of a storage is a URL without a login, with a port up to 65535,
            such as https://s3.example; put the access key into a Secret
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.backup) || !has(self.spec.restore.backup.storage) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.restore) || !has(oldSelf.spec.restore.backup) || !has(oldSelf.spec.restore.backup.storage)) && self.spec.restore.backup.storage == oldSelf.spec.restore.backup.storage) || ((!has(self.spec.restore.backup.storage.s3) || !has(self.spec.restore.backup.storage.s3.endpoint) || self.spec.restore.backup.storage.s3.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')) && (!has(self.spec.restore.backup.storage.gcs) || !has(self.spec.restore.backup.storage.gcs.endpoint) || self.spec.restore.backup.storage.gcs.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')) && (!has(self.spec.restore.backup.storage.azure) || !has(self.spec.restore.backup.storage.azure.endpoint) || self.spec.restore.backup.storage.azure.endpoint.matches('^(https?://([^@?#\\\\s/:,]+|[\\\\[][0-9A-Fa-f:.]+[\\\\]])(:0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5]))?(/[^@?#\\\\s]*)?)?$')))"
        - fieldPath: .spec.restore.backup.storage
          message: >-
            bucket is only the name of the bucket, such as backups, without s3:// or a
            slash; put a folder into storage.path
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.backup) || !has(self.spec.restore.backup.storage) || has(self.status) || ((!has(self.spec.restore.backup.storage.s3) || !has(self.spec.restore.backup.storage.s3.bucket) || self.spec.restore.backup.storage.s3.bucket.matches('^([A-Za-z0-9][-A-Za-z0-9_.]*)?$')) && (!has(self.spec.restore.backup.storage.gcs) || !has(self.spec.restore.backup.storage.gcs.bucket) || self.spec.restore.backup.storage.gcs.bucket.matches('^([A-Za-z0-9][-A-Za-z0-9_.]*)?$')))"
        - fieldPath: .spec.restore.backup.storage
          message: >-
            bucket is only the name of the bucket, such as backups, without s3:// or a
            slash; put a folder into storage.path
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.backup) || !has(self.spec.restore.backup.storage) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.restore) || !has(oldSelf.spec.restore.backup) || !has(oldSelf.spec.restore.backup.storage)) && self.spec.restore.backup.storage == oldSelf.spec.restore.backup.storage) || ((!has(self.spec.restore.backup.storage.s3) || !has(self.spec.restore.backup.storage.s3.bucket) || self.spec.restore.backup.storage.s3.bucket.matches('^([A-Za-z0-9][-A-Za-z0-9_.]*)?$')) && (!has(self.spec.restore.backup.storage.gcs) || !has(self.spec.restore.backup.storage.gcs.bucket) || self.spec.restore.backup.storage.gcs.bucket.matches('^([A-Za-z0-9][-A-Za-z0-9_.]*)?$')))"
        - fieldPath: .spec.restore.backup.storage
          message: >-
            storage.s3.region is a name with letters, digits and '-', such as eu-central-1;
            put a host name into endpoint
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.backup) || !has(self.spec.restore.backup.storage) || has(self.status) || ((!has(self.spec.restore.backup.storage.s3) || !has(self.spec.restore.backup.storage.s3.region) || self.spec.restore.backup.storage.s3.region.matches('^([A-Za-z0-9][-A-Za-z0-9_]*)?$')))"
        - fieldPath: .spec.restore.backup.storage
          message: >-
            storage.s3.region is a name with letters, digits and '-', such as eu-central-1;
            put a host name into endpoint
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.backup) || !has(self.spec.restore.backup.storage) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.restore) || !has(oldSelf.spec.restore.backup) || !has(oldSelf.spec.restore.backup.storage)) && self.spec.restore.backup.storage == oldSelf.spec.restore.backup.storage) || ((!has(self.spec.restore.backup.storage.s3) || !has(self.spec.restore.backup.storage.s3.region) || self.spec.restore.backup.storage.s3.region.matches('^([A-Za-z0-9][-A-Za-z0-9_]*)?$')))"
        - fieldPath: .spec.backup.resources
          message: "backup.resources: limits.memory must be at least 32Mi, or the Pod cannot start; raise it (the suffix is Mi or Gi, not m)"
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.resources) || has(self.status) || (!(has(self.spec.backup.resources.limits) && 'memory' in self.spec.backup.resources.limits && (type(self.spec.backup.resources.limits['memory']) == int || isQuantity(self.spec.backup.resources.limits['memory']))) || quantity(string(self.spec.backup.resources.limits['memory'])).compareTo(quantity('32Mi')) >= 0)"
        - fieldPath: .spec.backup.resources
          message: "backup.resources: limits.memory must be at least 32Mi, or the Pod cannot start; raise it (the suffix is Mi or Gi, not m)"
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.resources) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.backup) || !has(oldSelf.spec.backup.resources)) && self.spec.backup.resources == oldSelf.spec.backup.resources) || (!(has(self.spec.backup.resources.limits) && 'memory' in self.spec.backup.resources.limits && (type(self.spec.backup.resources.limits['memory']) == int || isQuantity(self.spec.backup.resources.limits['memory']))) || quantity(string(self.spec.backup.resources.limits['memory'])).compareTo(quantity('32Mi')) >= 0)"
        - fieldPath: .spec.backup.resources
          message: "backup.resources: a request must not be above its limit; lower the request or raise the limit"
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.resources) || has(self.status) || ((!(has(self.spec.backup.resources.requests) && 'memory' in self.spec.backup.resources.requests && (type(self.spec.backup.resources.requests['memory']) == int || isQuantity(self.spec.backup.resources.requests['memory'])) && has(self.spec.backup.resources.limits) && 'memory' in self.spec.backup.resources.limits && (type(self.spec.backup.resources.limits['memory']) == int || isQuantity(self.spec.backup.resources.limits['memory']))) || quantity(string(self.spec.backup.resources.requests['memory'])).compareTo(quantity(string(self.spec.backup.resources.limits['memory']))) <= 0) && (!(has(self.spec.backup.resources.requests) && 'cpu' in self.spec.backup.resources.requests && (type(self.spec.backup.resources.requests['cpu']) == int || isQuantity(self.spec.backup.resources.requests['cpu'])) && has(self.spec.backup.resources.limits) && 'cpu' in self.spec.backup.resources.limits && (type(self.spec.backup.resources.limits['cpu']) == int || isQuantity(self.spec.backup.resources.limits['cpu']))) || quantity(string(self.spec.backup.resources.requests['cpu'])).compareTo(quantity(string(self.spec.backup.resources.limits['cpu']))) <= 0))"
        - fieldPath: .spec.backup.resources
          message: "backup.resources: a request must not be above its limit; lower the request or raise the limit"
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.resources) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.backup) || !has(oldSelf.spec.backup.resources)) && self.spec.backup.resources == oldSelf.spec.backup.resources) || ((!(has(self.spec.backup.resources.requests) && 'memory' in self.spec.backup.resources.requests && (type(self.spec.backup.resources.requests['memory']) == int || isQuantity(self.spec.backup.resources.requests['memory'])) && has(self.spec.backup.resources.limits) && 'memory' in self.spec.backup.resources.limits && (type(self.spec.backup.resources.limits['memory']) == int || isQuantity(self.spec.backup.resources.limits['memory']))) || quantity(string(self.spec.backup.resources.requests['memory'])).compareTo(quantity(string(self.spec.backup.resources.limits['memory']))) <= 0) && (!(has(self.spec.backup.resources.requests) && 'cpu' in self.spec.backup.resources.requests && (type(self.spec.backup.resources.requests['cpu']) == int || isQuantity(self.spec.backup.resources.requests['cpu'])) && has(self.spec.backup.resources.limits) && 'cpu' in self.spec.backup.resources.limits && (type(self.spec.backup.resources.limits['cpu']) == int || isQuantity(self.spec.backup.resources.limits['cpu']))) || quantity(string(self.spec.backup.resources.requests['cpu'])).compareTo(quantity(string(self.spec.backup.resources.limits['cpu']))) <= 0))"
        - fieldPath: .spec.restore.resources
          message: "restore.resources: limits.memory must be at least 32Mi, or the Pod cannot start; raise it (the suffix is Mi or Gi, not m)"
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.resources) || has(self.status) || (!(has(self.spec.restore.resources.limits) && 'memory' in self.spec.restore.resources.limits && (type(self.spec.restore.resources.limits['memory']) == int || isQuantity(self.spec.restore.resources.limits['memory']))) || quantity(string(self.spec.restore.resources.limits['memory'])).compareTo(quantity('32Mi')) >= 0)"
        - fieldPath: .spec.restore.resources
          message: "restore.resources: limits.memory must be at least 32Mi, or the Pod cannot start; raise it (the suffix is Mi or Gi, not m)"
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.resources) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.restore) || !has(oldSelf.spec.restore.resources)) && self.spec.restore.resources == oldSelf.spec.restore.resources) || (!(has(self.spec.restore.resources.limits) && 'memory' in self.spec.restore.resources.limits && (type(self.spec.restore.resources.limits['memory']) == int || isQuantity(self.spec.restore.resources.limits['memory']))) || quantity(string(self.spec.restore.resources.limits['memory'])).compareTo(quantity('32Mi')) >= 0)"
        - fieldPath: .spec.restore.resources
          message: "restore.resources: a request must not be above its limit; lower the request or raise the limit"
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.resources) || has(self.status) || ((!(has(self.spec.restore.resources.requests) && 'memory' in self.spec.restore.resources.requests && (type(self.spec.restore.resources.requests['memory']) == int || isQuantity(self.spec.restore.resources.requests['memory'])) && has(self.spec.restore.resources.limits) && 'memory' in self.spec.restore.resources.limits && (type(self.spec.restore.resources.limits['memory']) == int || isQuantity(self.spec.restore.resources.limits['memory']))) || quantity(string(self.spec.restore.resources.requests['memory'])).compareTo(quantity(string(self.spec.restore.resources.limits['memory']))) <= 0) && (!(has(self.spec.restore.resources.requests) && 'cpu' in self.spec.restore.resources.requests && (type(self.spec.restore.resources.requests['cpu']) == int || isQuantity(self.spec.restore.resources.requests['cpu'])) && has(self.spec.restore.resources.limits) && 'cpu' in self.spec.restore.resources.limits && (type(self.spec.restore.resources.limits['cpu']) == int || isQuantity(self.spec.restore.resources.limits['cpu']))) || quantity(string(self.spec.restore.resources.requests['cpu'])).compareTo(quantity(string(self.spec.restore.resources.limits['cpu']))) <= 0))"
        - fieldPath: .spec.restore.resources
          message: "restore.resources: a request must not be above its limit; lower the request or raise the limit"
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.resources) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.restore) || !has(oldSelf.spec.restore.resources)) && self.spec.restore.resources == oldSelf.spec.restore.resources) || ((!(has(self.spec.restore.resources.requests) && 'memory' in self.spec.restore.resources.requests && (type(self.spec.restore.resources.requests['memory']) == int || isQuantity(self.spec.restore.resources.requests['memory'])) && has(self.spec.restore.resources.limits) && 'memory' in self.spec.restore.resources.limits && (type(self.spec.restore.resources.limits['memory']) == int || isQuantity(self.spec.restore.resources.limits['memory']))) || quantity(string(self.spec.restore.resources.requests['memory'])).compareTo(quantity(string(self.spec.restore.resources.limits['memory']))) <= 0) && (!(has(self.spec.restore.resources.requests) && 'cpu' in self.spec.restore.resources.requests && (type(self.spec.restore.resources.requests['cpu']) == int || isQuantity(self.spec.restore.resources.requests['cpu'])) && has(self.spec.restore.resources.limits) && 'cpu' in self.spec.restore.resources.limits && (type(self.spec.restore.resources.limits['cpu']) == int || isQuantity(self.spec.restore.resources.limits['cpu']))) || quantity(string(self.spec.restore.resources.requests['cpu'])).compareTo(quantity(string(self.spec.restore.resources.limits['cpu']))) <= 0))"
        - fieldPath: .spec.backup.schedule
          message: >-
            backup.schedule has five fields in UTC (minute, hour, day, month, weekday),
            such as "0 */6 * * *", or is like @hourly, @daily, @weekly or "@every 90m"
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.schedule) || has(self.status) || (self.spec.backup.schedule.matches('^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|@every \\\\S+|\\\\s*\\\\S+(\\\\s+\\\\S+){4}\\\\s*)$'))"
        - fieldPath: .spec.backup.schedule
          message: >-
            backup.schedule has five fields in UTC (minute, hour, day, month, weekday),
            such as "0 */6 * * *", or is like @hourly, @daily, @weekly or "@every 90m"
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.schedule) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.backup) || !has(oldSelf.spec.backup.schedule)) && self.spec.backup.schedule == oldSelf.spec.backup.schedule) || (self.spec.backup.schedule.matches('^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|@every \\\\S+|\\\\s*\\\\S+(\\\\s+\\\\S+){4}\\\\s*)$'))"
        - fieldPath: .spec.backup.schedule
          message: >-
            backup.schedule names a time that never comes; write minutes 0-59, hours 0-23,
            a day that the month has, months 1-12 or Jan-Dec, and weekdays 0-6 or Sun-Sat, or
            an interval in h, m and s
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.schedule) || has(self.status) || (self.spec.backup.schedule.matches('(?i)^(@.*|([^a-z]|l|w|sun|mon|tue|wed|thu|fri|sat|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)*)$') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+){0}(\\\\S*[,-])?0*([6-9][0-9]|[1-9][0-9]{2,})([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+){1}(\\\\S*[,-])?0*(2[4-9]|[3-9][0-9]|[1-9][0-9]{2,})([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+){2}(\\\\S*[,-])?0*(0|3[2-9]|[4-9][0-9]|[1-9][0-9]{2,})([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+){3}(\\\\S*[,-])?0*(0|1[3-9]|[2-9][0-9]|[1-9][0-9]{2,})([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+){4}(\\\\S*[,-])?0*([89]|[1-9][0-9]+)([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)/0+([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+)?[^@\\\\s]*[a-z]') && !self.spec.backup.schedule.matches('(?i)^\\\\s*(\\\\S+\\\\s+){2}(3[01]([,-]3[01])?\\\\s+(0?2|feb)|31\\\\s+(0?[469]|11|apr|jun|sep|nov))\\\\s+[*?]\\\\s*$') && !self.spec.backup.schedule.matches('(?i)^@every ([^0-9]*|[0-9.]+|.*[0-9][dwy].*)$'))"
        - fieldPath: .spec.backup.schedule
          message: >-
            backup.schedule names a time that never comes; write minutes 0-59, hours 0-23,
            a day that the month has, months 1-12 or Jan-Dec, and weekdays 0-6 or Sun-Sat, or
            an interval in h, m and s
          rule: "!has(self.spec) || !has(self.spec.backup) || !has(self.spec.backup.schedule) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.backup) || !has(oldSelf.spec.backup.schedule)) && self.spec.backup.schedule == oldSelf.spec.backup.schedule) || (self.spec.backup.schedule.matches('(?i)^(@.*|([^a-z]|l|w|sun|mon|tue|wed|thu|fri|sat|jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)*)$') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+){0}(\\\\S*[,-])?0*([6-9][0-9]|[1-9][0-9]{2,})([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+){1}(\\\\S*[,-])?0*(2[4-9]|[3-9][0-9]|[1-9][0-9]{2,})([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+){2}(\\\\S*[,-])?0*(0|3[2-9]|[4-9][0-9]|[1-9][0-9]{2,})([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+){3}(\\\\S*[,-])?0*(0|1[3-9]|[2-9][0-9]|[1-9][0-9]{2,})([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+){4}(\\\\S*[,-])?0*([89]|[1-9][0-9]+)([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)/0+([^0-9]|$)') && !self.spec.backup.schedule.matches('(?i)^\\\\s*([^@\\\\s]+\\\\s+)?[^@\\\\s]*[a-z]') && !self.spec.backup.schedule.matches('(?i)^\\\\s*(\\\\S+\\\\s+){2}(3[01]([,-]3[01])?\\\\s+(0?2|feb)|31\\\\s+(0?[469]|11|apr|jun|sep|nov))\\\\s+[*?]\\\\s*$') && !self.spec.backup.schedule.matches('(?i)^@every ([^0-9]*|[0-9.]+|.*[0-9][dwy].*)$'))"
        - fieldPath: .spec.restore.server.address
          message: >-
            restore.server.address is one HOST:PORT without a scheme or a login, with a
            port from 1 to 65535, such as redis-master.old:6379; put the password into a Secret
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.server) || !has(self.spec.restore.server.address) || has(self.status) || (self.spec.restore.server.address.matches('^([-A-Za-z0-9_.]+|[\\\\[]?[0-9A-Fa-f:.]+[\\\\]]?):0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])$'))"
        - fieldPath: .spec.restore.server.address
          message: >-
            restore.server.address is one HOST:PORT without a scheme or a login, with a
            port from 1 to 65535, such as redis-master.old:6379; put the password into a Secret
          rule: "!has(self.spec) || !has(self.spec.restore) || !has(self.spec.restore.server) || !has(self.spec.restore.server.address) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.restore) || !has(oldSelf.spec.restore.server) || !has(oldSelf.spec.restore.server.address)) && self.spec.restore.server.address == oldSelf.spec.restore.server.address) || (self.spec.restore.server.address.matches('^([-A-Za-z0-9_.]+|[\\\\[]?[0-9A-Fa-f:.]+[\\\\]]?):0*([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])$'))"
        - fieldPath: .spec.networking.external.domain
          message: >-
            networking.external.domain is a DNS domain and no IP address, in lower case,
            without * and without a dot at its end, such as valkey.example.com
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.external) || !has(self.spec.networking.external.domain) || has(self.status) || (self.spec.networking.external.domain.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$') && !self.spec.networking.external.domain.matches('(^|[.])[0-9]+$'))"
        - fieldPath: .spec.networking.external.domain
          message: >-
            networking.external.domain is a DNS domain and no IP address, in lower case,
            without * and without a dot at its end, such as valkey.example.com
          rule: "!has(self.spec) || !has(self.spec.networking) || !has(self.spec.networking.external) || !has(self.spec.networking.external.domain) || (!(!has(oldSelf.spec) || !has(oldSelf.spec.networking) || !has(oldSelf.spec.networking.external) || !has(oldSelf.spec.networking.external.domain)) && self.spec.networking.external.domain == oldSelf.spec.networking.external.domain) || (self.spec.networking.external.domain.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?([.][a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)*$') && !self.spec.networking.external.domain.matches('(^|[.])[0-9]+$'))"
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
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
  - discovery.k8s.io
  resources:
  - endpointslices
  verbs:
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
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
        app.kubernetes.io/version: "0.2.0"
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
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
      enableServiceLinks: false
      nodeSelector:
        kubernetes.io/os: linux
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
    app.kubernetes.io/version: "0.2.0"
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
    app.kubernetes.io/version: "0.2.0"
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
