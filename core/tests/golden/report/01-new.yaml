conditions:
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: "Waiting for all shards to be created: 0 of 3 are available"
  observedGeneration: 1
  reason: MissingShards
  status: "False"
  type: Ready
- lastTransitionTime: "2026-01-02T03:04:05Z"
  message: 0 of 6 nodes are responding
  observedGeneration: 1
  reason: Initializing
  status: "True"
  type: Progressing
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
message: 0 of 6 nodes are responding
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
readyShards: 0
reason: Initializing
replicas: 0
selector: valkey.io/cluster=c,valkey.io/cluster-uid=u,valkey.io/role=primary
shards: 0
state: Initializing
waiting:
- message: 0 of 6 nodes are responding
  reason: AddingPods
- message: "Missing Pods: 6"
  reason: AddingPods
# Normal ConfigMapCreated: Created the ConfigMap
# Normal SecretCreated: Created the Secret
# Normal ServiceCreated: Created the Service
# Normal PodCreated: Created valkey-c-0-0, valkey-c-1-0, valkey-c-2-0, valkey-c-0-1, valkey-c-1-1, valkey-c-2-1
# Normal InternalSecretsCreated: Created the system user passwords
# Normal WaitingForShards: Waiting for all shards to be created: 0 of 3 are available
# shards {"lost": 0, "ready": 0, "short": 0} members {"ended": 0, "joining": 0, "leaving": 0, "pending": 0, "ready": 0, "silent": 0} spread 0
