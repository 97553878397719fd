//! Status types for continuous backup.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::embedded;
use super::transfer_run::TransferRun;

/// Condition type that reports whether all writes are being stored.
pub const CONTINUOUS_BACKUP_READY: &str = "ContinuousBackupReady";

/// State of the continuous backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ContinuousStatus {
    /// Name of the journal Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,

    /// Earliest valid `pointInTime` for a restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub first_restorable_time: Option<Time>,

    /// Latest time known to be restorable. Lags a healthy journal by up to 30 s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<embedded::Time>")]
    pub last_restorable_time: Option<Time>,

    /// A restorable time in milliseconds, while the journal covers no whole second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only_restorable_time: Option<String>,

    /// Last segment known to be stored, as `RUN/NUMBER`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_segment: Option<String>,

    /// Periods that cannot be restored, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub gaps: Vec<Period>,

    /// Recent periods whose writes have no timestamps, as `FROM/UNTIL`. Only their ends can be restored exactly.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub untimed: Vec<String>,

    /// Up to 32 recent flushes that a restore can undo, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub flushes: Vec<Flush>,

    /// Estimated downtime of a rewind, by the backup that it starts from, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub rewind_downtimes: Vec<RewindDowntime>,

    /// Why the last Pod failed. Cleared on recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,

    /// The failed Pod's outcome. The first retry is immediate; later ones back off from 5 s to 1
    /// min.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_run: Option<TransferRun>,
}

/// Period of time.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(inline)]
pub struct Period {
    /// Last restorable time before the gap.
    #[schemars(with = "embedded::Time")]
    pub from: Time,

    /// First restorable time after the gap.
    #[schemars(with = "embedded::Time")]
    pub until: Time,
}

/// Deletion of all keys.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[schemars(inline)]
pub struct Flush {
    /// `FLUSHALL` or `FLUSHDB`.
    pub command: String,

    /// The `pointInTime` just before the flush.
    pub before: String,
}

/// Estimate for the times from one backup to the next.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct RewindDowntime {
    /// First such time.
    #[schemars(with = "embedded::Time")]
    pub from: Time,

    /// Downtime for the first time.
    pub min_seconds: i64,

    /// Downtime for the last time.
    pub max_seconds: i64,
}

impl ContinuousStatus {
    /// Returns the start and end of each restorable window, oldest first.
    pub fn windows(&self) -> Vec<(&Time, &Time)> {
        let starts = self.first_restorable_time.iter().chain(self.gaps.iter().map(|gap| &gap.until));
        starts.zip(self.gaps.iter().map(|gap| &gap.from).chain(&self.last_restorable_time)).collect()
    }
}
