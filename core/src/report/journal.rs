//! Builds the continuous backup condition, events and gauge.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::names::{condition_reason, event_reason};
use super::types::Problem;
use crate::api::convert::moment_of;
use crate::api::journal_status::{CONTINUOUS_BACKUP_READY, ContinuousStatus};
use crate::api::{StatusReason, ValkeyClusterStatus};
use crate::model::event::EventNote;
use crate::model::in_sync::InSyncSet;
use crate::model::transfer::journal::JournalReport;
use crate::model::transfer::{JOURNAL_TIMEOUT_MS, RestoreReason, TransferState};
use crate::model::{Advice, Moment, Snapshot};
use crate::plan::analysis::journal::{
    is_changing_storage, journal_report, journal_settings, too_old_version,
};
use crate::view::ClusterView;

/// Tolerated lag beyond the journal interval, for example during a failover, in milliseconds.
const TOLERATED_LAG_MS: u64 = 15_000;

/// Returns the `ContinuousBackupReady` condition's status, reason and message.
pub(super) fn journal_readiness(
    v: &ClusterView<'_>,
    status: &ContinuousStatus,
    previous: &ValkeyClusterStatus,
) -> (bool, String, String) {
    let s = v.snapshot;
    if s.rewind_without_backup().is_some() {
        let message = "Writes will be confirmed again once the rewound data has a backup";
        return (false, condition_reason::JOURNAL_STARTING.to_owned(), message.to_owned());
    }
    if let Some(problem) = interruption_reason(v, status).map(interruption_problem) {
        return (false, problem.reason.to_string(), problem.advice.to_string());
    }
    if is_changing_storage(s) {
        let message = "Writes will be confirmed again once the new storage has a backup";
        return (false, condition_reason::JOURNAL_STARTING.to_owned(), message.to_owned());
    }
    if journal_report(s).is_some_and(|report| report.is_whole) {
        return (true, condition_reason::RECORDING.to_owned(), "All writes are being stored".to_owned());
    }
    let is_running = |state: &TransferState| matches!(state, TransferState::Running(_));
    let has_pod = s.kubernetes.transfers.journals.iter().flatten().any(|pod| is_running(&pod.state));
    match journal_condition(previous) {
        // Stay ready during a failover, or while one journal Pod takes over from another.
        Some(before) if has_pod && before.reason == condition_reason::RECORDING => {
            (true, before.reason.clone(), before.message.clone())
        }
        _ => (
            false,
            condition_reason::JOURNAL_STARTING.to_owned(),
            "Writes will be stored once the journal and a backup have started".to_owned(),
        ),
    }
}

/// Reports a journal that is interrupted for this cause.
pub(super) fn interruption_problem(cause: Advice) -> Problem {
    Problem::new(StatusReason::JournalInterrupted, cause.causing("Writes are not being stored"))
}

/// Returns why writes are not being stored; `None` if the journal is healthy or still starting.
pub(super) fn interruption_reason(v: &ClusterView<'_>, status: &ContinuousStatus) -> Option<Advice> {
    let (s, pods) = (v.snapshot, &v.snapshot.kubernetes.transfers);
    if s.rewind_without_backup().is_some() {
        return None;
    }
    if let Some(old) = too_old_version(v) {
        return Some(Advice::new(
            format!("Valkey {old} cannot replay a journal"),
            "set spec.image to 8.1 or newer",
        ));
    }
    if let Some(TransferState::Pending(Some(problem))) = pods.active_journal().map(|(_, pod)| &pod.state) {
        return Some(problem.into());
    }
    if pods.contact.as_ref().is_some_and(|contact| contact.silent_ms >= JOURNAL_TIMEOUT_MS) {
        return Some("the journal Pod is not responding to the operator on port 8080".into());
    }
    let Some(report) = journal_report(s).filter(|report| report.has_begun || report.problem.is_some()) else {
        return status.last_error.as_ref().map(Advice::from);
    };
    if let Some(why) = bad_path(v) {
        return Some(why);
    }
    let interval_ms = journal_settings(s)?.journal_interval_ms?;
    let is_late = report.lag_ms > u64::from(interval_ms) + TOLERATED_LAG_MS;
    let has_recorded_before = status.last_restorable_time.is_some();
    match &report.wants_backup {
        _ if report.problem.is_some() => report.problem.as_ref().map(Advice::from),
        _ if s.recorded.in_sync.values().any(InSyncSet::may_be_reloaded) => {
            Some("a primary is missing confirmed writes".into())
        }
        _ if report.is_whole => is_late.then(|| "the storage cannot keep up".into()),
        Some(why) if has_recorded_before => Some(format!("{why}; waiting for the next backup").into()),
        None if is_late && !is_following_all(v, report) => {
            Some("the journal cannot read from every primary".into())
        }
        Some(_) | None => None,
    }
}

/// Names a primary that the journal Pod cannot keep up with, and the workers of both.
fn bad_path(v: &ClusterView<'_>) -> Option<Advice> {
    let (primary, node) = v.lag.shards_with_stuck_journal().find_map(|shard| v.primary(shard))?;
    let (_, worker) = v.lag.journal_pod.as_ref()?;
    let is_followed = journal_report(v.snapshot)?.followed.contains(&node.id);
    let trouble = if is_followed { "cannot keep up with" } else { "cannot read from" };
    let is_delayed = v.lag.stuck_journals.is_recurring(v.snapshot.now);
    let outlook = if is_delayed { ", and moving it did not help" } else { "" };
    let problem =
        format!("the journal Pod on worker {worker} {trouble} {}{outlook}", primary.pod.name_and_worker());
    Some(Advice::new(problem, "check the network between these workers, and the write rate"))
}

/// Whether every slot has a responsive primary, and the journal Pod is reading from all of them.
fn is_following_all(v: &ClusterView<'_>, report: &JournalReport) -> bool {
    v.owned_slots().is_all() && v.responding_owners().all(|node| report.followed.contains(&node.id))
}

fn journal_condition(status: &ValkeyClusterStatus) -> Option<&Condition> {
    status.conditions.iter().find(|condition| condition.type_ == CONTINUOUS_BACKUP_READY)
}

/// Returns an event when the journal is interrupted or starts recording.
pub(super) fn journal_event(
    status: &ValkeyClusterStatus,
    previous: &ValkeyClusterStatus,
) -> Option<EventNote> {
    let (current, before) = (journal_condition(status)?, journal_condition(previous));
    if current.reason == condition_reason::JOURNAL_STARTING
        || before.is_some_and(|before| before.reason == current.reason)
    {
        return None;
    }
    let warning = current.reason != condition_reason::RECORDING;
    let reason = if warning { current.reason.clone() } else { event_reason::JOURNAL_RECORDING.to_owned() };
    Some(EventNote { warning, reason, note: current.message.clone(), pod: None })
}

/// Returns the age in seconds of the oldest write that cannot be restored yet. Without a report from
/// the journal Pod, measures from the last restorable time.
pub(super) fn journal_lag(s: &Snapshot, status: &ValkeyClusterStatus) -> Option<i64> {
    let continuous = status.backup.as_ref()?.continuous.as_ref()?;
    // A new cluster has no client writes during its initial restore.
    if s.recorded.restore.as_ref().is_some_and(|record| record.reason == RestoreReason::Create) {
        return None;
    }
    let since: Moment = match journal_report(s).filter(|report| !report.windows.is_empty()) {
        Some(report) => return i64::try_from(report.lag_ms / 1000).ok(),
        None => moment_of(
            continuous
                .last_restorable_time
                .as_ref()
                .unwrap_or(&journal_condition(status)?.last_transition_time),
        ),
    };
    Some((s.now.since(since) / 1000).max(0))
}
