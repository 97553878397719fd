//! The status of a `ValkeyCluster`: what the operator reports. Plain data, no decisions.
//!
//! No field changes while the cluster does not (lag and memory are metrics), so a settled cluster
//! causes no writes.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use std::collections::BTreeMap;
use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// State of the cluster as last observed. Written by the operator only.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ValkeyClusterStatus {
    /// Generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Health of the cluster: Initializing (being created), Reconciling (changing to the desired
    /// state), Ready (serving, complete), Degraded (serving in part, or with less redundancy than
    /// requested) or Failed (cannot continue by itself).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,

    /// Reason for the state, one CamelCase word.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,

    /// Explanation of the reason, and what to do, if anything.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,

    /// Number of shards that own slots.
    #[serde(default)]
    pub shards: i32,

    /// Number of shards with a serving primary and every requested replica in sync.
    #[serde(default)]
    pub ready_shards: i32,

    /// Number of Pods of the cluster.
    #[serde(default)]
    pub replicas: i32,

    /// Label selector of the Pods that run a primary: one Pod for each shard, as the scale
    /// subresource needs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,

    /// True once slots have been assigned for the first time, and never reset: such a cluster is
    /// repaired, not formed again.
    #[serde(default)]
    pub formed: bool,

    /// Number of shards and revision of the Pods for which the data is distributed, such as
    /// 3/0f3a5b7c9d1e. Updated when a change of the spec is complete; with
    /// spec.purgeKeysOnRebalance as soon as the keys are dropped, so that one change drops them
    /// only once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<String>,

    /// Conditions: Ready, Progressing, ClusterFormed and SlotsAssigned; UsersReady if spec.users is
    /// set. Present only while true: Degraded, Paused, and notices such as KnownFault (a
    /// fault of Valkey affects the running version or the change to spec.image).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "conditions")]
    pub conditions: Vec<Condition>,

    /// Change in progress. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,

    /// What the operator waits for before it continues, at most eight entries, the next one first.
    /// The reason is a stage, such as AddingPods or Syncing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub waiting: Vec<DelayedStep>,

    /// Steps that are necessary and that the operator does not do, at most eight entries. Those
    /// that need a user come first. The reason is one of the condition Degraded, or a code such as
    /// DisruptionBudget.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub refused: Vec<DelayedStep>,

    /// The last loss of data, which stays until the next one. Absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_loss: Option<DataLoss>,

    /// Result of the hand-over that the annotation valkey.io/hand-over requests. Absent without
    /// that annotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hand_over: Option<HandOver>,

    /// Result for each node id that the annotation valkey.io/gone declares dead. Absent without
    /// that annotation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["node"]))]
    pub gone: Vec<GoneNode>,

    /// Function libraries that all primaries have, by name, each with the first 16 hexadecimal
    /// digits of the SHA-256 of its text. A change on some primaries reaches the others within a
    /// minute.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "functions")]
    pub functions: BTreeMap<String, String>,

    /// Shards by index: their slots, and the Pods and workers that serve them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["shard"]))]
    pub topology: Vec<ShardTopology>,
}

fn functions(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "additionalProperties": {
            "type": "string",
            "description": "First 16 digits of the SHA-256 of its text."
        }
    })
}

/// Step that is not done yet, and why. The texts stay the same while the facts do.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct DelayedStep {
    /// Index of the shard concerned. Absent if it is not a single one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<i32>,

    /// Reason, one CamelCase word.
    pub reason: String,

    /// What is waited for, or what would make the step possible.
    pub message: String,
}

/// Loss of data. Losses of the same kind within a minute count as one.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct DataLoss {
    /// Time at which the slots were served again without that data.
    pub time: Time,

    /// Kind of loss: ShardLost (all keys of the slots), WritesLost (their last writes) or
    /// KeysPurged (as spec.purgeKeysOnRebalance requests).
    pub reason: String,

    /// Hash slots concerned, as ranges that include both ends, such as 0-5460.
    pub slots: String,

    /// What has happened.
    pub message: String,
}

/// Hand-over that a user requested.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct HandOver {
    /// Value of the annotation. The same request is carried out once; to repeat it, remove the
    /// annotation first.
    pub request: String,

    /// State of the request: Pending, Done or Refused.
    pub state: HandOverState,

    /// Pod that was the primary when the request was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,

    /// What the request waits for, or why it was refused.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// Node that a user declared dead.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct GoneNode {
    /// Id of the node.
    pub node: String,

    /// Result of the declaration: Believed (confirmed dead), Refused or Unknown.
    pub state: GoneState,

    /// Why the declaration was refused, or what an unknown id may be.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
}

/// Result of declaring a node dead.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub enum GoneState {
    /// Confirmed dead: the operator treats the process as stopped.
    Believed,
    /// Contradicted: a Pod of the node exists, or another node can still reach it.
    Refused,
    /// No node of the cluster lists this id. It was removed already, or it is mistyped.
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
    /// Serving, and as the spec requests.
    Ready,
    /// Serving in part, or with fewer copies than the spec requests.
    Degraded,
    /// Cannot continue by itself.
    Failed,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Change in progress.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct Operation {
    /// Kind of change: Forming, ScalingOut, ScalingIn, Upgrading, Evacuating, Repairing,
    /// Rebalancing, Purging, RotatingCertificates, SwitchingTls or SwitchingEndpoints.
    pub kind: OperationKind,

    /// Current stage, such as AddingPods, Syncing, MovingSlots, HandingOver or RemovingPods.
    pub stage: String,

    /// Units completed in this stage. Never decreases during a stage.
    pub done: i64,

    /// Units of this stage in total.
    pub total: i64,

    /// Unit of done and total, such as pods, shards or slots.
    pub unit: String,

    /// Stage and counter as text, such as MovingSlots 1200/4096.
    pub progress: String,

    /// Time at which the change began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,

    /// Time at which this stage began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage_since: Option<Time>,

    /// Amount of data in the slots that move. Present only while slots move. Estimated from the
    /// average size of a slot in each shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<OperationBytes>,
}

/// Amount of data in the slots that move.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct OperationBytes {
    /// Bytes moved so far.
    pub done: i64,

    /// Bytes to move in total.
    pub total: i64,

    /// Bytes moved per second, on average since the stage began.
    pub per_second: i64,
}

impl Operation {
    /// Creates an operation whose `progress` matches its other fields. `done` is at most `total`;
    /// both are counted in `unit`.
    pub fn new(
        kind: OperationKind,
        stage: &str,
        (done, total): (i64, i64),
        unit: &str,
        since: Option<Time>,
    ) -> Self {
        let progress = format!("{stage} {done}/{total}");
        let (stage, unit) = (stage.to_owned(), unit.to_owned());
        Self { kind, stage, done, total, unit, progress, since, stage_since: None, bytes: None }
    }

    /// Adds the amount of data that moves. `progress` shows it from 1 MiB on.
    #[must_use]
    pub fn with_bytes(mut self, bytes: OperationBytes) -> Self {
        const MIB: i64 = 1 << 20;
        if bytes.total >= MIB {
            let (done, total, rate) = (bytes.done / MIB, bytes.total / MIB, bytes.per_second / MIB);
            self.progress = format!("{}, {done}/{total} MiB, {rate} MiB/s", self.progress);
        }
        self.bytes = Some(bytes);
        self
    }
}

/// Kind of change.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[schemars(inline)]
pub enum OperationKind {
    /// Turning new Pods into a serving cluster.
    Forming,
    /// Adding shards or replicas.
    ScalingOut,
    /// Removing shards or replicas.
    ScalingIn,
    /// Replacing Pods for a new image or new settings.
    Upgrading,
    /// Moving Pods away from draining workers.
    Evacuating,
    /// Replacing lost members.
    Repairing,
    /// Distributing slots or primaries evenly.
    Rebalancing,
    /// Dropping all keys, as spec.purgeKeysOnRebalance requests.
    Purging,
    /// Loading new certificates on the nodes.
    RotatingCertificates,
    /// Switching the nodes from plain text to TLS, or back.
    SwitchingTls,
    /// Referring clients to host names instead of addresses, or back.
    SwitchingEndpoints,
}

impl fmt::Display for OperationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// Current state of one shard.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ShardTopology {
    /// Index of the shard, from 0. Its Pods have it in the label valkey.io/shard-index.
    pub shard: i32,

    /// Hash slots of the shard as ranges that include both ends, such as 0-5460 or 0-100 200. Empty
    /// if it has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub slots: String,

    /// Member that serves the slots. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<MemberRef>,

    /// Replicas of the primary, by Pod name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["pod"]))]
    pub replicas: Vec<ReplicaRef>,
}

/// Pod of a primary, and its worker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct MemberRef {
    /// Name of the Pod.
    pub pod: String,

    /// Worker (Kubernetes Node) on which the Pod runs.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker: String,
}

/// Pod of a replica, its worker, and whether it could take over.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ReplicaRef {
    /// Name of the Pod.
    pub pod: String,

    /// Worker (Kubernetes Node) on which the Pod runs.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker: String,

    /// Whether the replica has the data of the primary and follows it.
    pub in_sync: bool,
}

/// Returns the schema of the conditions. The list is keyed by type, so that several writers do not
/// overwrite the conditions of each other.
fn conditions(generator: &mut SchemaGenerator) -> Schema {
    let items = Condition::json_schema(generator);
    json_schema!({
        "type": "array",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["type"],
        "items": items
    })
}
