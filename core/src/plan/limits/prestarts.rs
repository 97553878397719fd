//! A prestart (see `plan/analysis/prestarted.rs`) only saves time, so it must not take the capacity or the quota of a
//! Pod that is needed now.

use super::review::Review;
use crate::model::{Blocked, Proposal, Reason, StepKind};
use crate::view::ClusterView;

pub(super) fn leave_capacity_for_needed_pods(_: &ClusterView<'_>, review: &mut Review<'_>) {
    if review.plan.steps.iter().any(needs_capacity) || review.plan.blocked.iter().any(is_failed_pod_creation)
    {
        review.postpone_if(|proposal| proposal.step.is_prestart());
    }
}

fn needs_capacity(proposal: &Proposal) -> bool {
    match proposal.step.kind() {
        StepKind::CreatePod => !proposal.step.is_prestart(),
        // A failed Pod is deleted now, and may be replaced in the next pass.
        StepKind::DeletePod => proposal.why == Reason::Repair,
        _ => false,
    }
}

fn is_failed_pod_creation(blocked: &Blocked) -> bool {
    blocked.failure.as_ref().is_some_and(|failure| failure.kind == StepKind::CreatePod)
}
