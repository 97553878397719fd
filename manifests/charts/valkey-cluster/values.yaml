# Default values for the cluster chart. The comment directly above a value becomes its description in
# values.schema.json and the manual, so run `cargo xtask generate` after editing.

# Name of the ValkeyCluster. Defaults to the release name. Changing it in an upgrade creates an empty
# cluster and deletes the previous one, including its data.
name: ""

# Labels for the ValkeyCluster.
labels: {}

# Annotations for the ValkeyCluster. With `helm.sh/resource-policy: keep`, Helm never deletes the
# cluster or its data.
annotations: {}

# The ValkeyCluster spec; see `kubectl explain vkc.spec`. `shards` is applied on install and whenever
# you change it here. Other upgrades keep the count set by `kubectl scale` or an autoscaler. With
# `shards: null`, every upgrade keeps the current count, and a new cluster gets 3 shards.
spec:
  shards: 3
  replicas: 1
