//! Postpones the steps that depend on a step that is backing off.
//!
//! When a step fails, the executor skips the steps that depend on it. In the following passes, the failed step is
//! left out of the plan until its retry is due. Without this limit, the dependent steps would then run without it.

use std::collections::BTreeSet;

use super::review::Review;
use crate::model::{ApiStep, ExecutionLane, NodeStep, PodUid, Step};
use crate::view::ClusterView;

pub(super) fn wait_for_failed_prerequisites(_: &ClusterView<'_>, review: &mut Review<'_>) {
    let failed = FailedPrerequisites::find(review);
    review.postpone_if(|proposal| failed.are_needed_by(&proposal.step));
}

#[derive(Default)]
struct FailedPrerequisites {
    /// The failed steps from the group (lane) that the executor runs before all others, such as writing the Secret
    /// that all Pods mount.
    first_lane: Vec<Step>,
    /// The settings, by Pod, whose original value could not be saved.
    unsaved_settings: BTreeSet<(PodUid, String)>,
    /// The Pods whose fork guard could not be started.
    unguarded_pods: BTreeSet<PodUid>,
}

impl FailedPrerequisites {
    fn find(review: &Review<'_>) -> Self {
        let mut failed = Self::default();
        for proposal in review.all_proposals() {
            if !review.is_backing_off(&proposal.step) {
                continue;
            }
            match &proposal.step {
                Step::Api(ApiStep::SaveOriginalSetting { pod, before }) => {
                    for key in before.keys() {
                        failed.unsaved_settings.insert((pod.uid.clone(), key.clone()));
                    }
                }
                Step::Node(NodeStep::GuardFork { on, .. }) => {
                    failed.unguarded_pods.insert(on.uid.clone());
                }
                step if step.policy().lane == ExecutionLane::First => failed.first_lane.push(step.clone()),
                _ => {}
            }
        }
        failed
    }

    fn are_needed_by(&self, step: &Step) -> bool {
        if self.first_lane.iter().any(|failed| failed.is_needed_by(step)) {
            return true;
        }
        match step {
            // The setting could never be reset to its original value.
            Step::Node(NodeStep::Configure { on, settings, .. }) => {
                settings.keys().any(|key| self.unsaved_settings.contains(&(on.uid.clone(), key.clone())))
            }
            // The migration forks its source, which could be OOMKilled without a guard.
            Step::Node(NodeStep::MigrateSlots { on, .. }) => self.unguarded_pods.contains(&on.uid),
            _ => false,
        }
    }
}
