conditions:
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: Shard 0 has 1 surplus member
  observedGeneration: 2
  reason: Reconciling
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: Shard 0 has 1 surplus member
  observedGeneration: 2
  reason: Reconciling
  status: "True"
  type: Progressing
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: All nodes joined cluster
  observedGeneration: 2
  reason: TopologyComplete
  status: "True"
  type: ClusterFormed
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: All slots assigned
  observedGeneration: 2
  reason: AllSlotsAssigned
  status: "True"
  type: SlotsAssigned
formed: true
message: Shard 0 has 1 surplus member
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
observedGeneration: 2
operation:
  done: 0
  kind: ScalingIn
  progress: RemovingPods 0/3
  since: "2026-01-02T03:04:05Z"
  stage: RemovingPods
  stageSince: "2026-01-02T03:04:05Z"
  total: 3
  unit: pods
readyShards: 3
reason: Reconciling
replicas: 6
selector: valkey.io/cluster=c,valkey.io/cluster-uid=u,valkey.io/role=primary
shape: 3/r1
shards: 3
state: Reconciling
topology:
- primary:
    pod: valkey-c-0-0
    worker: w0
  replicas:
  - inSync: true
    pod: valkey-c-0-1
    worker: w1
  shard: 0
  slots: 0-5460
- primary:
    pod: valkey-c-1-0
    worker: w1
  replicas:
  - inSync: true
    pod: valkey-c-1-1
    worker: w2
  shard: 1
  slots: 5461-10921
- primary:
    pod: valkey-c-2-0
    worker: w2
  replicas:
  - inSync: true
    pod: valkey-c-2-1
    worker: w0
  shard: 2
  slots: 10922-16383
version: "9.1.5"
waiting:
- message: Shard 0 has 1 surplus member
  reason: RemovingPods
  shard: 0
- message: Shard 1 has 1 surplus member
  reason: RemovingPods
  shard: 1
- message: Shard 2 has 1 surplus member
  reason: RemovingPods
  shard: 2
# shards {"lost": 0, "ready": 3, "short": 0} members {"ended": 0, "joining": 0, "leaving": 0, "pending": 0, "ready": 6, "silent": 0} spread 0
