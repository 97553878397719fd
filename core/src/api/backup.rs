//! `spec.backup`: where backups go, when they are made, and how many stay.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use k8s_openapi::api::core::v1::ResourceRequirements;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::storage::desired_storage;
pub use super::storage::{ClaimSpec, EncryptionSpec, S3Spec, StorageSpec};
use crate::model::ClusterKey;
use crate::model::transfer::{BackupSettings, Consistency, PodSettings, Retention};

/// Backups of the cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BackupSpec {
    /// Where the backups are kept. A backup is made at once when this is new or changes, which
    /// tests it. Backups in a former storage stay there.
    pub storage: StorageSpec,

    /// When backups are made, in UTC and in the notation of a CronJob, such as `0 */6 * * *` or `@daily`.
    /// Without it, they are made only on request: by `kubectl valkey backup now`, or by a new value
    /// of the annotation `valkey.io/backup`. Times that were missed give one backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub schedule: Option<String>,

    /// Which backups stay. After each backup, those beyond both limits are deleted, unless they are
    /// pinned or held. A cluster deletes only backups that it has made itself, not those of an earlier
    /// cluster of its name.
    #[serde(default)]
    pub keep: KeepSpec,

    /// With `Shard`, the default, each shard is saved as of a moment of its own. With `Cluster`,
    /// all shards are saved as of one moment, for which writes pause for some milliseconds.
    #[serde(default)]
    pub consistency: ConsistencySpec,

    /// Also stores every write between the backups, in a journal. A lost shard or a lost cluster then
    /// comes back with everything up to the last stored write, a new cluster can be restored to any
    /// point in time, and `WAITAOF 0 1 TIMEOUT` waits until a write is stored. It needs Valkey 8.1 or
    /// newer. The default is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub continuous: bool,

    /// The seconds for which the journal collects writes before it stores them as one object, from 1 to
    /// 60. That many seconds of writes can be lost, except for those that `WAITAOF` has confirmed. The
    /// default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 60))]
    pub continuous_interval_seconds: Option<i32>,

    /// What happens to a shard that has lost all its copies. With `StartEmpty`, it serves again at once,
    /// without keys. With `Refill`, it is closed to users until it is loaded from the newest intact backup
    /// of this cluster and from the journal. Without a journal, its later writes are lost, and keys that
    /// were deleted since then return. The default is `Refill` with `continuous`, and otherwise `StartEmpty`.
    #[serde(default, skip_serializing_if = "ShardLossSpec::is_unset")]
    pub on_shard_loss: ShardLossSpec,

    /// The ServiceAccount of the Pods of backups and of the journal. Use it instead of the `secretName` of a
    /// bucket for IAM roles for service accounts, EKS Pod Identity, or the workload identity of GKE or
    /// AKS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// The CPU and memory of those Pods. By default each requests 100m of CPU and 128Mi of memory, and its
    /// memory limit is 1Gi. The journal buffers writes in a quarter of that. A backup needs 64Mi, and 24Mi for each shard that it reads at a time: at most
    /// eight, or all with `consistency: Cluster`. With 64Mi for each, it uploads four parts at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "super::spec::resources_schema")]
    pub resources: Option<ResourceRequirements>,
}

/// Which backups stay.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KeepSpec {
    /// The number of the newest backups that stay, from 1 to 10000. The default is 7.
    #[serde(default = "default_last")]
    #[schemars(range(min = 1, max = 10000))]
    pub last: i32,

    /// The age in days up to which all backups stay, from 0 to 36500. The default is 0.
    #[serde(default)]
    #[schemars(range(min = 0, max = 36500))]
    pub days: i32,

    /// The names of backups that are never deleted, as `kubectl valkey backup pin` sets them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 64)), extend("x-kubernetes-list-type" = "set"))]
    pub pinned: Vec<String>,

    /// The names of backups in `status.backup.held` that you no longer need, as
    /// `kubectl valkey backup release` sets them. A new backup records that in the storage. From then
    /// on the limits apply to them, and a restore of `latest` ignores them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 64)), extend("x-kubernetes-list-type" = "set"))]
    pub released: Vec<String>,
}

impl Default for KeepSpec {
    fn default() -> Self {
        Self { last: default_last(), days: 0, pinned: Vec::new(), released: Vec::new() }
    }
}

fn default_last() -> i32 {
    7
}

/// What the shards of a backup have in common.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsistencySpec {
    /// Each shard is of a moment of its own.
    #[default]
    Shard,
    /// All shards are of one moment.
    Cluster,
}

/// What happens to a shard that has lost all its copies.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ShardLossSpec {
    /// It serves again without keys.
    StartEmpty,
    /// It is loaded from the newest backup.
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

pub(super) fn desired_backup(spec: &BackupSpec, key: &ClusterKey) -> Result<BackupSettings, String> {
    Ok(BackupSettings {
        storage: desired_storage(&spec.storage, key).map_err(|why| format!("spec.backup.{why}"))?,
        schedule: spec.schedule.clone(),
        keep: Retention {
            last: spec.keep.last.max(1).unsigned_abs(),
            days: spec.keep.days.max(0).unsigned_abs(),
            pinned: spec.keep.pinned.iter().cloned().collect(),
            released: spec.keep.released.iter().cloned().collect(),
        },
        consistency: match spec.consistency {
            ConsistencySpec::Shard => Consistency::Shard,
            ConsistencySpec::Cluster => Consistency::Cluster,
        },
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
