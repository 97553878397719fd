conditions:
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Writes are failing because maxmemory has been reached: shard 1 (41.5 MiB); raise maxmemory in spec.config, add shards, delete keys, or for a cache, set maxmemory-policy in spec.config to one that evicts keys"
  observedGeneration: 1
  reason: MemoryFull
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Writes are failing because maxmemory has been reached: shard 1 (41.5 MiB); raise maxmemory in spec.config, add shards, delete keys, or for a cache, set maxmemory-policy in spec.config to one that evicts keys"
  observedGeneration: 1
  reason: MemoryFull
  status: "False"
  type: Progressing
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Writes are failing because maxmemory has been reached: shard 1 (41.5 MiB); raise maxmemory in spec.config, add shards, delete keys, or for a cache, set maxmemory-policy in spec.config to one that evicts keys"
  observedGeneration: 1
  reason: MemoryFull
  status: "True"
  type: Degraded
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
formed: true
message: "Writes are failing because maxmemory has been reached: shard 1 (41.5 MiB); raise maxmemory in spec.config, add shards, delete keys, or for a cache, set maxmemory-policy in spec.config to one that evicts keys"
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
problems:
- next: >-
    raise maxmemory in spec.config, add shards, delete keys, or for a cache, set
    maxmemory-policy in spec.config to one that evicts keys
  problem: "Writes are failing because maxmemory has been reached: shard 1 (41.5 MiB)"
  reason: MemoryFull
readyShards: 3
reason: MemoryFull
replicas: 6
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
  - inSync: true
    pod: valkey-c-2-1
    worker: w0
  shard: 2
  slots: 10922-16383
version: "9.1.5"
# Warning MemoryFull: Writes are failing because maxmemory has been reached: shard 1 (41.5 MiB); raise maxmemory in spec.config, add shards, delete keys, or for a cache, set maxmemory-policy in spec.config to one that evicts keys
# shards {"lost": 0, "ready": 3, "short": 0} members {"ended": 0, "joining": 0, "leaving": 0, "pending": 0, "ready": 6, "silent": 0} spread 0
