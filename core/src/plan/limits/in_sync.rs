//! Postpones steps that depend on a shard's in-sync set (the members that may be promoted) until a
//! pending change to that set is recorded.

use super::review::Review;
use crate::model::in_sync::{InSyncSet, Recovery};
use crate::model::step::{SetChange, SetChanges};
use crate::model::{ApiStep, NodeStep, Step};
use crate::view::ClusterView;

pub(super) fn wait_for_recorded_set(_: &ClusterView<'_>, review: &mut Review<'_>) {
    let mut pending = SetChanges::new();
    for proposal in &review.plan.steps {
        if let Step::Api(ApiStep::RecordInSync(changes)) = &proposal.step {
            pending.extend(changes.clone());
        }
    }
    review.postpone_if(|proposal| match &proposal.step {
        // The new primary could be missing from the set, or a departing replica could still be needed
        // for writes.
        Step::Node(
            NodeStep::HandOver { on, .. } | NodeStep::Retire { on } | NodeStep::AllowTermination { on, .. },
        ) => pending.contains_key(&on.shard),
        // The pending change cancels a refill (a reload from backup), but this step's ACL rules were computed
        // before that. They would lock clients out of the shard, which would start the refill after all.
        Step::Node(NodeStep::SetUser { on, .. }) => pending.get(&on.shard).is_some_and(cancels_refill),
        _ => false,
    });
}

fn cancels_refill(change: &SetChange) -> bool {
    let recovery = |set: &Option<InSyncSet>| set.as_ref().and_then(InSyncSet::recovery);
    recovery(&change.from) == Some(Recovery::Closing)
        && !matches!(recovery(&change.to), Some(Recovery::Closing | Recovery::Refill))
}
