//! Report types and conversion helpers.

use std::collections::BTreeMap;

use crate::api::{StatusReason, ValkeyClusterStatus};
use crate::model::advice::{Advice, Remedy};
use crate::model::balance::LoadFacts;
use crate::model::event::EventNote;
use crate::model::offset_log::Lag;
use crate::model::{PodName, Shard, WorkerName};

/// The status, events and metrics from one reconciliation pass.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// Status to write, if it differs from the previous one.
    pub status: ValkeyClusterStatus,
    /// Events for users.
    pub events: Vec<EventNote>,
    /// Values for the metrics.
    pub gauges: Gauges,
    /// The number of data losses in this pass, excluding deliberate ones (`spec.purgeKeysOnRebalance`).
    pub unwanted_losses: usize,
    /// The cluster's measured load, for the metrics and for `kubectl valkey`; `None` while it is unknown.
    pub load: Option<LoadFacts>,
    /// The problems that the `Degraded` condition lists, worst first.
    pub problems: Vec<Problem>,
    /// The fixes that `status.refused` suggests.
    pub refusal_remedies: Vec<Remedy>,
}

/// One cluster's gauges. The maps always contain the same keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gauges {
    /// Desired shards by state: `ready`, `short` (missing replicas) or `lost` (no responsive primary).
    pub shards: BTreeMap<String, i64>,
    /// Pods by state: `ready`, `joining` (responds but does not serve yet), `silent` (running but unresponsive),
    /// `pending`, `ended` (exited) or `leaving` (terminating).
    pub members: BTreeMap<String, i64>,
    /// The highest primary count on any worker, minus the lowest on a schedulable worker.
    pub worker_spread: i64,
    /// The shards that reject or stall writes, each with the reason.
    pub failing_writes: BTreeMap<Shard, StatusReason>,
    /// The number of separate crashes and unplanned failovers in the last hour.
    pub recent_failures: i64,
    /// Primaries whose fence has tripped.
    pub tripped_fences: i64,
    /// Certificate expiry as a Unix timestamp in seconds; `None` without TLS.
    pub certificate_expires: Option<i64>,
    /// The state of the backups; `None` without `spec.backup`.
    pub backup: Option<BackupGauges>,
    /// The age in seconds of the oldest write that is not stored; `None` without a journal.
    pub journal_lag: Option<i64>,
    /// The age in seconds of the oldest write that `WAITAOF` would not confirm; `None` without a journal.
    pub unconfirmed_write_age: Option<i64>,
    /// The lag of each replica.
    pub replica_lags: Vec<ReplicaLag>,
}

/// How far a replica is behind its primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLag {
    /// The replica's shard.
    pub shard: Shard,
    /// Its Pod.
    pub pod: PodName,
    /// Its worker.
    pub worker: WorkerName,
    /// The lag.
    pub lag: Lag,
}

/// One cluster's backup gauges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupGauges {
    /// When the newest backup completed, as a Unix timestamp in seconds; `None` before the first
    /// backup.
    pub last_success: Option<i64>,
    /// Whether a backup is outstanding: due, in progress or failed.
    pub is_due: bool,
    /// When the newest backup of the time last passed its verification, as a Unix timestamp in seconds.
    pub last_verification: Option<i64>,
    /// Whether the newest backup failed its verification, or any backup was recently found damaged.
    pub is_damaged: bool,
}

/// A problem to report in the status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The reason in the status.
    pub reason: StatusReason,
    /// The affected shard, if there is exactly one.
    pub shard: Option<Shard>,
    /// What is wrong, and what to do. Without a next step, the status suggests the reason's general remedy.
    pub advice: Advice,
    /// The fixes that the advice suggests.
    pub remedies: Vec<Remedy>,
}

impl Problem {
    pub(crate) fn new(reason: StatusReason, advice: impl Into<Advice>) -> Self {
        Self { reason, shard: None, advice: advice.into(), remedies: Vec::new() }
    }
}

/// Joins the first few items, followed by "and N more" if there are others.
pub(crate) fn short_list(items: Vec<String>) -> String {
    const MAX_LISTED: usize = 6;
    let more = items.len().saturating_sub(MAX_LISTED);
    let listed: Vec<String> = items.into_iter().take(MAX_LISTED).collect();
    let listed = listed.join(", ");
    if more == 0 { listed } else { format!("{listed} and {more} more") }
}
