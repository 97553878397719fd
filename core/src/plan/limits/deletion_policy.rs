//! A new cluster with `spec.deletionProtection` does not form until the admission policy enforces that field. A
//! cluster that may hold data is never held back.

use super::review::Review;
use crate::model::{BlockReason, StepKind};
use crate::view::ClusterView;

pub(super) fn require_policy(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let Some(problem) = &v.snapshot.kubernetes.deletion_policy_problem else { return };
    if v.snapshot.recorded.formation_started || !v.owned_slots().is_empty() {
        return;
    }
    review.block_if(BlockReason::DeletionPolicyMissing, &problem.advice(), |proposal| {
        matches!(proposal.step.kind(), StepKind::CreatePod | StepKind::MarkFormed)
    });
}
