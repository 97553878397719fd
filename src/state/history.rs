//! The history of observations and step outcomes. It performs no I/O, so the simulation shares it with
//! the operator.

use super::sampling::{ReportSampler, ShardMembership};
use crate::model::reach::Reach;
use crate::model::{FailureBackoff, Moment, ObservationHistory, Outcome, Phase, Plan, Snapshot, StepResult};
use crate::view::history::record_snapshot;
use crate::view::pings::record_pings;

/// Observations and step outcomes from earlier passes.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct PassHistory {
    /// Recently failed steps, and when each may be retried.
    pub failures: FailureBackoff,
    /// Results of earlier observations.
    pub observations: ObservationHistory,
    /// The nodes that the last observation reached.
    pub reach: Reach,
    /// Selects which nodes in a large cluster are queried for a full report next.
    pub sampler: ReportSampler,
    /// The spec generation that `failures` applies to.
    generation: i64,
    /// How many changes back the Pod template was that `failures` applies to.
    template_depth: usize,
    /// The number of Pods at the last observation, and how many of them had exited.
    pod_counts: (usize, usize),
}

impl PassHistory {
    /// Records a snapshot. A spec change clears the backoff, so that a corrected value is tried
    /// immediately.
    pub fn record_observation(&mut self, snapshot: &Snapshot) {
        let generation = snapshot.desired.generation;
        let template_depth = self.observations.template_fallback.depth(generation);
        record_snapshot(&mut self.observations, snapshot);
        self.reach = self.reach.after(snapshot);
        if (self.generation, self.template_depth) != (generation, template_depth) {
            (self.generation, self.template_depth) = (generation, template_depth);
            self.failures.clear();
        }
        // A Pod's share of the `ResourceQuota` is freed at some point between its exit and its removal, so
        // retry steps that exceeded the quota after either event.
        let pods = &snapshot.kubernetes.pods;
        let exited = pods.values().filter(|pod| matches!(pod.phase, Phase::Finished { .. })).count();
        let (pods_before, exited_before) = std::mem::replace(&mut self.pod_counts, (pods.len(), exited));
        if pods.len() < pods_before || exited > exited_before {
            self.failures.clear_quota_failures();
        }
    }

    /// Records the outcome of a step. A failure delays its next attempt.
    pub fn record_result(&mut self, result: &StepResult, now: Moment) {
        let step = &result.proposal.step;
        self.observations.record_outcome(step, &result.outcome, now);
        self.observations.outages.record_result(result, now);
        match &result.outcome {
            Outcome::Done => {
                self.failures.record_success(step);
                self.observations.repeats.record(&result.proposal, now);
            }
            Outcome::Stale(_) | Outcome::CopiesDiffer(_) => {}
            Outcome::Failed(error) => self.failures.record_failure(step, now, error.clone()),
        }
    }

    /// Records the progress of a plan, and which shards the next observation must query for full reports.
    pub fn record_plan(&mut self, snapshot: &Snapshot, plan: &Plan, results: &[StepResult]) {
        let shards = ShardMembership::new(snapshot.kubernetes.pods.values(), snapshot.desired.copies());
        let steps = results.iter().map(|result| &result.proposal.step);
        self.sampler.request_full_reports(steps, &plan.waiting, &shards);
        record_pings(&mut self.observations.pings, snapshot, !plan.is_complete());
        self.observations.progress.record(plan, snapshot.desired.generation, snapshot.now);
    }
}

#[cfg(test)]
mod tests {
    use testkit::plan_world::parse_world;

    use super::*;
    use crate::model::Failure;
    use crate::plan::plan;

    #[test]
    fn freed_quota_clears_backoff() {
        let mut snapshot = parse_world(&["cluster 2x1 healthy", "pod 0-1 revision=old"]).unwrap();
        let mut history = PassHistory::default();
        history.record_observation(&snapshot);
        let create = plan(&snapshot, &history.failures).steps.remove(0).step;
        history.failures.record_failure(&create, snapshot.now, Failure::from_api("exceeded quota: pods=4"));
        history.record_observation(&snapshot);
        assert!(history.failures.pending_retry(&create, snapshot.now).is_some());
        snapshot.kubernetes.pods.pop_last();
        history.record_observation(&snapshot);
        assert_eq!(history.failures.pending_retry(&create, snapshot.now), None);
    }
}
