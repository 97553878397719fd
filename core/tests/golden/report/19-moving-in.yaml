conditions:
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Migrating slots: 2048 left"
  observedGeneration: 1
  reason: Reconciling
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Migrating slots: 2048 left"
  observedGeneration: 1
  reason: RebalancingSlots
  status: "True"
  type: Progressing
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: All nodes joined cluster
  observedGeneration: 1
  reason: TopologyComplete
  status: "True"
  type: ClusterFormed
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: All slots assigned
  observedGeneration: 1
  reason: AllSlotsAssigned
  status: "True"
  type: SlotsAssigned
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Valkey 9.1.2 has a heap overflow that any client with PUBLISH can trigger (GHSA-f4q9-j22m-xqq9), and has a use-after-free in SCRIPT DEBUG (CVE-2026-125939), and has an integer overflow in HSETEX (CVE-2026-125946): set spec.image to an image with Valkey 9.1.5 or newer"
  observedGeneration: 1
  reason: KnownFault
  status: "True"
  type: KnownFault
formed: true
message: "Migrating slots: 2048 left"
minorityTimeoutMs: 9750
nodes:
- ip: "10.0.0.0"
  node: n0-0
  shard: 0
  worker: w1
- ip: "10.0.0.1"
  node: n0-1
  shard: 0
  worker: w2
- ip: "10.0.1.0"
  node: n1-0
  shard: 1
  worker: w2
- ip: "10.0.1.1"
  node: n1-1
  shard: 1
  worker: w3
- ip: "10.0.2.0"
  node: n2-0
  shard: 2
  worker: w3
- ip: "10.0.2.1"
  node: n2-1
  shard: 2
  worker: w1
- ip: "10.0.3.0"
  node: n3-0
  shard: 3
  worker: w1
- ip: "10.0.3.1"
  node: n3-1
  shard: 3
  worker: w2
observedGeneration: 1
operation:
  bytes:
    done: 402653184
    perSecond: 50331648
    total: 805306368
  done: 2048
  kind: ScalingIn
  progress: MovingSlots 2048/4096, 384/768 MiB, 48 MiB/s
  since: "2026-01-02T03:04:05Z"
  stage: MovingSlots
  stageSince: "2026-01-02T03:04:05Z"
  total: 4096
  unit: slots
problems:
- next: set spec.image to an image with Valkey 9.1.5 or newer
  problem: >-
    Valkey 9.1.2 has a heap overflow that any client with PUBLISH can trigger
    (GHSA-f4q9-j22m-xqq9), and has a use-after-free in SCRIPT DEBUG (CVE-2026-125939), and
    has an integer overflow in HSETEX (CVE-2026-125946)
  reason: KnownFault
readyShards: 3
reason: RebalancingSlots
replicas: 8
reported:
  knownFaults:
  - 9.1.2/publish+script-debug+hsetex
selector: valkey.io/cluster=c,valkey.io/cluster-uid=uid-c,valkey.io/role=primary
shards: 4
state: Reconciling
topology:
- primary:
    pod: valkey-c-0-0
    worker: w1
  replicas:
  - inSync: true
    pod: valkey-c-0-1
    worker: w2
  shard: 0
  slots: 0-4095 12288-13652
- primary:
    pod: valkey-c-1-0
    worker: w2
  replicas:
  - inSync: true
    pod: valkey-c-1-1
    worker: w3
  shard: 1
  slots: 4096-8191 13653-14335
- primary:
    pod: valkey-c-2-0
    worker: w3
  replicas:
  - inSync: true
    pod: valkey-c-2-1
    worker: w1
  shard: 2
  slots: 8192-12287
- primary:
    pod: valkey-c-3-0
    worker: w1
  replicas:
  - inSync: true
    pod: valkey-c-3-1
    worker: w2
  shard: 3
  slots: 14336-16383
version: "9.1.2"
waiting:
- message: Slots are moving between shards
  reason: MovingSlots
# Normal SlotsMigrating: Migrating slots from shard 3 to shard 0, from shard 3 to shard 1
# shards {"lost": 0, "ready": 3, "short": 0} members {"ended": 0, "joining": 0, "leaving": 0, "pending": 0, "ready": 8, "silent": 0} spread 0
