//! Handles a name conflict: an object that this cluster needs belongs to another manager.

use super::review::Review;
use crate::model::step::Halt;
use crate::model::{ApiStep, BlockReason, Proposal, Step};
use crate::view::ClusterView;

pub(super) fn respect_other_owner(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let Some(conflict) = &v.snapshot.kubernetes.conflicting_manager else { return };
    if v.snapshot.recorded.formation_started {
        // The cluster may hold data, so repairs continue. Only the certificates are held back, because
        // their Secret could be the foreign object.
        review.block_if(BlockReason::ForeignOperator, conflict, publishes_certificates);
    } else {
        // A new cluster is not created at all.
        review.halt(v, Halt::ForeignOwner, conflict.clone());
    }
}

fn publishes_certificates(proposal: &Proposal) -> bool {
    matches!(proposal.step, Step::Api(ApiStep::PublishCertificates(_)))
}
