//! The `ValkeyCluster` status.
//!
//! Fluctuating values such as lag and memory usage are metrics instead, so a stable cluster causes no
//! status writes. Lists that grow with the cluster are atomic, because `managedFields` would otherwise
//! repeat every entry's key.

use std::collections::BTreeMap;
use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::balance::BalanceStatus;
use super::copies_status::CopiesStatus;
use super::embedded;
use super::history_status::HistoryEntry;
use super::in_sync_status::InSyncShard;
use super::networking::AddressesSpec;
pub use super::operation_status::{Operation, OperationBytes, OperationKind};
use super::problem_status::ListedProblem;
use super::reported_status::Reported;
use super::rewind_status::RewindStatus;
pub use super::topology_status::{MemberRef, NodeRecord, ReplicaRef, ShardTopology};
use super::transfer_status::{BackupStatus, LastRestore, RestoreStatus};
use super::verification_status::LastVerification;
use crate::model::CreationDefaults;

/// State of the cluster as last observed. Written by the operator only.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ValkeyClusterStatus {
    /// Spec generation that this status describes, or -1 until the operator sees the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Overall health. `Ready` mirrors the `Ready` condition, `Degraded` means partial availability
    /// or missing copies, and `Failed` means an unusable spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,

    /// `Paused`, or the reason from `Degraded`, `Ready` or `Progressing`, in that order. A Ready
    /// cluster can still show a mistake such as `SettingRefused`, or a failing backup.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,

    /// What the reason means for this cluster, and what to do.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,

    /// Number of shards that own slots.
    #[serde(default)]
    pub shards: i32,

    /// Number of shards with a serving primary and all replicas in sync.
    #[serde(default)]
    pub ready_shards: i32,

    /// Number of Pods, including primaries.
    #[serde(default)]
    pub replicas: i32,

    /// Label selector for the primary Pods, used by autoscalers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,

    /// Effective value of `spec.networking.addresses`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addresses: Option<AddressesSpec>,

    /// Values for fields that the spec omits. They are final once the cluster has formed, and absent
    /// if 0.5.0 or an earlier release formed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<CreationDefaults>,

    /// What the cluster refuses because of its defaults, each with the edit that allows it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub restrictions: Vec<String>,

    /// `HOST:PORT` endpoints for external clients. Set once all nodes are exposed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub endpoints: Vec<String>,

    /// Whether slots have ever been assigned. From then on, the cluster is only repaired, never
    /// formed again.
    #[serde(default)]
    pub formed: bool,

    /// Shard count and Pod revision, such as `3/0f3a5b7c9d1e`. Updated when a spec change
    /// completes, or as soon as it has purged the keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<String>,

    /// The last image that reached every shard. Set `spec.image` to it to roll back a canary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,

    /// The oldest Valkey version among the running nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,

    /// `Ready`, `Progressing`, `ClusterFormed` and `SlotsAssigned` are always listed, as are
    /// `UsersReady`, `BackupReady` and `ContinuousBackupReady` if the feature is in use. Others
    /// appear only while True.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "conditions_schema")]
    pub conditions: Vec<Condition>,

    /// Up to 20 current problems, worst first. At most three have the same reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub problems: Vec<ListedProblem>,

    /// The change in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,

    /// Up to eight things the operator is waiting for, in order. The reasons are operation stages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub waiting: Vec<DelayedStep>,

    /// Up to eight blocked steps, starting with those that need your action. Each has a `Degraded`
    /// reason or a delay such as `DisruptionBudget`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub refused: Vec<DelayedStep>,

    /// Most recent data loss. Kept after the cluster recovers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_loss: Option<DataLoss>,

    /// Recent exits, failovers, outages and losses, newest first: up to ten exits, ten unplanned failovers and five of
    /// each other kind.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub history: Vec<HistoryEntry>,

    /// With `Safe` or a continuous backup: the members that may be promoted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub in_sync: Vec<InSyncShard>,

    /// Replicas that differ from their primaries.
    #[serde(default, skip_serializing_if = "CopiesStatus::is_empty")]
    pub copies: CopiesStatus,

    /// Target slot layout, once `spec.balance` has moved slots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance: Option<BalanceStatus>,

    /// Backup state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,

    /// Shards that are closed to clients while their data loads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreStatus>,

    /// Result of the last restore, import or refill.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_restore: Option<LastRestore>,

    /// State of the last `valkey.io/rewind` request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewind: Option<RewindStatus>,

    /// Result of the last backup verification, whether automatic or requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_verification: Option<LastVerification>,

    /// Result of the planned failover requested by the `valkey.io/hand-over` annotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hand_over: Option<HandOver>,

    /// Result for each node that the `valkey.io/gone` annotation declares dead.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["node"]))]
    pub gone: Vec<GoneNode>,

    /// Function libraries present on all primaries, each with the first 16 hex digits of its
    /// SHA-256. Changes propagate within a minute.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "functions_schema")]
    pub functions: BTreeMap<String, String>,

    /// Secrets that the operator has generated, each with its last rotation request.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("additionalProperties" = {"type": "string", "description": "Annotation value."}))]
    pub generated_secrets: BTreeMap<String, String>,

    /// The last spec that worked, as JSON. Repairs use it while the spec is invalid or its Pods cannot start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_working_spec: Option<String>,

    /// Its predecessors, newest first, while members may still have their Pod templates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub earlier_specs: Vec<String>,

    /// Subjects of the current warnings, which the operator uses to avoid repeating them.
    #[serde(default, skip_serializing_if = "Reported::is_empty")]
    pub reported: Reported,

    /// Where each node runs or ran, so that it is still known after its Pod is gone. Empty above 1,000 nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub nodes: Vec<NodeRecord>,

    /// How long a primary that is cut off from the majority can accept writes. It falls only while all nodes respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub minority_timeout_ms: Option<i64>,

    /// Each shard's slots, Pods and workers. Workers are omitted if their names exceed 384 KiB
    /// (over 1,500 Pods).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub topology: Vec<ShardTopology>,
}

impl ValkeyClusterStatus {
    /// Returns the shards whose in-sync set, which includes the primary, has no replica to promote.
    pub fn shards_without_promotable_replica(&self) -> impl Iterator<Item = i32> {
        self.in_sync.iter().filter(|set| set.members.len() < 2).map(|set| set.shard)
    }
}

fn functions_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "x-kubernetes-map-type": "atomic",
        "additionalProperties": {
            "type": "string",
            "description": "First 16 hex digits of the SHA-256 of the library's code."
        }
    })
}

/// A waiting or blocked step. Its text changes only when the cause does.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct DelayedStep {
    /// Index of the affected shard, if there is just one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<i32>,

    /// Machine-readable reason.
    pub reason: String,

    /// What would let the step proceed.
    pub message: String,
}

/// Loss of data. Losses of the same kind within a minute count as one.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct DataLoss {
    /// When the slots were served again without the data, or a previous primary returned with it.
    #[schemars(with = "embedded::Time")]
    pub time: Time,

    /// `ShardLost` (all keys in the slots), `WritesLost` (their latest writes) or `KeysPurged`.
    /// Losses of the same kind within a minute are merged.
    pub reason: String,

    /// Affected slots as inclusive ranges, such as `0-5460`.
    pub slots: String,

    /// What happened.
    pub message: String,

    /// Last backup before the loss. Kept until you release it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,

    /// `Pending` or `Complete` if a refill from the journal covers every loss since that backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refill: Option<RefillState>,
}

/// Progress of the refill after a loss.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub enum RefillState {
    /// The refill has not ended.
    Pending,
    /// The journal was replayed to its end, without a gap.
    Complete,
}

/// A requested planned failover.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct HandOver {
    /// Annotation value. To repeat a request, remove the annotation first.
    pub request: String,

    /// Request state. If `Refused`, fix the annotation.
    pub state: HandOverState,

    /// The Pod that was the primary when the request was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,

    /// Why the request is pending or was rejected.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// Node that a user declared dead.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct GoneNode {
    /// Node ID.
    pub node: String,

    /// `Believed`: the node is treated as dead. `Refused`: it is reachable or its Pod exists.
    /// `Unknown`: the ID is already forgotten or misspelled.
    pub state: GoneState,

    /// Explains a rejected or unknown ID.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// Result of declaring a node dead.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub enum GoneState {
    /// Confirmed dead: the operator treats the process as stopped.
    Believed,
    /// The node's Pod exists, or another node can still reach it.
    Refused,
    /// No node lists this ID: it is already forgotten or misspelled.
    Unknown,
}

/// State of a request.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub enum HandOverState {
    /// Not done yet.
    Pending,
    /// Done, and not repeated.
    Done,
    /// Impossible: correct the annotation.
    Refused,
}

/// Health of the cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[schemars(inline)]
pub enum State {
    /// Being created for the first time.
    Initializing,
    /// Changing to the desired state.
    Reconciling,
    /// Serving and matching the spec.
    Ready,
    /// Partly available, or missing copies.
    Degraded,
    /// Needs user action.
    Failed,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Returns the schema of `conditions`. The list is keyed by type, so that field managers do not
/// overwrite each other's conditions.
fn conditions_schema(generator: &mut SchemaGenerator) -> Schema {
    let items = embedded::Condition::json_schema(generator);
    json_schema!({
        "type": "array",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["type"],
        "items": items
    })
}
