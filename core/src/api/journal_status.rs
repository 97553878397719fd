//! The part of the status about the continuous backup. Plain data, no decisions.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::transfer_run::TransferRun;

/// The type of the condition that says whether all writes are being stored.
pub const CONTINUOUS_BACKUP_READY: &str = "ContinuousBackupReady";

/// State of the continuous backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ContinuousStatus {
    /// The name of the Pod that records the journal. The field is absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,

    /// The earliest time for `spec.restore.backup.pointInTime`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_restorable_time: Option<Time>,

    /// The latest time that is known to be restorable. While the journal works, it is updated only every
    /// 30 s, and later times can be restored as well.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_restorable_time: Option<Time>,

    /// The periods between those two times that cannot be restored, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub gaps: Vec<Period>,

    /// The last calls of `FLUSHALL` and `FLUSHDB` that a restore can undo, at most 32 and the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub flushes: Vec<Flush>,

    /// Why the last Pod has failed. The field is absent once another one works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,

    /// How that Pod has ended. The next one starts at once after the first failure, and later after 5 s to
    /// 1 min.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run: Option<TransferRun>,
}

/// Period of time.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(inline)]
pub struct Period {
    /// The last restorable time before it.
    pub from: Time,

    /// The first restorable time after it.
    pub until: Time,
}

/// Deletion of all keys.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(inline)]
pub struct Flush {
    /// `FLUSHALL` or `FLUSHDB`.
    pub command: String,

    /// The value for `spec.restore.backup.pointInTime` that gives the data from just before it.
    pub before: String,
}

impl ContinuousStatus {
    /// Returns the first and the last time of each period that can be restored, the oldest first.
    pub fn windows(&self) -> Vec<(&Time, &Time)> {
        let starts = self.first_restorable_time.iter().chain(self.gaps.iter().map(|gap| &gap.until));
        starts.zip(self.gaps.iter().map(|gap| &gap.from).chain(&self.last_restorable_time)).collect()
    }
}
