//! The parts of the status about backups and restores. Plain data, no decisions.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::import_status::{ImportStatus, ReadinessReport};
use super::journal_status::ContinuousStatus;
pub use super::transfer_run::TransferRun;

/// State of the backups.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct BackupStatus {
    /// The name of the Pod that makes a backup now. The field is absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<String>,

    /// The newest backups in the storage as of the last successful one, at most 20 and the newest
    /// first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub recent: Vec<RecentBackup>,

    /// The lineage of the newest backup: the name of the first backup since the last loss, restore or
    /// empty start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<String>,

    /// The last backups of other lineages in the folder, the newest first. They are not deleted, and a
    /// restore of `latest` stops, until `spec.backup.keep.released` names them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub held: Vec<HeldBackup>,

    /// What else the last successful backup has found in the folder, such as a name from the future.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub warnings: Vec<String>,

    /// The state of the journal. The field is absent without `spec.backup.continuous`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continuous: Option<ContinuousStatus>,

    /// The time at which the next backup is due, by the schedule or after a failure. The field is
    /// absent if backups are made only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_at: Option<Time>,

    /// Why the last backup has failed. The field is absent after a success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,

    /// The value of the annotation `valkey.io/backup` when the last backup that has ended was
    /// started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,

    /// The time at which that backup was started, unless the journal has asked for it. It stands for all
    /// earlier times of the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_scheduled: Option<Time>,

    /// A hash of its storage, by which the operator notices another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<String>,

    /// How that backup has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run: Option<TransferRun>,
}

/// Complete backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct RecentBackup {
    /// The name of the backup, for `spec.restore.backup.name`.
    pub name: String,

    /// The time at which it was complete.
    pub finished_at: Time,

    /// The number of its keys.
    pub keys: i64,

    /// Its size in the storage, in bytes.
    pub bytes: i64,

    /// `NAMESPACE/NAME` of the cluster that has made it. The field is absent if this cluster has that
    /// namespace and name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
}

/// Last backup of another lineage.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct HeldBackup {
    /// The name of the backup, for `spec.restore.backup.name`.
    pub name: String,

    /// The time at which it was complete.
    pub finished_at: Time,

    /// The number of its keys.
    pub keys: i64,

    /// Its size in the storage, in bytes.
    pub bytes: i64,

    /// `NAMESPACE/NAME` of the cluster that has made it. The field is absent if this cluster has that
    /// namespace and name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,

    /// What came after it: `ShardLost`, `WritesLost`, `KeysPurged`, `KeysVanished`, `Restored`,
    /// `RestoreIncomplete`, `StartedEmpty` or `Unknown`. `OtherCluster` means that another cluster
    /// shares the folder.
    pub reason: String,

    /// The reason as a sentence.
    pub message: String,
}

/// The reason of a [`HeldBackup`] of another cluster.
pub const OTHER_CLUSTER: &str = "OtherCluster";

/// Verification of a backup that has ended.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct LastVerification {
    /// The value of the annotation.
    pub request: String,

    /// The name of the backup.
    pub backup: String,

    /// `Intact`, `Damaged`, or `Failed` if the backup could not be checked.
    pub result: VerificationResult,

    /// The result as a sentence.
    pub message: String,

    /// How its Pod has ended. A verification is not repeated.
    pub run: TransferRun,
}

/// Result of a verification.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub enum VerificationResult {
    /// Every byte is as it was written.
    Intact,
    /// A file is missing or was changed.
    Damaged,
    /// The backup could not be checked.
    Failed,
}

/// Shards that are closed to users until their data is loaded.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct RestoreStatus {
    /// Why the shards are closed. `Create` is a new cluster with `spec.restore`, and `ShardLost` a
    /// refill after the loss of all copies.
    pub reason: RestoreCause,

    /// The indexes of the closed shards.
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub shards: Vec<i32>,

    /// The time at which the first of them was closed.
    pub since: Time,

    /// How far the Pod is, such as `Copying 12000/50000 keys`. The field is absent while none runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,

    /// The bytes of writes to the imported server that are not applied yet. The field is present
    /// only while an import follows and its source replies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_bytes: Option<i64>,

    /// The state of an import that follows its source. The field is absent for any other load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<ImportStatus>,

    /// The slot layout that was chosen from the sizes of the data. The shards are loaded after their
    /// slots have moved. The field is absent if they keep the slots that they have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub layout: Vec<ShardSlots>,

    /// Why the last run has failed. The field is absent if it has not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,

    /// How the last run has ended. The field is absent during the first one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run: Option<TransferRun>,
}

/// Slots that a closed shard is to have.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(inline)]
pub struct ShardSlots {
    /// The index of the shard.
    pub shard: i32,

    /// Its slots, such as `0-5460 6000`.
    pub slots: String,
}

/// Why shards are closed.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub enum RestoreCause {
    /// The cluster is new, and has `spec.restore`.
    Create,
    /// They have lost all copies.
    ShardLost,
}

/// The opening of closed shards.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct LastRestore {
    /// The time at which the shards were opened.
    pub finished_at: Time,

    /// The name of the backup, the RDB files, or the address of the server. The field is absent if nothing was
    /// loaded to the end.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub source: String,

    /// The time up to which a journal was replayed after that backup. The field is absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point_in_time: Option<String>,

    /// The number of keys that were loaded.
    pub keys: i64,

    /// The number of keys in the snapshots that `excludeKeys` and `sourceDatabases` have left out. The field is
    /// absent if there were none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excluded_keys: Option<i64>,

    /// The result of comparing key counts and a sample of values with the source at the cut-over of an import.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparison: Option<String>,

    /// The writes that would fail on a cluster, as an import has seen them while it followed its source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readiness: Option<ReadinessReport>,

    /// Why the shards may have fewer or older keys than you expect. The field is absent otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,

    /// True if all data of the source was loaded although there is a warning.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub complete: bool,

    /// True if `spec.restore` was removed before the cluster was loaded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,

    /// `NAMESPACE/NAME` of the cluster that has made the backup. The field is absent if this cluster
    /// has that namespace and name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
}

impl LastRestore {
    /// Whether all data of the source was loaded.
    pub fn is_complete(&self) -> bool {
        self.complete || self.warning.is_none()
    }

    /// Returns what was loaded, such as `1200 keys from NAME`.
    pub fn summary(&self) -> String {
        let maker = self.cluster.as_ref().map(|cluster| format!(" of {cluster}")).unwrap_or_default();
        let journal = self.point_in_time.as_ref().map(|time| format!(" and its journal up to {time}"));
        let excluded = self.excluded_keys.map(|keys| format!(", without {keys} that the spec leaves out"));
        let (journal, excluded) = (journal.unwrap_or_default(), excluded.unwrap_or_default());
        format!("{} keys from {}{maker}{journal}{excluded}", self.keys, self.source)
    }
}
