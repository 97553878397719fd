//! The input for the recorded state and the report.

use crate::api::ValkeyClusterStatus;
use crate::model::{Outcome, Plan, Snapshot, Step, StepResult};
use crate::plan::placement::relocate::cluster_view;
use crate::view::ClusterView;

/// A pass whose steps have run.
pub struct FinishedPass<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) view: ClusterView<'a>,
    pub(crate) plan: &'a Plan,
    /// The outcome of each step, including failed steps.
    pub(crate) results: &'a [StepResult],
    /// The status from which the pass started.
    pub(crate) last: &'a ValkeyClusterStatus,
}

impl<'a> FinishedPass<'a> {
    /// Combines what a pass observed, planned and did with the `last` status.
    pub fn new(
        snapshot: &'a Snapshot,
        plan: &'a Plan,
        results: &'a [StepResult],
        last: &'a ValkeyClusterStatus,
    ) -> Self {
        Self { snapshot, view: cluster_view(snapshot), plan, results, last }
    }

    /// Returns the steps that have succeeded.
    pub(crate) fn succeeded(&self) -> impl Iterator<Item = &Step> {
        self.results
            .iter()
            .filter(|result| result.outcome == Outcome::Done)
            .map(|result| &result.proposal.step)
    }
}
