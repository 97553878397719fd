conditions:
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "No primary available for shard 1: reads and writes fail there"
  observedGeneration: 1
  reason: PrimaryLost
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Primary 10101010 (slots 5461-10921) is unavailable: waiting for the replicas to elect a new primary"
  observedGeneration: 1
  reason: Reconciling
  status: "True"
  type: Progressing
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "No primary available for shard 1: reads and writes fail there"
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
  message: All slots assigned
  observedGeneration: 1
  reason: AllSlotsAssigned
  status: "True"
  type: SlotsAssigned
formed: true
gone:
- node: "1010101010101010101010101010101010101010"
  state: Believed
- message: node 20202020 is running in Pod valkey-c-2-0 and is responding
  node: "2020202020202020202020202020202020202020"
  state: Refused
- message: "unknown node ID: already forgotten, or mistyped (expected 40 hexadecimal digits)"
  node: "9999999999999999999999999999999999999999"
  state: Unknown
message: "No primary available for shard 1: reads and writes fail there"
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
  done: 2
  kind: Repairing
  progress: Electing 2/3
  since: "2026-01-02T03:04:05Z"
  stage: Electing
  stageSince: "2026-01-02T03:04:05Z"
  total: 3
  unit: shards
problems:
- next: >-
    wait a few seconds for the failover; if the problem persists, check the shard's
    workers and network, and run kubectl valkey check c -n ns
  problem: "No primary available for shard 1: reads and writes fail there"
  reason: PrimaryLost
readyShards: 2
reason: PrimaryLost
replicas: 5
reported:
  lostPrimaries:
  - 1
selector: valkey.io/cluster=c,valkey.io/cluster-uid=u,valkey.io/role=primary
shape: 3/r1
shards: 2
state: Degraded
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
- replicas:
  - inSync: false
    pod: valkey-c-1-1
    worker: w2
  shard: 1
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
- message: "Primary 10101010 (slots 5461-10921) is unavailable: waiting for the replicas to elect a new primary"
  reason: Electing
  shard: 1
- message: Shard 1 has no available primary
  reason: Electing
  shard: 1
- message: "Missing Pods: 1"
  reason: AddingPods
- message: "Node 10101010 stays in the cluster for now: it owns slots until a replica is promoted"
  reason: Agreeing
- message: Waiting until all nodes agree on the topology
  reason: Agreeing
# Normal PodCreated: Created valkey-c-1-0
# Warning PrimaryLost: No primary available for shard 1: reads and writes fail there
# Normal NodeVouchedFor: Node 1010101010101010101010101010101010101010 was confirmed dead by annotation
# Warning VouchRefused: valkey.io/gone: node 20202020 is running in Pod valkey-c-2-0 and is responding
# shards {"lost": 1, "ready": 2, "short": 0} members {"ended": 0, "joining": 1, "leaving": 0, "pending": 0, "ready": 4, "silent": 0} spread 1
