//! Postpones steps that depend on a shard's [in-sync set](crate::model::in_sync) until a pending change to that set is
//! recorded.

use std::collections::BTreeSet;

use super::review::Review;
use crate::model::in_sync::{InSyncSet, Recovery};
use crate::model::step::{SetChange, SetChanges};
use crate::model::{ApiStep, NodeStep, Reason, Shard, Step, Target};
use crate::view::ClusterView;

pub(super) fn wait_for_recorded_set(_: &ClusterView<'_>, review: &mut Review<'_>) {
    let mut pending = SetChanges::new();
    for proposal in &review.plan.steps {
        if let Step::Api(ApiStep::RecordInSync(changes)) = &proposal.step {
            pending.extend(changes.clone());
        }
    }
    let handing_over: BTreeSet<Shard> = review
        .all_proposals()
        .filter(|proposal| proposal.why == Reason::Placement && !review.is_backing_off(&proposal.step))
        .filter_map(|proposal| match &proposal.step {
            Step::Node(NodeStep::HandOver { on, .. }) => Some(on.shard),
            _ => None,
        })
        .collect();
    let awaits_fence =
        |node: &Target| pending.get(&node.shard).is_some_and(|change| adds_fence(change, node));
    review.postpone_if(|proposal| match &proposal.step {
        // The primary is moving out of the new member's failure domain.
        Step::Node(NodeStep::EnableReplication { on }) => handing_over.contains(&on.shard),
        // Once other nodes know a new member, it may sync and be elected behind a partition.
        Step::Node(NodeStep::Meet { on, with }) => awaits_fence(on) || with.iter().any(awaits_fence),
        // The new primary could be missing from the set, or a departing replica could still be needed
        // for writes.
        Step::Node(
            NodeStep::HandOver { on, .. } | NodeStep::Retire { on } | NodeStep::AllowTermination { on, .. },
        ) => pending.contains_key(&on.shard),
        // The pending change cancels a refill, but this step's ACL rules were computed before that. They would lock
        // clients out of the shard, which would start the refill after all.
        Step::Node(NodeStep::SetUser { on, .. }) => pending.get(&on.shard).is_some_and(cancels_refill),
        _ => false,
    });
}

/// Whether the change records the first fence of a node outside the set.
fn adds_fence(change: &SetChange, target: &Target) -> bool {
    let is_fenced = |set: &InSyncSet| set.fence_of(&target.node) > 0;
    change.to.as_ref().is_some_and(|set| set.excluded.contains_key(&target.node))
        && !change.from.as_ref().is_some_and(is_fenced)
}

fn cancels_refill(change: &SetChange) -> bool {
    let recovery = |set: &Option<InSyncSet>| set.as_ref().and_then(InSyncSet::recovery);
    recovery(&change.from) == Some(Recovery::Closing)
        && !matches!(recovery(&change.to), Some(Recovery::Closing | Recovery::Refill))
}
