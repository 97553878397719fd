conditions:
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Creating Pod valkey-c-0-0 failed: pods \"valkey-c-0-0\" is forbidden: exceeded quota: pods, requested: pods=1"
  observedGeneration: 1
  reason: PodCreateFailed
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: 0 of 3 nodes are responding
  observedGeneration: 1
  reason: Initializing
  status: "True"
  type: Progressing
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Creating Pod valkey-c-0-0 failed: pods \"valkey-c-0-0\" is forbidden: exceeded quota: pods, requested: pods=1"
  observedGeneration: 1
  reason: PodCreateFailed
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
message: "Creating Pod valkey-c-0-0 failed: pods \"valkey-c-0-0\" is forbidden: exceeded quota: pods, requested: pods=1"
minorityTimeoutMs: 9750
observedGeneration: 1
operation:
  done: 0
  kind: Forming
  progress: AddingPods 0/3
  since: "2026-01-02T03:04:05Z"
  stage: AddingPods
  stageSince: "2026-01-02T03:04:05Z"
  total: 3
  unit: pods
problems:
- next: >-
    adjust either the spec or the quota, LimitRange, policy or webhook that rejects
    the Pod; create any missing ServiceAccount or PriorityClass
  problem: "Creating Pod valkey-c-0-0 failed: pods \"valkey-c-0-0\" is forbidden: exceeded quota: pods, requested: pods=1"
  reason: PodCreateFailed
readyShards: 0
reason: PodCreateFailed
refused:
- message: "Creating Pod valkey-c-0-0 failed: pods \"valkey-c-0-0\" is forbidden: exceeded quota: pods, requested: pods=1"
  reason: PodCreateFailed
replicas: 0
selector: valkey.io/cluster=c,valkey.io/cluster-uid=u,valkey.io/role=primary
shards: 0
state: Degraded
waiting:
- message: 0 of 3 nodes are responding
  reason: AddingPods
- message: "Missing Pods: 3"
  reason: AddingPods
# Warning PodCreateFailed: Creating Pod valkey-c-0-0 failed: pods "valkey-c-0-0" is forbidden: exceeded quota: pods, requested: pods=1
# shards {"lost": 0, "ready": 0, "short": 0} members {"ended": 0, "joining": 0, "leaving": 0, "pending": 0, "ready": 0, "silent": 0} spread 0
