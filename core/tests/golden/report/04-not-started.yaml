conditions:
- lastTransitionTime: "2026-01-02T03:09:05Z"
  message: "Pod valkey-c-0-0 did not start within 300 s; to see why, run: kubectl describe pod valkey-c-0-0 -n ns (and 2 more pods)"
  observedGeneration: 1
  reason: PodNotStarted
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:09:05Z"
  message: 0 of 3 nodes are responding
  observedGeneration: 1
  reason: Initializing
  status: "True"
  type: Progressing
- lastTransitionTime: "2026-01-02T03:09:05Z"
  message: "Pod valkey-c-0-0 did not start within 300 s; to see why, run: kubectl describe pod valkey-c-0-0 -n ns (and 2 more pods)"
  observedGeneration: 1
  reason: PodNotStarted
  status: "True"
  type: Degraded
- lastTransitionTime: "2026-01-02T03:09:05Z"
  message: Waiting for shards
  observedGeneration: 1
  reason: MissingShards
  status: "False"
  type: ClusterFormed
- lastTransitionTime: "2026-01-02T03:09:05Z"
  message: 0 of 16384 slots are assigned
  observedGeneration: 1
  reason: SlotsUnassigned
  status: "False"
  type: SlotsAssigned
formed: false
message: "Pod valkey-c-0-0 did not start within 300 s; to see why, run: kubectl describe pod valkey-c-0-0 -n ns (and 2 more pods)"
minorityTimeoutMs: 9750
observedGeneration: 1
operation:
  done: 0
  kind: Forming
  progress: AddingPods 0/3
  since: "2026-01-02T03:09:05Z"
  stage: AddingPods
  stageSince: "2026-01-02T03:09:05Z"
  total: 3
  unit: pods
problems:
- next: "to see why, run: kubectl describe pod valkey-c-0-0 -n ns"
  problem: Pod valkey-c-0-0 did not start within 300 s (and 2 more pods)
  reason: PodNotStarted
readyShards: 0
reason: PodNotStarted
replicas: 3
selector: valkey.io/cluster=c,valkey.io/cluster-uid=u,valkey.io/role=primary
shards: 0
state: Degraded
waiting:
- message: 0 of 3 nodes are responding
  reason: AddingPods
# Warning PodNotStarted: Pod valkey-c-0-0 did not start within 300 s; to see why, run: kubectl describe pod valkey-c-0-0 -n ns (and 2 more pods)
# shards {"lost": 0, "ready": 0, "short": 0} members {"ended": 0, "joining": 0, "leaving": 0, "pending": 3, "ready": 0, "silent": 0} spread 0
