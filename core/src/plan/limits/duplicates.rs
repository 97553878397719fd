//! Rules are independent, so several can propose the same step or report the same problem. Only the
//! first is kept, with the reason that its rule gave.

use std::collections::BTreeSet;

use super::review::Review;
use crate::view::ClusterView;

pub(super) fn remove_duplicates(_: &ClusterView<'_>, review: &mut Review<'_>) {
    let plan = &mut review.plan;
    let mut seen = BTreeSet::new();
    plan.steps.retain(|proposal| seen.insert(proposal.step.clone()));
    // Sorting also keeps the status stable from pass to pass.
    plan.blocked.sort();
    plan.blocked.dedup_by(|a, b| a.code == b.code && a.advice == b.advice);
    plan.waiting.sort();
}
