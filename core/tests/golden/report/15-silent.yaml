conditions:
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "No primary available for shards 0, 1, 2: reads and writes fail there"
  observedGeneration: 1
  reason: PrimaryLost
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: Shard 0 has no available primary
  observedGeneration: 1
  reason: Reconciling
  status: "True"
  type: Progressing
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "No primary available for shards 0, 1, 2: reads and writes fail there"
  observedGeneration: 1
  reason: PrimaryLost
  status: "True"
  type: Degraded
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: Waiting for shards
  observedGeneration: 1
  reason: MissingShards
  status: "False"
  type: ClusterFormed
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: No node is responding
  observedGeneration: 1
  reason: NoAnswer
  status: Unknown
  type: SlotsAssigned
formed: true
message: "No primary available for shards 0, 1, 2: reads and writes fail there"
minorityTimeoutMs: 9750
observedGeneration: 1
operation:
  done: 0
  kind: Repairing
  progress: Electing 0/3
  since: "2026-01-02T03:04:05Z"
  stage: Electing
  stageSince: "2026-01-02T03:04:05Z"
  total: 3
  unit: shards
problems:
- next: >-
    wait a few seconds for the failover; if the problem persists, check the shard's
    workers and network, and run kubectl valkey check c -n ns
  problem: "No primary available for shards 0, 1, 2: reads and writes fail there"
  reason: PrimaryLost
readyShards: 0
reason: PrimaryLost
replicas: 6
reported:
  lostPrimaries:
  - 0
  - 1
  - 2
selector: valkey.io/cluster=c,valkey.io/cluster-uid=u,valkey.io/role=primary
shape: 3/r1
shards: 0
state: Degraded
topology:
- replicas:
  - inSync: false
    pod: valkey-c-0-1
    worker: w1
  shard: 0
  slots: 0-5460
- replicas:
  - inSync: false
    pod: valkey-c-1-1
    worker: w2
  shard: 1
  slots: 5461-10921
- replicas:
  - inSync: false
    pod: valkey-c-2-1
    worker: w0
  shard: 2
  slots: 10922-16383
version: "9.1.5"
waiting:
- message: Shard 0 has no available primary
  reason: Electing
  shard: 0
- message: Shard 1 has no available primary
  reason: Electing
  shard: 1
- message: Shard 2 has no available primary
  reason: Electing
  shard: 2
- message: valkey-c-0-0 is not responding
  reason: AddingPods
  shard: 0
- message: valkey-c-0-1 is not responding
  reason: AddingPods
  shard: 0
- message: valkey-c-1-0 is not responding
  reason: AddingPods
  shard: 1
- message: valkey-c-1-1 is not responding
  reason: AddingPods
  shard: 1
- message: valkey-c-2-0 is not responding
  reason: AddingPods
  shard: 2
# Warning PrimaryLost: No primary available for shards 0, 1, 2: reads and writes fail there
# shards {"lost": 3, "ready": 0, "short": 0} members {"ended": 0, "joining": 0, "leaving": 0, "pending": 0, "ready": 0, "silent": 6} spread 0
