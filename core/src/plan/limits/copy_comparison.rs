//! Keeps both copies of a shard, and their roles, while it is unclear which one has the right data: from the first
//! difference until the status records whose data is kept and that copy is the primary.

use std::collections::BTreeSet;

use super::review::Review;
use crate::model::copy_comparison::KeptCopy;
use crate::model::{NodeStep, Proposal, Shard, Step, StepKind};
use crate::plan::analysis::copy_comparison::suspected_shards;
use crate::view::ClusterView;

pub(super) fn keep_differing_copies(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let mut undecided = suspected_shards(v);
    for copy in &v.snapshot.recorded.copies.differing {
        if copy.keep != Some(KeptCopy::Primary) {
            undecided.insert(copy.shard);
        }
    }
    if !undecided.is_empty() {
        review.postpone_if(|proposal| must_wait(v, proposal, &undecided));
    }
}

fn must_wait(v: &ClusterView<'_>, proposal: &Proposal, undecided: &BTreeSet<Shard>) -> bool {
    match &proposal.step {
        Step::Node(NodeStep::HandOver { on, .. }) => {
            let record = v.snapshot.recorded.copies.of(&on.node);
            let is_chosen = record.is_some_and(|copy| copy.keep == Some(KeptCopy::Replica));
            undecided.contains(&on.shard) && !proposal.is_urgent && !is_chosen
        }
        Step::Node(NodeStep::Retire { on }) => undecided.contains(&on.shard),
        // A migration takes the primary's keys, and deletes the replica's. Partly migrated slots are finished.
        Step::Node(NodeStep::MigrateSlots { on, .. } | NodeStep::MigrateSlotsByKey { on, .. }) => {
            let has_open_slots = v.primary(on.shard).is_some_and(|(_, node)| !node.open_slots.is_empty());
            undecided.contains(&on.shard) && !has_open_slots
        }
        // A replacement could not finish, and would use up the disruption budget meanwhile.
        step if matches!(step.kind(), StepKind::CreatePod | StepKind::EnableReplication) => {
            proposal.why.is_planned_replacement()
                && step.member().is_some_and(|(_, shard)| undecided.contains(&shard))
        }
        _ => false,
    }
}
