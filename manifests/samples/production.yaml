# A store for production, sized for 6 GB of data. It needs three workers, a bucket and four Secrets:
# shop-users with the keys app and admin, shop-tls with a certificate, as in tls.yaml, shop-bucket with
# an access key, and shop-backup-key with an encryption key.
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: shop
spec:
  # Each shard holds a third of the data.
  shards: 3
  # A shard survives the loss of one Pod. Two replicas survive the loss of two at once.
  replicas: 1
  # A replica is promoted only after its primary has stopped accepting writes.
  failoverPolicy: {mode: Safe}
  # The version is in the manifest, so that an upgrade is a change that you review.
  image: docker.io/valkey/valkey:9.1.4
  resources:
    # Keys get about 2.7 GB of each 4Gi. The rest is for buffers, and for copies of the data.
    limits: {memory: 4Gi}
    # The memory request equals the limit, so the worker really has that memory. There is no CPU
    # limit, because a throttled node delays all its clients.
    requests: {cpu: "1", memory: 4Gi}
  config:
    # A full store refuses writes and keeps its keys. A cache has allkeys-lru here.
    maxmemory-policy: noeviction
  # An evicted Pod serves until it is copied, which takes about 70 s for 2.7 GB of small values.
  terminationGracePeriodSeconds: 300
  scheduling:
    # Two copies of a shard never share a worker. Zones are used as far as possible by default.
    node: {spread: {shard: {mode: Required}}}
  users:
    # The application may use all keys and channels, but no commands such as FLUSHALL and CONFIG.
    # Some client libraries need INFO, which is in the same category.
    - name: app
      commands: {allow: ["@all"], deny: ["@dangerous"]}
      permissions: "+info"
      keys: {readWrite: ["*"]}
      channels: {patterns: ["*"]}
      passwordSecret: {name: shop-users, keys: [app]}
    # For you, in runbooks and for exports.
    - name: admin
      commands: {allow: ["@all"]}
      keys: {readWrite: ["*"]}
      channels: {patterns: ["*"]}
      passwordSecret: {name: shop-users, keys: [admin]}
    # Without this entry, clients need no password.
    - {name: default, enabled: false}
  networking:
    # Admits the Pods of this namespace with this label, if your network enforces NetworkPolicies.
    allowedClients:
      - podSelector: {matchLabels: {app: shop}}
    # Passwords and data are encrypted, and clients can verify the name of each node.
    tls: {certificates: {server: {secretName: shop-tls}}}
    discovery: {preferredEndpointType: Hostname}
  backup:
    # If all copies of a shard are lost, so are its writes since the last backup.
    schedule: "0 */6 * * *"
    keep: {last: 7, days: 14}
    storage:
      s3: {bucket: backups, region: eu-central-1, secretName: shop-bucket}
      # Keep a copy of this key outside of Kubernetes.
      encryption: {secretName: shop-backup-key}
  # The API server refuses to delete the cluster until this is false.
  deletionProtection: true
