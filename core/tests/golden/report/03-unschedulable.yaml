conditions:
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Pod valkey-c-2-1 is unschedulable: 0/3 nodes are available: 3 Insufficient memory. (see spec.resources)"
  observedGeneration: 1
  reason: PodUnschedulable
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: 0 of 6 nodes are responding
  observedGeneration: 1
  reason: Initializing
  status: "True"
  type: Progressing
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Pod valkey-c-2-1 is unschedulable: 0/3 nodes are available: 3 Insufficient memory. (see spec.resources)"
  observedGeneration: 1
  reason: PodUnschedulable
  status: "True"
  type: Degraded
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: Waiting for shards
  observedGeneration: 1
  reason: MissingShards
  status: "False"
  type: ClusterFormed
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: 0 of 16384 slots are assigned
  observedGeneration: 1
  reason: SlotsUnassigned
  status: "False"
  type: SlotsAssigned
formed: false
message: "Pod valkey-c-2-1 is unschedulable: 0/3 nodes are available: 3 Insufficient memory. (see spec.resources)"
minorityTimeoutMs: 9750
observedGeneration: 1
operation:
  done: 0
  kind: Forming
  progress: AddingPods 0/6
  since: "2026-01-02T03:04:05Z"
  stage: AddingPods
  stageSince: "2026-01-02T03:04:05Z"
  total: 6
  unit: pods
problems:
- next: add a worker, lower spec.resources, or relax spec.scheduling
  problem: "Pod valkey-c-2-1 is unschedulable: 0/3 nodes are available: 3 Insufficient memory. (see spec.resources)"
  reason: PodUnschedulable
readyShards: 0
reason: PodUnschedulable
replicas: 6
selector: valkey.io/cluster=c,valkey.io/cluster-uid=u,valkey.io/role=primary
shards: 0
state: Degraded
waiting:
- message: 0 of 6 nodes are responding
  reason: AddingPods
# Warning PodUnschedulable: Pod valkey-c-2-1 is unschedulable: 0/3 nodes are available: 3 Insufficient memory. (see spec.resources)
# shards {"lost": 0, "ready": 0, "short": 0} members {"ended": 0, "joining": 0, "leaving": 0, "pending": 6, "ready": 0, "silent": 0} spread 0
