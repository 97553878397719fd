//! Maintains `status.backup.continuous`.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::pass::FinishedPass;
use super::transfer_runs::{EndedRun, ended_run, recorded_run};
use crate::api::ValkeyClusterStatus;
use crate::api::convert::{ROUND_UP, api_time, moment_of};
use crate::api::journal_status::{ContinuousStatus, Flush, Period, RewindDowntime};
use crate::model::transfer::journal::{Downtime, JournalReport, SegmentId, Span};
use crate::model::transfer::{JournalRecord, TransferKind, TransferResult, Work};
use crate::plan::analysis::journal::{is_changing_storage, journal_report, journal_settings};
use crate::resources::labels::transfer_pod_name;

/// How far the last restorable time must advance to trigger a status update.
const MIN_STATUS_ADVANCE: Duration = Duration::from_secs(30);

/// Returns `status.backup.continuous` after this pass. `oldest_backup` is when the oldest stored backup finished.
pub(super) fn continuous_status(
    pass: &FinishedPass<'_>,
    oldest_backup: Option<&Time>,
) -> Option<ContinuousStatus> {
    let s = pass.snapshot;
    journal_settings(s)?;
    let mut status =
        pass.last.backup.as_ref().and_then(|backup| backup.continuous.clone()).unwrap_or_default();
    let active = s.kubernetes.transfers.active_journal();
    status.pod = active.map(|(turn, _)| transfer_pod_name(&s.desired.key.name, TransferKind::Journal(turn)));
    let is_journal = |work: &Work| matches!(work, Work::Journal { .. });
    if let Some(EndedRun { result: TransferResult::Failed(why), run, .. }) =
        ended_run(pass, is_journal, s.recorded.journal.run.as_ref())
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
    let (from, until) = (api_time(window.from + ROUND_UP), api_time(window.until));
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
/// last restorable time has advanced, that is deferred until it has advanced by `MIN_STATUS_ADVANCE`.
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
        .filter(|flush| flush.before + ROUND_UP >= moment_of(first))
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
    let is_recent =
        recorded.is_some_and(|recorded| moment_of(last).duration_since(recorded) < MIN_STATUS_ADVANCE);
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
