//! Builds the continuous backup status, condition, events and gauge.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

use super::names::{condition_reason, event_reason};
use super::transfer_runs::{EndedRun, ended_run, recorded_run};
use super::types::{Problem, api_time, moment_of};
use crate::api::journal_status::{CONTINUOUS_BACKUP_READY, ContinuousStatus, Flush, Period, RewindDowntime};
use crate::api::{StatusReason, ValkeyClusterStatus};
use crate::model::event::EventNote;
use crate::model::in_sync::InSyncSet;
use crate::model::transfer::journal::{Downtime, JournalReport, SegmentId, Span};
use crate::model::transfer::{
    JOURNAL_TIMEOUT_MS, JournalRecord, RestoreReason, TransferKind, TransferResult, TransferState, Work,
};
use crate::model::{Advice, Moment, Snapshot, StepResult};
use crate::plan::analysis::journal::{
    is_changing_storage, journal_report, journal_settings, too_old_version,
};
use crate::resources::labels::transfer_pod_name;
use crate::view::ClusterView;

/// How far the last restorable time must advance to trigger a status update, in milliseconds.
const MIN_STATUS_ADVANCE_MS: i64 = 30_000;
/// Tolerated lag beyond the journal interval, for example during a failover, in milliseconds.
const TOLERATED_LAG_MS: u64 = 15_000;

/// Returns `status.backup.continuous` after this pass. `oldest_backup` is when the oldest stored backup finished.
pub(super) fn continuous_status(
    s: &Snapshot,
    step_results: &[StepResult],
    oldest_backup: Option<&Time>,
    previous: Option<&ValkeyClusterStatus>,
) -> Option<ContinuousStatus> {
    journal_settings(s)?;
    let mut status =
        previous.and_then(|previous| previous.backup.as_ref()?.continuous.clone()).unwrap_or_default();
    let active = s.kubernetes.transfers.active_journal();
    status.pod = active.map(|(turn, _)| transfer_pod_name(&s.desired.key.name, TransferKind::Journal(turn)));
    let is_journal = |work: &Work| matches!(work, Work::Journal { .. });
    if let Some(EndedRun { result: TransferResult::Failed(why), run, .. }) =
        ended_run(s, step_results, is_journal, s.recorded.journal.run.as_ref())
    {
        (status.last_error, status.last_run) = (Some(why), Some(run));
    } else if let Some(report) = journal_report(s).filter(|report| report.has_begun) {
        // Clear the last failure only once no finished journal Pod exists. Otherwise the next pass would count that
        // Pod's failure again.
        if s.kubernetes.transfers.journals.iter().flatten().all(|pod| pod.result().is_none()) {
            (status.last_error, status.last_run) = (None, None);
        }
        // During a storage change, keep describing the old storage, which refills still read from.
        if !is_changing_storage(s) {
            update_windows(&mut status, report, oldest_backup);
            record_last_segment(&mut status, report, &s.recorded.journal);
        }
    }
    Some(status)
}

/// Updates `status.last_segment`, the newest journal segment known to be stored. A run is a series of segments
/// written by one journal Pod.
///
/// While all slots are being recorded and can be replayed (`is_whole`), the field is only updated when the last
/// restorable time or the run changes. Otherwise, as when a shard may be lost, it is updated for every new segment,
/// but only within the run that it already names. Switching to a new run then would erase the evidence if the
/// previous run's last segments are missing.
fn record_last_segment(status: &mut ContinuousStatus, report: &JournalReport, before: &JournalRecord) {
    let Some(last) = &report.last_segment else { return };
    let is_same_run = before.last_segment.as_ref().is_some_and(|known| known.run == last.run);
    let has_advanced = status.last_restorable_time.as_ref().map(moment_of) != before.stored_until;
    let should_record = if report.is_whole { has_advanced || !is_same_run } else { is_same_run };
    if should_record {
        status.last_segment = Some(format!("{}/{}", last.run, last.sequence));
    }
}

fn parse_segment(text: &str) -> Option<SegmentId> {
    let (run, sequence) = text.split_once('/')?;
    Some(SegmentId { run: run.to_owned(), sequence: sequence.parse().ok()? })
}

/// Rounds a restorable time span's start up and its end down, because status timestamps have one-second
/// resolution.
fn round_inwards(window: &Span) -> Option<(Time, Time)> {
    let (from, until) = (api_time(window.from.plus_ms(999)), api_time(window.until));
    (from <= until).then_some((from, until))
}

/// Returns the cluster's own recovery windows (restorable time spans), preceded by those of earlier clusters
/// with the same name. None starts before the oldest backup: the journal Pod takes a minute to notice a deletion.
fn rounded_windows(report: &JournalReport, oldest_backup: Option<&Time>) -> Vec<(Time, Time)> {
    let Some((first, _)) = report.windows.iter().find_map(round_inwards) else { return Vec::new() };
    let earlier = report.earlier_windows.iter().filter(|window| window.until < moment_of(&first));
    let start = oldest_backup.map_or_default(moment_of);
    let kept = earlier.chain(&report.windows).map(|window| Span { from: window.from.max(start), ..*window });
    kept.filter_map(|window| round_inwards(&window)).collect()
}

/// Copies the restorable times, gaps, flushes and downtimes into the status. If the journal is healthy and only the
/// last restorable time has advanced, that is deferred until it has advanced by `MIN_STATUS_ADVANCE_MS`.
fn update_windows(status: &mut ContinuousStatus, report: &JournalReport, oldest_backup: Option<&Time>) {
    let windows = rounded_windows(report, oldest_backup);
    // If rounding to whole seconds leaves no window, report one exact time instead.
    status.only_restorable_time =
        report.windows.last().filter(|_| windows.is_empty()).map(|window| window.until.rfc_3339());
    if windows.is_empty() && (report.wants_backup.is_some() || !report.windows.is_empty()) {
        (status.first_restorable_time, status.gaps, status.flushes) = (None, Vec::new(), Vec::new());
        status.untimed.clear();
    }
    // A new journal Pod reports no windows until it has read the backups.
    let (Some((first, _)), Some((_, last))) = (windows.first(), windows.last()) else { return };
    let pairs = windows.iter().zip(windows.iter().skip(1));
    let gaps =
        pairs.map(|((_, from), (until, _))| Period { from: from.clone(), until: until.clone() }).collect();
    let flushes = report
        .flushes
        .iter()
        .filter(|flush| flush.before >= moment_of(first).plus_ms(-999))
        .map(|flush| Flush { command: flush.command.clone(), before: flush.before.rfc_3339() });
    let new = ContinuousStatus {
        first_restorable_time: Some(first.clone()),
        gaps,
        untimed: report
            .untimed
            .iter()
            .map(|span| format!("{}/{}", span.from.rfc_3339(), span.until.rfc_3339()))
            .collect(),
        flushes: flushes.collect(),
        ..status.clone()
    };
    let rewind_downtimes: Vec<_> = report.downtimes.iter().map(rewind_downtime).collect();
    let newest_backup = |downtimes: &[RewindDowntime]| downtimes.last().map(|newest| newest.from.clone());
    let has_new_backup = newest_backup(&rewind_downtimes) != newest_backup(&status.rewind_downtimes);
    let recorded = status.last_restorable_time.as_ref().map(moment_of);
    let is_recent = recorded
        .is_some_and(|recorded| (0..MIN_STATUS_ADVANCE_MS).contains(&moment_of(last).since(recorded)));
    if new != *status || has_new_backup || !is_recent || !report.is_whole || report.problem.is_some() {
        *status = ContinuousStatus { last_restorable_time: Some(last.clone()), rewind_downtimes, ..new };
    }
}

fn rewind_downtime(downtime: &Downtime) -> RewindDowntime {
    let (min_seconds, max_seconds) = (downtime.min_ms / 1000, downtime.max_ms / 1000);
    RewindDowntime { from: api_time(downtime.from), min_seconds, max_seconds }
}

/// Reads the journal state back from the status.
pub(super) fn recorded_journal(status: &ValkeyClusterStatus) -> JournalRecord {
    let Some(status) = status.backup.as_ref().and_then(|backup| backup.continuous.as_ref()) else {
        return JournalRecord::default();
    };
    JournalRecord {
        run: status.last_run.as_ref().map(recorded_run),
        last_segment: status.last_segment.as_deref().and_then(parse_segment),
        stored_until: status.last_restorable_time.as_ref().map(moment_of),
    }
}

/// Returns the `ContinuousBackupReady` condition's status, reason and message.
pub(super) fn journal_readiness(
    v: &ClusterView<'_>,
    status: &ContinuousStatus,
    previous: Option<&ValkeyClusterStatus>,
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
    match previous.and_then(journal_condition) {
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
    previous: Option<&ValkeyClusterStatus>,
) -> Option<EventNote> {
    let (current, before) = (journal_condition(status)?, previous.and_then(journal_condition));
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
