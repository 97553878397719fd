//! Status types for backups and restores. A lineage is a series of backups with no data loss between them. A
//! refill reloads a lost shard from a backup.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::embedded;
use super::import_status::{ImportStatus, ReadinessReport};
use super::journal_status::ContinuousStatus;
use super::verification_status::VerificationStatus;
use crate::model::quantity::format_count;
use crate::model::transfer::RestoreReason;

pub use super::transfer_run::TransferRun;

/// State of the backups.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct BackupStatus {
    /// Name of the running backup Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub running: Option<String>,

    /// Up to 20 stored backups as of the last success, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub recent: Vec<RecentBackup>,

    /// When the oldest stored backup finished, as of the last success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub oldest_finished_at: Option<Time>,

    /// The latest backup's lineage: the name of the first backup since the last loss, restore or
    /// empty start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<String>,

    /// Last backup of every other lineage, newest first. These are kept, and block restoring
    /// `latest`, until listed in `spec.backup.keep.released`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub held: Vec<HeldBackup>,

    /// Anomalies the last successful backup found in the storage, such as a future-dated name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub warnings: Vec<String>,

    /// Journal state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continuous: Option<ContinuousStatus>,

    /// When the next scheduled backup or retry is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub next_at: Option<Time>,

    /// Where a lost shard is refilled from. Follows `spec.backup.storage` once that has all the data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refill_from: Option<RefillFrom>,

    /// Why the last backup failed. Cleared on success.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,

    /// Why the newest backup failed verification. Cleared when the newest backup passes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_verification: Option<String>,

    /// Schedule and results of verifications.
    #[serde(default, skip_serializing_if = "VerificationStatus::is_empty")]
    pub verification: VerificationStatus,

    /// Value of the `valkey.io/backup` annotation when the last finished backup started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,

    /// When the last finished backup started, unless the journal requested it. Covers all earlier
    /// scheduled runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub last_scheduled: Option<Time>,

    /// Hash of the storage settings, used to detect changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<String>,

    /// Outcome of the last backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run: Option<TransferRun>,
}

impl BackupStatus {
    /// Whether a verification has found the newest backup damaged.
    pub fn is_newest_damaged(&self) -> bool {
        self.recent.first().is_some_and(|newest| self.verification.damaged.as_ref() == Some(&newest.name))
    }
}

/// Complete backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct RecentBackup {
    /// Backup name.
    pub name: String,

    /// Completion time.
    #[schemars(with = "embedded::Time")]
    pub finished_at: Time,

    /// Number of keys.
    pub keys: i64,

    /// Stored size.
    pub bytes: i64,

    /// `NAMESPACE/NAME` of the backed-up cluster, if different.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
}

/// Last backup of another lineage.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct HeldBackup {
    /// Backup name.
    pub name: String,

    /// Completion time.
    #[schemars(with = "embedded::Time")]
    pub finished_at: Time,

    /// Number of keys.
    pub keys: i64,

    /// Stored size.
    pub bytes: i64,

    /// `NAMESPACE/NAME` of the backed-up cluster, if different.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,

    /// What followed the backup: `ShardLost`, `WritesLost`, `Refilled`, `CopiesRepaired`, `KeysPurged`, `KeysVanished`,
    /// `Restored`, `RestoreIncomplete`, `Rewound`, `StartedEmpty` or `Unknown`. `OtherCluster` means another
    /// cluster shares the path.
    pub reason: String,

    /// Human-readable reason.
    pub message: String,
}

/// [`HeldBackup`] reason for a backup written by another cluster.
pub const OTHER_CLUSTER: &str = "OtherCluster";

/// Shards that are closed to users until their data is loaded.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct RestoreStatus {
    /// `Create` for a new cluster, or `ShardLost` for a refill or rewind.
    pub reason: RestoreReason,

    /// Indexes of the closed shards.
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub shards: Vec<i32>,

    /// When the first shard was closed.
    #[schemars(with = "embedded::Time")]
    pub since: Time,

    /// The running Pod's progress, such as `Copying 12000/50000 keys`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,

    /// Replication lag, while an import follows a responsive source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_bytes: Option<i64>,

    /// State of an import that follows its source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<ImportStatus>,

    /// New slot layout based on data size, applied before loading.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub layout: Vec<ShardSlots>,

    /// Why the last attempt failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,

    /// Outcome of the last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run: Option<TransferRun>,
}

/// A closed shard's target slots.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(inline)]
pub struct ShardSlots {
    /// Shard index.
    pub shard: i32,

    /// Slots as inclusive ranges, such as `0-100 200`.
    pub slots: String,
}

/// Result of a restore.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct LastRestore {
    /// When the shards opened.
    #[schemars(with = "embedded::Time")]
    pub finished_at: Time,

    /// Backup name, RDB files or server address. Omitted if no load completed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub source: String,

    /// Time up to which the journal was replayed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point_in_time: Option<String>,

    /// Number of keys loaded.
    pub keys: i64,

    /// Number of snapshot keys skipped by `excludeKeys` and `sourceDatabases`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excluded_keys: Option<i64>,

    /// Result of comparing the loaded keys with the source, or why they were not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparison: Option<String>,

    /// Writes seen while following the source that would fail on a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readiness: Option<ReadinessReport>,

    /// Why keys may be missing or out of date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,

    /// True if all data was loaded despite a warning.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub complete: bool,

    /// True if `spec.restore` was removed before loading finished.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,

    /// True if this was a rewind.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rewound: bool,

    /// `NAMESPACE/NAME` of the backed-up cluster, if different.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
}

impl LastRestore {
    /// Whether all source data was loaded: either there is no warning, or `complete` is set despite one.
    pub fn is_complete(&self) -> bool {
        self.complete || self.warning.is_none()
    }

    /// Returns what was loaded, such as `1200 keys from NAME`.
    pub fn summary(&self) -> String {
        let origin = self.cluster.as_ref().map_or_default(|cluster| format!(" of {cluster}"));
        let journal = self.point_in_time.as_ref().map(|time| format!(" and its journal up to {time}"));
        let excluded = self.excluded_keys.map(|keys| format!(", not counting {keys} excluded by the spec"));
        let (journal, excluded) = (journal.unwrap_or_default(), excluded.unwrap_or_default());
        format!("{} from {}{origin}{journal}{excluded}", format_count(self.keys, "key"), self.source)
    }
}

/// Source of a refill.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(inline)]
pub struct RefillFrom {
    /// Storage settings, as JSON.
    pub storage: String,

    /// Name of the newest backup there.
    pub backup: String,
}
