//! A cluster that is being deleted is no longer changed or repaired.

use super::review::Review;
use crate::model::{BlockReason, NodeStep, Proposal, Step};
use crate::view::ClusterView;

pub(super) fn stop_changes(v: &ClusterView<'_>, review: &mut Review<'_>) {
    if v.snapshot.desired.deleting {
        let message = "Cluster is being deleted; no further changes";
        review.block_all_except(BlockReason::Deleting, message, lets_pod_terminate);
    }
}

/// Whether the step lets a terminating Pod exit. Without it, the preStop hook would hold each Pod until its
/// grace period runs out.
fn lets_pod_terminate(proposal: &Proposal) -> bool {
    matches!(proposal.step, Step::Node(NodeStep::AllowTermination { .. }))
}
