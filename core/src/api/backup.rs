//! `spec.backup`: backup storage, schedule and retention.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use k8s_openapi::api::core::v1::ResourceRequirements;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::storage::desired_storage;
pub use super::storage::{ClaimSpec, EncryptionSpec, S3Spec, StorageSpec};
use crate::model::ClusterKey;
pub use crate::model::transfer::Consistency as ConsistencySpec;
use crate::model::transfer::{BackupSettings, PodSettings, Retention};

/// Backups of the cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BackupSpec {
    /// Backup destination: exactly one of `s3`, `gcs`, `azure` and `persistentVolumeClaim`. Setting
    /// or changing it triggers a backup. Existing backups are not moved.
    pub storage: StorageSpec,

    /// Cron schedule in UTC, such as `0 */6 * * *`, `@daily` or `@every 90m`. Missed runs trigger a
    /// single catch-up backup. If unset, backups only run on demand (`valkey.io/backup`
    /// annotation).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub schedule: Option<String>,

    /// Retention policy. After each backup, those outside both limits are deleted, unless they are
    /// pinned, held, the last verified one, or from an earlier cluster of the same name.
    #[serde(default)]
    pub keep: KeepSpec,

    /// Whether to verify the first backup in a storage, and then the latest one with its journal once a week
    /// (default true). A verification reads every byte from the storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verify: Option<bool>,

    /// `Shard` (default) snapshots each shard independently. `Cluster` pauses writes for a few
    /// milliseconds to snapshot all shards at the same instant.
    #[serde(default)]
    pub consistency: ConsistencySpec,

    /// Also records every write in a journal, for point-in-time recovery. `WAITAOF 0 1 TIMEOUT`
    /// then waits until a write is stored. Requires Valkey 8.1 or newer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub continuous: bool,

    /// How often the journal is stored (default 1). Writes in this interval can be lost unless
    /// `WAITAOF` confirmed them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 60))]
    pub continuous_interval_seconds: Option<i32>,

    /// How a shard recovers from losing all copies. `StartEmpty` serves immediately, without keys.
    /// `Refill` first loads the latest intact backup and any journal; later writes and deletions
    /// are lost. Defaults to `Refill` with `continuous`, otherwise `StartEmpty`. `Refill` is
    /// incompatible with `purgeKeysOnRebalance`. The update that enables `continuous` must change
    /// or remove an existing `StartEmpty`; you can set it again afterwards.
    #[serde(default, skip_serializing_if = "ShardLossSpec::is_unset")]
    pub on_shard_loss: ShardLossSpec,

    /// ServiceAccount for backup and journal Pods, to use IRSA, EKS Pod Identity, or GKE or AKS
    /// workload identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// Resources for backup and journal Pods. By default they request 100m CPU and 128Mi, with a
    /// 1Gi limit (minimum 32Mi), a quarter of which buffers the journal. A backup reads one shard
    /// per 128Mi in parallel, up to 64, or eight per core of a CPU limit. `consistency: Cluster`
    /// reads all, and needs 64Mi plus 24Mi per shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "super::spec::resources_schema")]
    pub resources: Option<ResourceRequirements>,
}

/// Retention policy.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KeepSpec {
    /// Number of recent backups to keep (default 7).
    #[serde(default = "default_keep_last")]
    #[schemars(range(min = 1, max = 10000))]
    pub last: i32,

    /// Keeps backups up to this age (default 0), and with `continuous`, a recovery window this long.
    #[serde(default)]
    #[schemars(range(min = 0, max = 36500))]
    pub days: i32,

    /// Names of backups that are never deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 64)), extend("x-kubernetes-list-type" = "set"))]
    pub pinned: Vec<String>,

    /// Names from `status.backup.held` that you no longer need. Once a new backup records this,
    /// retention applies to them and `latest` ignores them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 64)), extend("x-kubernetes-list-type" = "set"))]
    pub released: Vec<String>,
}

impl Default for KeepSpec {
    fn default() -> Self {
        Self { last: default_keep_last(), days: 0, pinned: Vec::new(), released: Vec::new() }
    }
}

fn default_keep_last() -> i32 {
    7
}

/// What happens to a shard that has lost all its copies.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ShardLossSpec {
    /// The shard restarts empty.
    StartEmpty,
    /// The shard loads the latest backup.
    Refill,
    /// The field is absent.
    #[default]
    #[serde(skip)]
    Unset,
}

impl ShardLossSpec {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    fn is_unset(&self) -> bool {
        *self == Self::Unset
    }
}

/// Converts `spec.backup` and fills in the defaults. Fails with a user-facing message if the storage is invalid.
pub(super) fn desired_backup(spec: &BackupSpec, key: &ClusterKey) -> Result<BackupSettings, String> {
    Ok(BackupSettings {
        storage: desired_storage(&spec.storage, key).map_err(|why| format!("spec.backup.{why}"))?,
        schedule: spec.schedule.clone(),
        keep: Retention {
            last: spec.keep.last.max(1).unsigned_abs(),
            days: spec.keep.days.max(0).unsigned_abs(),
            pinned: spec.keep.pinned.iter().cloned().collect(),
            released: spec.keep.released.iter().cloned().collect(),
            last_good: None,
        },
        verifies: spec.verify.unwrap_or(true),
        consistency: spec.consistency,
        refills: match spec.on_shard_loss {
            ShardLossSpec::StartEmpty => false,
            ShardLossSpec::Refill => true,
            ShardLossSpec::Unset => spec.continuous,
        },
        journal_interval_ms: spec
            .continuous
            .then(|| spec.continuous_interval_seconds.unwrap_or(1).clamp(1, 60).unsigned_abs() * 1000),
        pod: PodSettings {
            service_account: spec.service_account_name.clone(),
            resources: spec.resources.clone(),
        },
    })
}
