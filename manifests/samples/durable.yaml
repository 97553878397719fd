# A cluster that survives the loss of two worker nodes. Each shard has two replicas, and a primary
# only accepts writes while at least one is no more than two seconds behind. If two workers fail
# together, at most the last two seconds of writes are lost. This assumes that each copy of a shard is
# on a different worker, which the operator prefers and `scheduling.node.spread` can enforce.
apiVersion: valkey.io/v1alpha1
kind: ValkeyCluster
metadata:
  name: durable
spec:
  shards: 3
  replicas: 2
  resources:
    requests:
      cpu: 250m
      memory: 1Gi
    limits:
      memory: 1Gi
  config:
    min-replicas-to-write: "1"
    min-replicas-max-lag: "2"
