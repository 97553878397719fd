//! The status of a `ValkeyCluster`: what the operator reports. Plain data, no decisions.
//!
//! No field changes while the cluster does not (lag and memory are metrics), so a settled cluster
//! causes no writes. Lists that grow with the cluster are atomic, because `managedFields` would
//! repeat the key of each entry.

use std::collections::BTreeMap;
use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::balance::BalanceStatus;
use super::networking::AddressesSpec;
use super::transfer_status::{BackupStatus, LastRestore, LastVerification, RestoreStatus};

/// State of the cluster as last observed. Written by the operator only.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ValkeyClusterStatus {
    /// The generation of the spec that this status describes. It is -1 until the operator has seen
    /// the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// The health of the cluster. It is `Initializing` while the cluster is first created, and
    /// `Reconciling` while a change is under way. It is `Ready` exactly while the condition `Ready`
    /// is True: the cluster serves and is as the spec says. `Degraded` means that the cluster
    /// serves only in part, or with fewer copies than the spec asks for. `Failed` means that the
    /// spec cannot be used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<State>,

    /// The reason for the state, as one CamelCase word. It is the reason of the condition
    /// `Degraded` if there is one, else that of `Ready`, else that of `Progressing`. While the
    /// cluster is paused, it is `Paused`.
    ///
    /// A cluster can be Ready and still show a mistake here that harms no client, such as
    /// `SettingRefused`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,

    /// What the reason means for this cluster, and what to do, if anything.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,

    /// The number of shards that own slots.
    #[serde(default)]
    pub shards: i32,

    /// The number of shards that have a serving primary and every wanted replica in sync.
    #[serde(default)]
    pub ready_shards: i32,

    /// The number of Pods of the cluster, primaries included.
    #[serde(default)]
    pub replicas: i32,

    /// The label selector of the Pods that run a primary. It matches one Pod for each shard, as
    /// autoscalers need it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,

    /// Which addresses the nodes are to give to clients: `spec.networking.addresses`, or what the
    /// cluster uses without that field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addresses: Option<AddressesSpec>,

    /// What to give to a client outside Kubernetes, as `HOST:PORT`. The field appears when all
    /// nodes can be reached as `spec.networking.external` says, and is absent without that field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub endpoints: Vec<String>,

    /// Whether slots have ever been assigned. It never returns to false: from then on the operator
    /// repairs the cluster, and does not form it again.
    #[serde(default)]
    pub formed: bool,

    /// The number of shards and the revision of the Pods for which the data is distributed, such as
    /// `3/0f3a5b7c9d1e`. The operator updates it when a change of the spec is complete. With
    /// `spec.purgeKeysOnRebalance`, it does so as soon as the keys are deleted, so that one change
    /// deletes them only once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<String>,

    /// The conditions of the cluster. `Ready`, `Progressing`, `ClusterFormed` and `SlotsAssigned`
    /// are listed whether they are True or not, and so are `UsersReady` with `spec.users`, `BackupReady`
    /// with `spec.backup`, and `ContinuousBackupReady` with `spec.backup.continuous`. The others exist only while they are True. Among them are
    /// `Degraded`, `Paused`, and notices such as `KnownFault`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "conditions_schema")]
    pub conditions: Vec<Condition>,

    /// The change that is under way. The field is absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,

    /// What the operator waits for before it continues. The list has at most eight entries, and the
    /// next one comes first. Their reasons are the stages of `status.operation.stage`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub waiting: Vec<DelayedStep>,

    /// The steps that are necessary, but that the operator does not take now. The list has at most
    /// eight entries, and those that need your action come first. Their reasons are those of the
    /// condition `Degraded`, or delays such as `DisruptionBudget`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub refused: Vec<DelayedStep>,

    /// The last loss of data. It stays until the next one, also when the cluster is Ready again.
    /// The field is absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_loss: Option<DataLoss>,

    /// The wanted owners of the slots. The field is absent without `spec.balance`, and until that
    /// has first moved slots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance: Option<BalanceStatus>,

    /// The state of the backups. The field is absent without `spec.backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,

    /// The shards that are closed to users until their data is loaded. The field is absent while
    /// all are open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreStatus>,

    /// The end of the last restore, import or refill. The field is absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_restore: Option<LastRestore>,

    /// The result of the last verification that the annotation `valkey.io/verify-backup` has
    /// requested. The field is absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_verification: Option<LastVerification>,

    /// The result of the hand-over that the annotation `valkey.io/hand-over` requests. The field is
    /// absent without that annotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hand_over: Option<HandOver>,

    /// The result for each node id that the annotation `valkey.io/gone` declares dead. The field is
    /// absent without that annotation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["node"]))]
    pub gone: Vec<GoneNode>,

    /// The function libraries that all primaries have. It maps the name of each to the first 16
    /// hexadecimal digits of the SHA-256 of its text. A change on some primaries reaches the others
    /// within a minute.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "functions_schema")]
    pub functions: BTreeMap<String, String>,

    /// The shards, each with its slots and with the Pods and workers that serve them. The workers
    /// are left out if their names add up to more than 384 KiB, which takes over 1,500 Pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub topology: Vec<ShardTopology>,
}

fn functions_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "x-kubernetes-map-type": "atomic",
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
    /// The index of the shard concerned. The field is absent if the entry is not about a single
    /// shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<i32>,

    /// The reason, as one CamelCase word.
    pub reason: String,

    /// What the operator waits for, or what would make the step possible.
    pub message: String,
}

/// Loss of data. Losses of the same kind within a minute count as one.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct DataLoss {
    /// The time at which the slots were served again without the lost data, or at which a former
    /// primary returned with it.
    pub time: Time,

    /// The kind of loss. `ShardLost` means that all keys of the slots are gone, and `WritesLost`
    /// that their last writes are. `KeysPurged` means that the keys were deleted as
    /// `spec.purgeKeysOnRebalance` requests. Losses of the same kind within a minute count as one.
    pub reason: String,

    /// The hash slots concerned, as ranges that include both ends, such as `0-5460`.
    pub slots: String,

    /// What has happened.
    pub message: String,

    /// The newest backup from before the loss. It is not deleted until you release it. The field is
    /// absent if the cluster had no backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
}

/// Hand-over that a user requested.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct HandOver {
    /// The value of the annotation. The operator carries out each request once. To repeat one,
    /// remove the annotation first.
    pub request: String,

    /// The state of the request. It is `Pending` until the hand-over is `Done`. `Refused` means
    /// that it is impossible, and that you have to correct the annotation.
    pub state: HandOverState,

    /// The Pod that was the primary when the request was recorded.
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
    /// The id of the node.
    pub node: String,

    /// The result of the declaration. With `Believed`, the operator treats the node as dead.
    /// `Refused` means that the node responds, that other nodes reach it, or that its Pod exists.
    /// `Unknown` means that no node lists the id, which is already forgotten or misspelled.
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
    /// The kind of change.
    ///
    /// `Forming` turns new Pods into a serving cluster. `ScalingOut` adds shards or replicas, and
    /// `ScalingIn` removes them. `Upgrading` replaces Pods for a new image or new settings.
    /// `Evacuating` moves members away from a worker, and `Repairing` replaces lost members.
    /// `Rebalancing` spreads slots, load or primaries evenly. `Purging` deletes all keys, as
    /// `spec.purgeKeysOnRebalance` requests.
    ///
    /// `RotatingCertificates` loads new certificates on the nodes. `SwitchingTls` switches from
    /// plain text to TLS or back, and `SwitchingEndpoints` between addresses, host names and
    /// outside names.
    ///
    /// `Restoring` loads a backup or imports a server. `BackingUp` is shown while a backup or
    /// its verification is all that happens, and the cluster stays Ready during it.
    pub kind: OperationKind,

    /// The current stage of the change.
    ///
    /// Members arrive in three stages: Pods are created and started (`AddingPods`), their nodes
    /// join the cluster (`JoiningNodes`), and replicas copy their primaries (`Syncing`). They leave
    /// in two: a replica takes over from a primary (`HandingOver`), and members are removed
    /// (`RemovingPods`).
    ///
    /// Slots get an owner in `AssigningSlots`, and migrate between shards in `MovingSlots`. In
    /// `DroppingKeys`, all keys are deleted. In `Agreeing`, the nodes converge to the same view of
    /// the cluster. In `Electing`, a shard has no primary and elects one.
    ///
    /// The nodes load certificates in `LoadingCertificates`, change between plain text and TLS in
    /// `SwitchingTls`, and change between addresses and host names in `SwitchingEndpoints`. The
    /// stage is `Paused` while the cluster is paused.
    ///
    /// A backup or restore is `Preparing` until its Pod has connected. A whole backup is read
    /// once to check it in `Verifying`. Keys are read or loaded in `Copying`, the segments of a journal
    /// are applied in `Replaying`, and an import applies later
    /// writes in `Following`.
    pub stage: String,

    /// The units that are complete in this stage. The number decreases only when a backup or
    /// restore begins again.
    pub done: i64,

    /// The units of this stage in total.
    pub total: i64,

    /// What `done` and `total` count, such as `pods`, `shards` or `slots`.
    pub unit: String,

    /// The stage and its counter as text, such as `MovingSlots 2048/4096, 384/768 MiB, 96 MiB/s`.
    pub progress: String,

    /// The time at which the change began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,

    /// The time at which this stage began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage_since: Option<Time>,

    /// The amount of data in the slots that move, estimated from the average size of a slot in each
    /// shard. The field is present only while slots move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<OperationBytes>,
}

/// Amount of data in the slots that move.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct OperationBytes {
    /// The bytes that have moved so far.
    pub done: i64,

    /// The bytes to move in total.
    pub total: i64,

    /// The bytes moved per second, on average since the stage began.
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
    /// Loading a backup or the data of a server into closed shards.
    Restoring,
    /// Making a backup.
    BackingUp,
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
    /// The index of the shard, from 0. Its Pods have it in the label `valkey.io/shard-index`.
    pub shard: i32,

    /// The hash slots of the shard, as ranges that include both ends, such as `0-5460` or
    /// `0-100 200`. The field is absent if the shard has none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub slots: String,

    /// The member that serves the slots. The field is absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary: Option<MemberRef>,

    /// The replicas of the primary.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub replicas: Vec<ReplicaRef>,
}

/// Pod of a primary, and its worker.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct MemberRef {
    /// The name of the Pod.
    pub pod: String,

    /// The worker (Kubernetes node) on which the Pod runs.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker: String,
}

/// Pod of a replica, its worker, and whether it could take over.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ReplicaRef {
    /// The name of the Pod.
    pub pod: String,

    /// The worker (Kubernetes node) on which the Pod runs.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker: String,

    /// Whether the replica has the data of the primary and follows it.
    pub in_sync: bool,
}

/// Returns the schema of the conditions. The list is keyed by type, so that several writers do not
/// overwrite the conditions of each other.
fn conditions_schema(generator: &mut SchemaGenerator) -> Schema {
    let items = Condition::json_schema(generator);
    json_schema!({
        "type": "array",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["type"],
        "items": items
    })
}
