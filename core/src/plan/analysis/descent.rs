//! Checks that a primary's slots descend from the journal branch with their confirmed writes.
//!
//! A failover continues the replication stream, so the streams can be compared. A slot can also arrive on an unrelated
//! stream: with its keys by a migration or a load, or without them for any number of reasons. The operator therefore
//! *vouches* for a slot once it has seen that nothing confirmed is missing, and stores that in the members'
//! [confirmation policy](ConfirmationPolicy), which ends with their process.

use super::closed_shards::{closed_shards, is_closing};
use super::journal::journal_report;
use crate::model::in_sync::InSyncSet;
use crate::model::transfer::journal::{Ancestry, ConfirmationPolicy, ConfirmedBranch};
use crate::model::{MigrationState, NodeReport, Role, Shard, Slots};
use crate::view::ClusterView;

/// Returns a branch whose confirmed writes belong to this primary's slots, but have not arrived with them.
pub(crate) fn abandoned_branch<'a>(v: &ClusterView<'a>, primary: &NodeReport) -> Option<&'a ConfirmedBranch> {
    let report = journal_report(v.snapshot)?;
    let unvouched = unvouched_slots(v, primary);
    let mut branches = report.confirmed.of_slots(&unvouched);
    branches.find(|branch| !is_continued(v, branch, primary))
}

/// Returns the slots to vouch for on the members of this set.
pub(crate) fn slots_to_vouch_for(v: &ClusterView<'_>, set: &InSyncSet, primary: &NodeReport) -> Slots {
    let unvouched = unvouched_slots(v, primary);
    if unvouched.is_empty() {
        return primary.slots().clone();
    }
    let Some(report) = journal_report(v.snapshot).filter(|report| report.has_begun) else {
        return primary.slots().minus(&unvouched);
    };
    let mut vouched = primary.slots().clone();
    for branch in report.confirmed.of_slots(&unvouched) {
        if !is_continued(v, branch, primary) && set.resolved_loss_branch() != Some(&branch.end.id) {
            vouched = vouched.minus(&branch.slots.and(&unvouched));
        }
    }
    vouched
}

/// Returns the primary's slots that only the journal can account for.
fn unvouched_slots(v: &ClusterView<'_>, primary: &NodeReport) -> Slots {
    let mut slots = primary.slots().minus(&vouched_on(primary));
    let Some(shard) = v.by_id(&primary.id).map(|member| member.pod.shard) else { return Slots::none() };
    if slots.is_empty() || needs_no_descent(v, shard) {
        return Slots::none();
    }
    for import in
        primary.slot_migrations.iter().filter(|job| job.incoming && job.state == MigrationState::Done)
    {
        slots = slots.minus(&import.slots);
    }
    // The source of a migration still vouches for the slots that it has just given away.
    for (_, source) in v.responding().filter(|(member, _)| member.pod.shard != shard) {
        slots = slots.minus(&vouched_on(source));
    }
    slots
}

/// Whether the journal has never confirmed anything, the user has chosen to do without it, or the shard's keys are
/// about to be loaded.
fn needs_no_descent(v: &ClusterView<'_>, shard: Shard) -> bool {
    let s = v.snapshot;
    !s.desired.has_journal()
        || !s.desired.refills_lost_shards()
        || (s.recorded.journal.stored_until.is_none() && journal_report(s).is_none())
        || (closed_shards(v).contains(&shard) && !is_closing(v, shard))
}

fn vouched_on(node: &NodeReport) -> Slots {
    match ConfirmationPolicy::in_settings(&node.config) {
        // The policies of 0.4.0 have no slots.
        Some(policy) => policy.slots.unwrap_or_else(|| node.slots().clone()),
        None => Slots::none(),
    }
}

/// Whether this primary, or any node of another shard, shares a stream with the branch. In the second case, the slots
/// have migrated since the journal last confirmed them.
fn is_continued(v: &ClusterView<'_>, branch: &ConfirmedBranch, primary: &NodeReport) -> bool {
    let shard = v.by_id(&primary.id).map(|member| member.pod.shard);
    let others = v.responding().filter(|(member, _)| Some(member.pod.shard) != shard).map(|(_, node)| node);
    others.chain([primary]).any(|node| branch.shares_stream_with(&ancestry_of(node)))
}

/// Returns the streams that the node has applied.
pub(crate) fn ancestry_of(node: &NodeReport) -> Ancestry {
    let history = &node.write_history;
    match node.role {
        Role::Replica { .. } => Ancestry::of_replica(history),
        Role::Primary { .. } => Ancestry::of_primary(history.branch.as_slice(), &history.end.id),
    }
}
