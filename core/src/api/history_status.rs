//! `status.history`: the recent failovers, exits and losses, which outlast Pods and events.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::convert::moment_of;
use super::embedded;
use crate::model::Moment;

/// The period within which failures count as repeated.
pub const REPEAT_WINDOW: Duration = Duration::from_hours(1);
/// The number of failures in [`REPEAT_WINDOW`] that deserves a warning.
pub const REPEATED_FAILURES: usize = 3;
/// The [`HistoryEntry::reason`] of a node that stopped because its worker was shut down.
pub const WORKER_SHUTDOWN: &str = "WorkerShutdown";
/// Failures this close together count as one, like the failovers after the loss of a worker.
const SAME_FAILURE: Duration = Duration::from_secs(5);

/// Something that happened to a shard.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct HistoryEntry {
    /// When it began.
    #[schemars(with = "embedded::Time")]
    pub time: Time,

    /// `Exit`: a node stopped unexpectedly. `Failover`: a primary was replaced for another reason. `Outage`: a primary
    /// was unresponsive for 5 s or more, and returned.
    pub kind: HistoryKind,

    /// The cause, such as `Crashed`, `OOMKilled`, `WorkerUnreachable`, `NodeBusy` or `Upgrade`.
    pub reason: String,

    /// What happened. For a crash, the signal or the failed assertion.
    pub message: String,

    /// Index of the affected shard, if there is just one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<i32>,

    /// The Pod that exited or was the primary.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pod: String,

    /// Its UID.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub pod_uid: String,

    /// Its worker node.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker: String,

    /// The Pod that became the primary.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub successor: String,

    /// How long the shard was without a responsive primary, if the operator saw it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downtime_ms: Option<i64>,

    /// The crashed thread's stack, for the last five crashes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub stack_trace: Vec<String>,
}

/// Kind of history entry.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[schemars(inline)]
pub enum HistoryKind {
    /// A node stopped unexpectedly.
    Exit,
    /// A primary failed, and was replaced without being seen to exit.
    Failover,
    /// A running primary handed over.
    PlannedFailover,
    /// A primary was unresponsive, and returned.
    Outage,
    /// Data was lost.
    Loss,
}

impl HistoryEntry {
    /// Creates an entry that names no shard or Pod.
    pub fn new(time: Time, kind: HistoryKind, reason: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            time,
            kind,
            reason: reason.into(),
            message: message.into(),
            shard: None,
            pod: String::new(),
            pod_uid: String::new(),
            worker: String::new(),
            successor: String::new(),
            downtime_ms: None,
            stack_trace: Vec::new(),
        }
    }

    /// Whether this is a crash, a kill or an unplanned failover.
    pub fn is_failure(&self) -> bool {
        matches!(self.kind, HistoryKind::Exit | HistoryKind::Failover) && self.reason != WORKER_SHUTDOWN
    }
}

/// Counts the separate failures in a history (newest first) that happened within [`REPEAT_WINDOW`].
pub fn recent_failures(history: &[HistoryEntry], now: Moment) -> usize {
    let failures = history.iter().filter(|entry| entry.is_failure()).map(|entry| moment_of(&entry.time));
    let mut times: Vec<Moment> = failures.filter(|time| now < *time + REPEAT_WINDOW).collect();
    times.dedup_by(|earlier, later| later.duration_since(*earlier) <= SAME_FAILURE);
    times.len()
}
