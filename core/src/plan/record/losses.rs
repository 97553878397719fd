//! Detects data loss, from steps that accept it, from former primaries that return with unreplicated
//! writes and from loads that do not add up, and records it in `status.lastLoss`.

use std::time::Duration;

use super::pass::FinishedPass;
use crate::api::StatusReason;
use crate::api::convert::{api_time, moment_of};
use crate::api::status::{DataLoss, RefillState};
use crate::api::transfer_status::LastRestore;
use crate::model::copy_comparison::DifferingCopy;
use crate::model::in_sync::{InSyncSet, Recovery};
use crate::model::lost_writes::{LossExtent, LostWrites};
use crate::model::step::FailoverBasis;
use crate::model::transfer::Loaded;
use crate::model::{ApiStep, Moment, NodeStep, Outcome, PodName, Shard, Slots, Step, StepResult};
use crate::plan::analysis::closed_shards::closed_shards;
use crate::plan::analysis::copy_comparison::has_taken_over;
use crate::view::{ClusterView, Member};

/// Losses of the same kind within this time are merged, because shards that die together are
/// recovered over several passes.
const MERGE_WINDOW: Duration = Duration::from_mins(1);

/// If lost writes are detected at most this long after `status.lastLoss` reported lost writes in the same
/// slots, they count as the same loss. Another operator Pod saw it first.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(5);

/// A loss that this pass reports.
pub(crate) struct Loss {
    pub(crate) reason: StatusReason,
    pub(super) slots: Slots,
    pub(crate) message: String,
    /// The Pod that now serves the slots, if there is exactly one.
    pub(crate) pod: Option<PodName>,
    /// Whether the slots are closed for a refill.
    is_refilled: bool,
}

/// Returns the losses to report in this pass.
pub(super) fn new_losses(pass: &FinishedPass<'_>) -> Vec<Loss> {
    let (v, last) = (&pass.view, pass.last.last_loss.as_ref());
    let recent = &v.snapshot.history.losses.recent_losses;
    let detected = recent.iter().filter(|lost| !is_already_reported(lost, recent, last));
    let succeeded = pass.results.iter().filter(|result| result.outcome == Outcome::Done);
    let recorded =
        v.snapshot.recorded.in_sync.iter().filter_map(|(shard, set)| recorded_loss(pass, *shard, set));
    detected
        .map(former_primary_loss)
        .chain(recorded)
        .chain(v.snapshot.recorded.copies.differing.iter().filter_map(|copy| differing_copy_loss(v, copy)))
        .chain(succeeded.filter_map(|result| loss_caused_by_step(v, result)))
        .collect()
}

/// Whether `status.lastLoss` already shows these lost writes or a later loss. `recent` are all losses
/// that this process has detected.
fn is_already_reported(writes: &LostWrites, recent: &[LostWrites], last: Option<&DataLoss>) -> bool {
    let Some(last) = last else { return false };
    let (recorded_at, detected_at) = (moment_of(&last.time), moment_of(&api_time(writes.at)));
    let is_same = last.reason == StatusReason::WritesLost.as_str()
        && last.slots.parse().is_ok_and(|slots: Slots| writes.slots.minus(&slots).is_empty());
    // The status may show this shard's previous loss instead, such as that of the failover which deposed the primary.
    let follows_other_loss =
        recent.iter().any(|earlier| earlier.shard == writes.shard && earlier.at < writes.at);
    let window = if follows_other_loss { Duration::ZERO } else { DUPLICATE_WINDOW };
    recorded_at > detected_at || (is_same && detected_at <= recorded_at + window)
}

/// Returns the loss recorded in a shard's in-sync set, unless `status.lastLoss` already shows it or a later loss.
fn recorded_loss(pass: &FinishedPass<'_>, shard: Shard, set: &InSyncSet) -> Option<Loss> {
    let v = &pass.view;
    let (missing, slots) = (set.loss.as_ref()?, v.snapshot.recorded.slots.get(&shard)?);
    // Skip a record dated in the future (clock skew), which would otherwise be reported in every pass.
    if missing.since > v.snapshot.now {
        return None;
    }
    if let Some(last) = &pass.last.last_loss {
        let recorded_at = moment_of(&last.time);
        let is_same_incident = last.slots.parse().is_ok_and(|lost: Slots| lost.overlaps(slots))
            && missing.since <= recorded_at + MERGE_WINDOW;
        let is_outranked = recorded_at == missing.since && last.reason != StatusReason::WritesLost.as_str();
        // A loss protects the backup before it. Reported any later, it would protect the wrong one.
        let mut backups = pass.last.backup.iter().flat_map(|status| &status.recent);
        let is_past =
            !set.may_be_reloaded() && backups.any(|backup| moment_of(&backup.finished_at) > missing.since);
        if recorded_at > missing.since || is_same_incident || is_outranked || is_past {
            return None;
        }
    }
    let message = match missing.recovery {
        Recovery::Undecided => format!(
            "Confirmed writes are missing from shard {shard}, whose primary is a stale copy; the continuous backup \
             still has them"
        ),
        Recovery::Closing | Recovery::Refill => {
            format!(
                "Shard {shard} was missing writes and is refilled from the backup; unconfirmed writes may be lost"
            )
        }
        Recovery::Accepted => {
            format!("The last writes to shard {shard} may have been lost: its new primary was not in sync")
        }
    };
    let is_refilled = matches!(missing.recovery, Recovery::Closing | Recovery::Refill);
    Some(Loss { reason: StatusReason::WritesLost, slots: slots.clone(), message, pod: None, is_refilled })
}

/// Returns the loss if a restore, refill or rewind has found that some slots differ from their source.
pub(super) fn loss_in_load(loaded: &Loaded) -> Option<Loss> {
    let why = loaded.warning.as_ref().filter(|_| !loaded.lost_slots.is_empty())?;
    Some(Loss {
        reason: StatusReason::WritesLost,
        slots: loaded.lost_slots.clone(),
        message: format!("Writes were lost in loading {}: {why}", loaded.source),
        pod: None,
        is_refilled: false,
    })
}

/// Returns the loss of the former primary's data if this differing replica has taken over.
fn differing_copy_loss(v: &ClusterView<'_>, copy: &DifferingCopy) -> Option<Loss> {
    let (_, primary) = v.primary(copy.shard).filter(|_| has_taken_over(v, copy))?;
    let message = format!(
        "Writes to shard {} may have been lost: its new primary {} differed from the previous one ({})",
        copy.shard, copy.pod, copy.difference
    );
    Some(Loss {
        reason: StatusReason::WritesLost,
        slots: primary.slots().clone(),
        message,
        pod: Some(copy.pod.clone()),
        is_refilled: false,
    })
}

fn former_primary_loss(lost: &LostWrites) -> Loss {
    let shard = lost.shard;
    let pod = lost.pod.as_ref().map_or("a node whose Pod no longer exists", PodName::as_str);
    let message = match lost.extent {
        LossExtent::Bytes(bytes) => format!(
            "Writes to shard {shard} were lost: {pod} was replaced as the primary during a network \
             partition or a stall, and had accepted about {bytes} bytes of writes that the new primary is \
             missing"
        ),
        LossExtent::Lag(lag) => format!(
            "The last writes to shard {shard} were lost: when {pod} failed, its successor was at least {} ms and {} \
             bytes behind",
            lag.ms, lag.bytes
        ),
        LossExtent::Unknown => format!(
            "The last writes to shard {shard} may have been lost: {pod} was replaced as the primary during \
             a network partition or a stall, and may have accepted writes that the new primary is missing"
        ),
    };
    Loss {
        reason: StatusReason::WritesLost,
        slots: lost.slots.clone(),
        message,
        pod: None,
        is_refilled: false,
    }
}

fn loss_caused_by_step(v: &ClusterView<'_>, result: &StepResult) -> Option<Loss> {
    let step = &result.proposal.step;
    let is_refilled = step.member().is_some_and(|(_, shard)| closed_shards(v).contains(&shard));
    let (reason, slots, message) = match step {
        Step::Node(NodeStep::ReassignLostSlots { on, slots }) if is_refilled => (
            StatusReason::ShardLost,
            slots.clone(),
            format!("Data in slots {slots} was lost; {} has taken them over for a refill", on.pod),
        ),
        Step::Node(NodeStep::ReassignLostSlots { on, slots }) => (
            StatusReason::ShardLost,
            slots.clone(),
            format!("Data in slots {slots} was lost; {} now serves them without data", on.pod),
        ),
        Step::Node(NodeStep::ForceFailover { on, dead, by: FailoverBasis::WithoutData(_), .. }) => (
            StatusReason::ShardLost,
            v.listed_slots(dead),
            format!("Data in shard {} was lost; {} now serves its slots without data", on.shard, on.pod),
        ),
        Step::Node(NodeStep::AcceptStale { on }) => (
            StatusReason::WritesLost,
            v.by_id(&on.node).and_then(Member::node).map_or_default(|node| node.slots().clone()),
            format!(
                "The last writes to shard {} were lost; its new primary {} is a stale copy",
                on.shard, on.pod
            ),
        ),
        Step::Api(ApiStep::PurgeKeys { .. }) => (
            StatusReason::KeysPurged,
            Slots::all(),
            format!("Deleted all keys (spec.purgeKeysOnRebalance): {}", result.proposal.note),
        ),
        _ => return None,
    };
    Some(Loss { reason, slots, message, pod: step.member().map(|(pod, _)| pod.clone()), is_refilled })
}

/// Returns the new `status.lastLoss`, given its previous value and this pass's losses.
pub(super) fn last_loss(
    before: Option<&DataLoss>,
    losses: &[Loss],
    newest_backup: Option<&str>,
    now: Moment,
) -> Option<DataLoss> {
    let record_loss = |before: Option<DataLoss>, loss: &Loss| {
        let time = api_time(now);
        let should_merge = |earlier: &DataLoss| {
            earlier.reason == loss.reason.as_str()
                && moment_of(&time) <= moment_of(&earlier.time) + MERGE_WINDOW
        };
        let backup = newest_backup.map(str::to_owned);
        // The next backup only records the last loss, so an earlier one without a refill must show in it.
        let hides_other_loss =
            before.as_ref().is_some_and(|last| last.backup == backup && last.refill.is_none());
        let refill = (loss.is_refilled && !hides_other_loss).then_some(RefillState::Pending);
        let earlier: Option<Slots> =
            before.filter(should_merge).and_then(|earlier| earlier.slots.parse().ok());
        let slots = earlier.unwrap_or_default().or(&loss.slots).to_string();
        Some(DataLoss {
            time,
            reason: loss.reason.to_string(),
            slots,
            message: loss.message.clone(),
            backup,
            refill,
        })
    };
    losses.iter().fold(before.cloned(), record_loss)
}

/// Adds the result of a load that has just ended to the loss that was waiting for it.
pub(super) fn with_refill_result(mut loss: DataLoss, ended_load: Option<&LastRestore>) -> DataLoss {
    if let Some(load) = ended_load.filter(|_| loss.refill == Some(RefillState::Pending)) {
        let has_whole_journal = load.is_complete() && load.point_in_time.is_some();
        loss.refill = has_whole_journal.then_some(RefillState::Complete);
    }
    loss
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::offset_log::Lag;

    fn lost(at_ms: i64, slots: &str) -> LostWrites {
        let (pod, slots) = (Some(PodName::new("p")), slots.parse().unwrap());
        LostWrites { at: Moment(at_ms), pod, shard: Shard(0), slots, extent: LossExtent::Unknown }
    }

    #[test]
    fn refill_does_not_hide_earlier_loss() {
        let refill_after = |before: Option<&DataLoss>, backup| {
            let loss = Loss { is_refilled: true, ..former_primary_loss(&lost(0, "10-19")) };
            last_loss(before, &[loss], Some(backup), Moment(900_000)).unwrap().refill
        };
        let unrefilled = last_loss(None, &[former_primary_loss(&lost(0, "0-9"))], Some("first"), Moment(0));
        assert_eq!(refill_after(None, "first"), Some(RefillState::Pending));
        assert_eq!(refill_after(unrefilled.as_ref(), "first"), None);
        assert_eq!(refill_after(unrefilled.as_ref(), "second"), Some(RefillState::Pending));
    }

    #[test]
    fn reports_each_loss_once() {
        let first = lost(100_100, "0-9");
        assert!(!is_already_reported(&first, &[], None));
        let status = last_loss(None, &[former_primary_loss(&first)], None, Moment(100_200));
        assert!(is_already_reported(&first, &[], status.as_ref()));
        assert!(
            is_already_reported(&lost(102_000, "0-9"), &[], status.as_ref()),
            "a standby should not report the same loss again"
        );
        assert!(
            !is_already_reported(&lost(100_900, "10-19"), &[], status.as_ref()),
            "another shard's loss in the same second should be new"
        );
        assert!(
            !is_already_reported(&lost(130_000, "0-9"), &[], status.as_ref()),
            "a later loss of the same slots should be new"
        );
    }

    #[test]
    fn returning_primary_adds_to_a_lossy_failover() {
        let failover = LostWrites { extent: LossExtent::Lag(Lag::default()), ..lost(100_100, "0-9") };
        let status = last_loss(None, &[former_primary_loss(&failover)], None, Moment(100_200));
        assert!(!is_already_reported(&lost(102_000, "0-9"), &[failover], status.as_ref()));
    }
}
