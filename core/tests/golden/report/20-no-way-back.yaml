conditions:
- lastTransitionTime: "2026-01-02T03:04:25Z"
  message: "valkey-c-2-1 (8.1.1): cannot replicate from a primary with a newer version because of data that only the newer version supports (such as HEXPIRE). Set spec.image to the newer version, or delete those keys"
  observedGeneration: 1
  reason: NoWayBack
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:04:25Z"
  message: "Waiting for replicas of shard 2 to sync: 1 left"
  observedGeneration: 1
  reason: AddingNodes
  status: "True"
  type: Progressing
- lastTransitionTime: "2026-01-02T03:04:25Z"
  message: "valkey-c-2-1 (8.1.1): cannot replicate from a primary with a newer version because of data that only the newer version supports (such as HEXPIRE). Set spec.image to the newer version, or delete those keys"
  observedGeneration: 1
  reason: NoWayBack
  status: "True"
  type: Degraded
- lastTransitionTime: "2026-01-02T03:04:25Z"
  message: All nodes joined cluster
  observedGeneration: 1
  reason: TopologyComplete
  status: "True"
  type: ClusterFormed
- lastTransitionTime: "2026-01-02T03:04:25Z"
  message: All slots assigned
  observedGeneration: 1
  reason: AllSlotsAssigned
  status: "True"
  type: SlotsAssigned
- lastTransitionTime: "2026-01-02T03:04:25Z"
  message: "Valkey 8.1.1 has a heap overflow that any client with PUBLISH can trigger (GHSA-f4q9-j22m-xqq9), and has a use-after-free in SCRIPT DEBUG (CVE-2026-125939): set spec.image to an image with Valkey 8.1.13 or newer"
  observedGeneration: 1
  reason: KnownFault
  status: "True"
  type: KnownFault
formed: true
message: "valkey-c-2-1 (8.1.1): cannot replicate from a primary with a newer version because of data that only the newer version supports (such as HEXPIRE). Set spec.image to the newer version, or delete those keys"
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
  done: 2
  kind: Repairing
  progress: Syncing 2/3
  since: "2026-01-02T03:04:25Z"
  stage: Syncing
  stageSince: "2026-01-02T03:04:25Z"
  total: 3
  unit: replicas
problems:
- next: set spec.image to the newer version, or delete those keys
  problem: "valkey-c-2-1 (8.1.1): cannot replicate from a primary with a newer version because of data that only the newer version supports (such as HEXPIRE)"
  reason: NoWayBack
- next: set spec.image to an image with Valkey 8.1.13 or newer
  problem: >-
    Valkey 8.1.1 has a heap overflow that any client with PUBLISH can trigger
    (GHSA-f4q9-j22m-xqq9), and has a use-after-free in SCRIPT DEBUG (CVE-2026-125939)
  reason: KnownFault
readyShards: 2
reason: NoWayBack
replicas: 6
reported:
  knownFaults:
  - 8.1.1/publish+script-debug
selector: valkey.io/cluster=c,valkey.io/cluster-uid=u,valkey.io/role=primary
shape: 3/r1
shards: 3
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
  - inSync: false
    pod: valkey-c-2-1
    worker: w0
  shard: 2
  slots: 10922-16383
version: "8.1.1"
waiting:
- message: "Waiting for replicas of shard 2 to sync: 1 left"
  reason: Syncing
  shard: 2
# Warning NoWayBack: valkey-c-2-1 (8.1.1): cannot replicate from a primary with a newer version because of data that only the newer version supports (such as HEXPIRE). Set spec.image to the newer version, or delete those keys
# Warning KnownFault: Valkey 8.1.1 has a heap overflow that any client with PUBLISH can trigger (GHSA-f4q9-j22m-xqq9), and has a use-after-free in SCRIPT DEBUG (CVE-2026-125939): set spec.image to an image with Valkey 8.1.13 or newer
# shards {"lost": 0, "ready": 2, "short": 1} members {"ended": 0, "joining": 1, "leaving": 0, "pending": 0, "ready": 5, "silent": 0} spread 0
