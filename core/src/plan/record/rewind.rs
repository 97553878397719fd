//! Advances the state machine in `status.rewind`. A rewind goes through `Checking` (a Pod checks that the time can be
//! restored), `Closing` (clients are locked out and the journal stores their last writes), `Loading` and `Done`. Before
//! `Loading`, it can be `Refused`. The operator only acts on a phase after it has been persisted.

use std::collections::BTreeMap;
use std::time::Duration;

use super::backup::has_backed_up_current_data;
use super::pass::FinishedPass;
use super::transfer_runs::ended_run;
use crate::api::convert::{api_count, api_time, moment_of};
use crate::api::rewind_status::{RewindState, RewindStatus};
use crate::model::transfer::{RewindPhase, RewindRecord, RewindRequest, TransferResult, TransferState, Work};
use crate::model::{Moment, Snapshot, StepKind};
use crate::plan::analysis::rewind::{
    feasibility_check, new_request, obstacle, offsets_after_lockout, restore_time_covering,
};

/// How long a blocked request waits before it is rejected. A rewind must not take effect hours later.
const CHECK_TIMEOUT: Duration = Duration::from_mins(5);
/// How often a long-running check or backup resets [`CHECK_TIMEOUT`].
const TIMEOUT_RESET_INTERVAL: Duration = Duration::from_mins(1);
/// How long the `Closing` phase may lock clients out without progress before the rewind is refused.
const CLOSE_TIMEOUT: Duration = Duration::from_mins(2);
/// How far the requested time may be ahead of the operator's clock.
const CLOCK_SKEW: Duration = Duration::from_secs(5);

/// Returns `status.rewind` after this pass. `is_open` means that no shard is closed to clients for loading.
pub(super) fn rewind_status(pass: &FinishedPass<'_>, is_open: bool) -> Option<RewindStatus> {
    let (s, previous) = (pass.snapshot, pass.last.rewind.as_ref());
    match next_rewind(pass, is_open) {
        Some(next) if Some(&next) != s.rewind() => {
            Some(to_status(next, s.now, previous.map_or(1, |previous| previous.revision + 1)))
        }
        Some(_) | None => previous.cloned(),
    }
}

fn next_rewind(pass: &FinishedPass<'_>, is_open: bool) -> Option<RewindRecord> {
    let s = pass.snapshot;
    let mut record = s.rewind().cloned();
    if let Some(record) = &mut record {
        match record.phase.clone() {
            RewindPhase::Checking => {
                record.phase = phase_after_checking(pass, record);
                if should_reset_timeout(s, record) {
                    record.since = s.now;
                }
            }
            // Stay in this phase while paused, because the operator could not reopen the cluster.
            RewindPhase::Closing(_) if s.desired.paused => {}
            RewindPhase::Closing(offsets) => advance_closing(pass, record, &offsets),
            RewindPhase::Loading if is_open => record.phase = RewindPhase::Done,
            RewindPhase::Loading | RewindPhase::Done | RewindPhase::Refused(_) => {}
        }
        let is_loading = record.phase == RewindPhase::Loading || s.recorded.restore.is_some();
        // `refill_to` makes a lost shard reload only up to the rewind's time. It is no longer needed once the
        // rewound data has its own backup.
        if !is_loading && has_backed_up_current_data(pass) {
            record.refill_to = None;
        }
    }
    match s.requests.rewind.as_ref().map(|text| new_request(text, &s.desired.key.uid, s.rewind())) {
        Some(Ok(Some(request))) if can_replace(s, record.as_ref(), &request) => {
            Some(record_request(s, request, record.as_ref()))
        }
        _ => record,
    }
}

/// Whether the timeout should be reset: the backup or check Pod is running, and `TIMEOUT_RESET_INTERVAL` has
/// passed since both its creation and the record's last change. A large backup can take hours to read or write.
fn should_reset_timeout(s: &Snapshot, record: &RewindRecord) -> bool {
    let Some(pod) = &s.kubernetes.transfers.backup else { return false };
    matches!(pod.state, TransferState::Running(_))
        && pod.task.as_ref().is_some_and(|task| {
            s.now.duration_since(task.order.at.max(record.since)) > TIMEOUT_RESET_INTERVAL
        })
}

/// Whether a new request can replace the last one. While the last one is loading, the new one must wait,
/// because it cannot be checked until the journal is recording again. A failing load can be replaced if the
/// new time is no later than `undo_to`, the time that restores the data from before the rewind.
fn can_replace(s: &Snapshot, last: Option<&RewindRecord>, request: &RewindRequest) -> bool {
    let Some(loading) = last.filter(|last| last.phase == RewindPhase::Loading) else { return true };
    let has_failed = s.recorded.restore.as_ref().is_some_and(|restore| restore.error.is_some());
    has_failed && Some(request.to) <= loading.undo_to
}

/// Records a new request. Its number cannot be reused afterwards.
fn record_request(s: &Snapshot, request: RewindRequest, last: Option<&RewindRecord>) -> RewindRecord {
    let undo_to = last.and_then(|last| last.undo_to);
    let mut refill_to = last.and_then(|last| last.refill_to);
    let phase = if last.is_some_and(|last| last.phase == RewindPhase::Loading) {
        // Skip the checks: the shards have no data left to lose, and a new request is how users recover
        // from a load that keeps failing.
        refill_to = Some(request.to);
        RewindPhase::Loading
    } else if request.to.duration_since(s.now) > CLOCK_SKEW {
        RewindPhase::Refused("that time is in the future; check its time zone".to_owned())
    } else {
        refused_phase(s).unwrap_or(RewindPhase::Checking)
    };
    RewindRecord { request, phase, since: s.now, undo_to, refill_to }
}

/// Returns the `Refused` phase if the rewind is impossible for a reason that waiting would not fix.
fn refused_phase(s: &Snapshot) -> Option<RewindPhase> {
    let why = if s.requests.rewind.is_none() {
        "its annotation was removed"
    } else if !s.recorded.formation_complete {
        // The record of used request numbers may have been erased along with the status.
        "the cluster is new or has lost its status"
    } else if s.recorded.image.is_none() {
        // Releases that predate `status.image` ignore the annotation, so it could be arbitrarily old.
        "it was requested before the operator and its CRD were upgraded"
    } else if !s.desired.has_journal() {
        "the cluster has no continuous backup; restore a backup into a new cluster instead"
    } else if s.desired.paused {
        "the cluster is paused; resume it, and request the rewind again"
    } else {
        return None;
    };
    Some(RewindPhase::Refused(why.to_owned()))
}

/// Returns the next phase for a rewind that is in `Checking`.
fn phase_after_checking(pass: &FinishedPass<'_>, record: &RewindRecord) -> RewindPhase {
    let s = pass.snapshot;
    if let Some(refused) = refused_phase(s) {
        return refused;
    }
    let mut delay_reason = current_obstacle(pass, record).map(str::to_owned);
    let is_overdue = s.now.duration_since(record.since) > CHECK_TIMEOUT;
    let inputs = feasibility_check(s).map(|(_, inputs)| inputs);
    let ended = ended_run(pass, |work| matches!(work, Work::CheckRewind { .. }), None);
    if let Some(ended) = ended.filter(|ended| Some(&ended.task.order.settings) == inputs.as_ref()) {
        match ended.result {
            TransferResult::RewindChecked(Ok(())) if delay_reason.is_none() && !is_overdue => {
                return RewindPhase::Closing(BTreeMap::new());
            }
            TransferResult::RewindChecked(Err(why)) => return RewindPhase::Refused(why),
            // Do not retry if the Pod could not be created (empty UID), or if the check ran long enough to
            // reset the timeout, because it could then repeat forever.
            TransferResult::Failed(why)
                if ended.run.pod_uid.is_empty() || ended.task.order.at < record.since =>
            {
                return RewindPhase::Refused(why);
            }
            TransferResult::Failed(why) => delay_reason = Some(why),
            _ => {}
        }
    }
    if !is_overdue {
        return RewindPhase::Checking;
    }
    if let Some(TransferState::Pending(problem)) =
        s.kubernetes.transfers.backup.as_ref().map(|pod| &pod.state)
    {
        delay_reason.clone_from(problem);
    }
    RewindPhase::Refused(delay_reason.unwrap_or_else(|| "it made no progress for five minutes".to_owned()))
}

/// Moves a rewind from `Closing` to `Loading` once the journal has reached the `recorded` replication offsets,
/// or to `Refused` if it has become impossible or timed out.
fn advance_closing(pass: &FinishedPass<'_>, record: &mut RewindRecord, recorded: &BTreeMap<String, u64>) {
    let s = pass.snapshot;
    if let Some(refused) = refused_phase(s) {
        record.phase = refused;
        return;
    }
    let obstacle = current_obstacle(pass, record);
    let current_offsets =
        offsets_after_lockout(&pass.view).filter(|_| obstacle.is_none()).unwrap_or_default();
    if s.now.duration_since(record.since) > CLOSE_TIMEOUT {
        record.phase =
            RewindPhase::Refused(obstacle.unwrap_or("the last writes were not stored in time").to_owned());
    } else if !current_offsets.keys().eq(recorded.keys()) {
        // Record the primaries' replication offsets (by replication ID), which the journal must reach before
        // loading starts. `current_offsets` is empty unless clients are locked out and nothing blocks the rewind.
        // So the recorded offsets are cleared if a write may have slipped through, and taken again afterwards.
        record.phase = RewindPhase::Closing(current_offsets);
    } else if let Some(time) = restore_time_covering(s, recorded).filter(|_| !recorded.is_empty()) {
        record.phase = RewindPhase::Loading;
        record.undo_to = Some(time);
        record.refill_to = Some(record.request.to);
    }
}

/// Returns what blocks the rewind, including a slot migration that started in this pass and is not in
/// the snapshot yet.
fn current_obstacle(pass: &FinishedPass<'_>, record: &RewindRecord) -> Option<&'static str> {
    let mut kinds = pass.plan.steps.iter().map(|proposal| proposal.step.kind());
    if kinds.any(|kind| matches!(kind, StepKind::MigrateSlots | StepKind::MigrateSlotsByKey)) {
        return Some("slots are moving");
    }
    obstacle(&pass.view, record.request.to)
}

fn to_status(record: RewindRecord, now: Moment, revision: i64) -> RewindStatus {
    let (mut message, mut offsets) = (String::new(), BTreeMap::new());
    let phase = match record.phase {
        RewindPhase::Checking => RewindState::Checking,
        RewindPhase::Closing(end_offsets) => {
            offsets.extend(end_offsets.into_iter().map(|(id, offset)| (id, api_count(offset))));
            RewindState::Closing
        }
        RewindPhase::Loading => RewindState::Loading,
        RewindPhase::Done => RewindState::Done,
        RewindPhase::Refused(why) => {
            message = why;
            RewindState::Refused
        }
    };
    RewindStatus {
        uid: record.request.uid,
        number: record.request.number,
        to: record.request.to.rfc_3339(),
        phase,
        message,
        undo_to: record.undo_to.map(Moment::rfc_3339),
        refill_to: record.refill_to.map(Moment::rfc_3339),
        offsets,
        since: api_time(now),
        revision,
    }
}

/// Reads the record back from the status.
pub(super) fn recorded_rewind(status: &RewindStatus) -> Option<RewindRecord> {
    let offsets = status.offsets.iter().map(|(id, offset)| (id.clone(), offset.unsigned_abs()));
    Some(RewindRecord {
        request: RewindRequest {
            uid: status.uid.clone(),
            number: status.number,
            to: Moment::from_rfc_3339(&status.to)?,
        },
        phase: match status.phase {
            RewindState::Checking => RewindPhase::Checking,
            RewindState::Closing => RewindPhase::Closing(offsets.collect()),
            RewindState::Loading => RewindPhase::Loading,
            RewindState::Done => RewindPhase::Done,
            RewindState::Refused => RewindPhase::Refused(status.message.clone()),
        },
        since: moment_of(&status.since),
        undo_to: status.undo_to.as_deref().and_then(Moment::from_rfc_3339),
        refill_to: status.refill_to.as_deref().and_then(Moment::from_rfc_3339),
    })
}
