//! A planned change waits until its shard's in-sync set is recorded. Otherwise, the new primary could be
//! missing from the set, or a departing replica could still be needed for writes.

use std::collections::BTreeSet;

use super::review::Review;
use crate::model::{ApiStep, NodeStep, Shard, Step};
use crate::view::ClusterView;

pub(super) fn record_first(_: &ClusterView<'_>, review: &mut Review<'_>) {
    let mut changing: BTreeSet<Shard> = BTreeSet::new();
    for proposal in &review.plan.steps {
        if let Step::Api(ApiStep::RecordInSync(changes)) = &proposal.step {
            changing.extend(changes.keys());
        }
    }
    review.postpone_if(|proposal| match &proposal.step {
        Step::Node(
            NodeStep::HandOver { on, .. } | NodeStep::Retire { on } | NodeStep::AllowTermination { on, .. },
        ) => changing.contains(&on.shard),
        _ => false,
    });
}
