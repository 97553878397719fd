//! Runs a plan's steps in lanes. The urgent lane (forced failovers) runs first, then the lane of prerequisites. The
//! remaining lanes, such as one for each shard, then run concurrently.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::model::step::OnFailure;
use crate::model::{ExecutionLane, Outcome, Proposal, Step, StepResult};
use crate::util::parallel;

/// Maximum number of concurrent lanes.
const MAX_CONCURRENT_LANES: usize = 16;

/// Maximum number of API server steps per pass. Most take one or two requests, so at the default rate
/// limit a pass over a large cluster finishes in about two seconds.
pub const MAX_API_STEPS: usize = 200;

/// The steps of a plan that have yet to run, by lane. The simulation shares these rules.
pub type Lanes<'a> = BTreeMap<ExecutionLane, VecDeque<&'a Proposal>>;

/// The lanes that run before all others, in this order.
pub const PRIORITY_LANES: [ExecutionLane; 2] = [ExecutionLane::Urgent, ExecutionLane::First];

/// Groups the steps into lanes, keeping their order.
pub fn into_lanes(steps: &[Proposal]) -> Lanes<'_> {
    let mut lanes = Lanes::new();
    for proposal in steps {
        lanes.entry(proposal.step.policy().lane).or_default().push_back(proposal);
    }
    lanes
}

/// Whether the rest of a step's lane is skipped after this result.
pub fn ends_lane(result: &StepResult) -> bool {
    result.outcome != Outcome::Done && result.proposal.step.policy().on_failure == OnFailure::StopLane
}

/// Removes the steps that depend on an unsuccessful one.
pub fn skip_dependents(lanes: &mut Lanes<'_>, result: &StepResult) {
    if result.outcome == Outcome::Done {
        return;
    }
    for steps in lanes.values_mut() {
        steps.retain(|later| !result.proposal.step.is_needed_by(&later.step));
    }
}

/// Runs the steps, calling `effect` to execute each one. An unsuccessful step ends its lane, unless its policy says
/// otherwise. If that step is a prerequisite (in `ExecutionLane::First`), the steps in other lanes that depend on it
/// are skipped too. Once [`MAX_API_STEPS`] is reached, each lane stops at its next API server step, and the next pass
/// plans the remaining steps again.
pub async fn run_in_lanes<'a, F, O>(steps: &'a [Proposal], effect: F) -> Vec<StepResult>
where
    F: Fn(&'a Step) -> O + Sync,
    O: Future<Output = Outcome> + Send,
{
    let mut lanes = into_lanes(steps);
    let (mut results, api_step_count) = (Vec::with_capacity(steps.len()), AtomicUsize::new(0));
    for lane in PRIORITY_LANES {
        for result in run_lane(lanes.remove(&lane).unwrap_or_default(), &effect, &api_step_count).await {
            skip_dependents(&mut lanes, &result);
            results.push(result);
        }
    }
    let mut runs: Vec<BoxFuture<'_, Vec<StepResult>>> = Vec::with_capacity(lanes.len());
    for steps in lanes.into_values() {
        runs.push(run_lane(steps, &effect, &api_step_count).boxed());
    }
    results.extend(parallel::join_limited(runs, MAX_CONCURRENT_LANES).await.into_iter().flatten());
    results
}

async fn run_lane<'a, F, O>(
    steps: VecDeque<&'a Proposal>,
    run_step: &F,
    api_step_count: &AtomicUsize,
) -> Vec<StepResult>
where
    F: Fn(&'a Step) -> O + Sync,
    O: Future<Output = Outcome> + Send,
{
    let mut results = Vec::with_capacity(steps.len());
    for proposal in steps {
        if matches!(proposal.step, Step::Api(_))
            && api_step_count.fetch_add(1, Ordering::Relaxed) >= MAX_API_STEPS
        {
            break;
        }
        results.push(StepResult { proposal: proposal.clone(), outcome: run_step(&proposal.step).await });
        if results.last().is_some_and(ends_lane) {
            break;
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{ApiStep, Object, PodName, PodRef, PodUid, Reason, Shard, step::DeletionPrecondition};

    fn proposals(steps: Vec<Step>) -> Vec<Proposal> {
        steps.into_iter().map(|s| Proposal::new(s, Reason::Form, "")).collect()
    }

    fn delete(shard: u16) -> Step {
        let (name, uid) = (PodName::new(format!("p{shard}")), PodUid::new("u"));
        Step::Api(ApiStep::DeletePod {
            pod: PodRef { name, uid, shard: Shard(shard) },
            only_if: DeletionPrecondition::NotRunning,
        })
    }

    #[tokio::test]
    async fn first_lane_failure_skips_only_dependents() {
        let (service, mark) = (Step::Api(ApiStep::Apply(Object::Service)), Step::Api(ApiStep::MarkFormed));
        let steps = proposals(vec![delete(0), service.clone(), mark.clone()]);
        for (failing, expected_steps) in [(&service, 3), (&mark, 2)] {
            let results = run_in_lanes(&steps, |step| async move {
                if step == failing { Outcome::Failed("no".into()) } else { Outcome::Done }
            })
            .await;
            assert_eq!((&results[0].proposal.step, results.len()), (&service, expected_steps));
        }
    }

    #[tokio::test]
    async fn shard_failure_does_not_block_others() {
        let steps = proposals(vec![delete(0), delete(1), Step::Api(ApiStep::MarkFormed)]);
        let results = run_in_lanes(&steps, |s| {
            let fails = *s == delete(0);
            async move { if fails { Outcome::Failed("no".into()) } else { Outcome::Done } }
        })
        .await;
        assert_eq!(results.len(), 3);
        assert_eq!(results.iter().filter(|d| d.outcome == Outcome::Done).count(), 2);
    }
}
