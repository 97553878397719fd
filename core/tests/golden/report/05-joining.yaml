conditions:
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: Waiting for replicas of shards 0, 1, 2
  observedGeneration: 1
  reason: MissingReplicas
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Introducing nodes to each other: 12 pairs left"
  observedGeneration: 1
  reason: Initializing
  status: "True"
  type: Progressing
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: Waiting for all nodes to join the cluster
  observedGeneration: 1
  reason: Joining
  status: "False"
  type: ClusterFormed
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: All slots assigned
  observedGeneration: 1
  reason: AllSlotsAssigned
  status: "True"
  type: SlotsAssigned
formed: true
message: "Introducing nodes to each other: 12 pairs left"
minorityTimeoutMs: 9750
nodes:
- ip: "10.0.0.0"
  node: "0000000000000000000000000000000000000000"
  shard: 0
  worker: w0
- ip: "10.0.0.1"
  node: "0101010101010101010101010101010101010101"
  shard: 0
  worker: w1
- ip: "10.0.1.0"
  node: "1010101010101010101010101010101010101010"
  shard: 1
  worker: w1
- ip: "10.0.1.1"
  node: "1111111111111111111111111111111111111111"
  shard: 1
  worker: w2
- ip: "10.0.2.0"
  node: "2020202020202020202020202020202020202020"
  shard: 2
  worker: w2
- ip: "10.0.2.1"
  node: "2121212121212121212121212121212121212121"
  shard: 2
  worker: w0
observedGeneration: 1
operation:
  done: 0
  kind: Forming
  progress: JoiningNodes 0/6
  since: "2026-01-02T03:04:05Z"
  stage: JoiningNodes
  stageSince: "2026-01-02T03:04:05Z"
  total: 6
  unit: nodes
readyShards: 0
reason: Initializing
replicas: 6
selector: valkey.io/cluster=c,valkey.io/cluster-uid=u,valkey.io/role=primary
shards: 3
state: Initializing
version: "9.1.5"
waiting:
- message: "Introducing nodes to each other: 12 pairs left"
  reason: JoiningNodes
- message: "Waiting for replicas of shard 0 to sync: 1 left"
  reason: Syncing
  shard: 0
- message: "Waiting for replicas of shard 1 to sync: 1 left"
  reason: Syncing
  shard: 1
- message: "Waiting for replicas of shard 2 to sync: 1 left"
  reason: Syncing
  shard: 2
- message: 0 of 6 nodes report the cluster as ok
  reason: Agreeing
# Normal ClusterMeet: Introduced valkey-c-0-1 to 5 nodes, valkey-c-1-1 to 4 nodes, valkey-c-2-1 to 3 nodes
# Normal ClusterMeetBatch: Introduced nodes to the cluster: 3
# Normal WaitingForReplicas: Waiting for replicas of shards 0, 1, 2
# shards {"lost": 0, "ready": 0, "short": 3} members {"ended": 0, "joining": 6, "leaving": 0, "pending": 0, "ready": 0, "silent": 0} spread 0
