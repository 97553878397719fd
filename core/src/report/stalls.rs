//! Detects stalled reconciliation: steps that keep failing, and stages that take too long.

use std::time::Duration;

use super::failed_steps::{actionable_reason, failing_steps};
use super::health::Health;
use super::types::{Problem, short_list};
use crate::api::StatusReason;
use crate::model::pod::START_GRACE;
use crate::model::{Advice, BlockReason, NodeStep, Outcome, Shard, Stage, Step};
use crate::plan::analysis::paths::separated_workers;
use crate::view::ClusterView;

/// How long steps may keep failing before they are reported. This allows five attempts.
const FAILURE_GRACE: Duration = Duration::from_secs(15);
/// How long most stages may last without progress.
const DEFAULT_TIMEOUT: Duration = Duration::from_mins(1);
/// Stall timeout for stages that wait for a kubelet or DNS caches, which can take up to two minutes.
const SLOW_STAGE_TIMEOUT: Duration = Duration::from_mins(3);
/// Stall timeout while a node builds its search indexes, which cannot be estimated from the data size alone.
const INDEXING_TIMEOUT: Duration = Duration::from_hours(1);
/// The slowest transfer rate that counts as normal, in bytes per second. This is 5% of what a node on two
/// cores achieves with small values.
const MIN_BYTES_PER_SECOND: u64 = 2_000_000;

/// Reports a step that keeps failing and has no more specific status reason.
pub(super) fn failing_step(health: &Health<'_, '_>) -> Option<Problem> {
    stalled_for(health)?;
    let failure = failing_steps(health).filter(|failure| actionable_reason(failure).is_none()).min()?;
    let message = format!("{} keeps failing: {}", failure.activity, failure.error);
    Some(Problem::new(StatusReason::StepFails, message))
}

/// Reports a change that something else keeps reverting.
pub(super) fn undone_step(v: &ClusterView<'_>) -> Option<Problem> {
    let step = v.snapshot.history.repeats.reverted_step()?;
    let subject = match step {
        Step::Node(NodeStep::Configure { settings, .. } | NodeStep::KeepServing { settings, .. }) => {
            format!("{} ({})", step.activity(), short_list(settings.keys().cloned().collect()))
        }
        _ => step.activity(),
    };
    let next = "stop the tool or client that is reverting it, or put its value in the spec";
    Some(Problem::new(StatusReason::StepFails, Advice::new(format!("{subject} keeps being undone"), next)))
}

/// Reports a cluster whose reconciliation has made no progress for too long.
pub(super) fn no_progress(health: &Health<'_, '_>) -> Option<Problem> {
    let stalled = stalled_for(health)?;
    let cause = match separated_workers(health.view) {
        Some((from, to)) if stalled >= DEFAULT_TIMEOUT => Advice::new(
            format!("nodes on worker {from} cannot reach worker {to}"),
            "check the network between these workers",
        ),
        _ if stalled >= stall_timeout(health) => stall_cause(health)?,
        _ => return None,
    };
    Some(Problem::new(StatusReason::NoProgress, cause.causing("No progress for longer than expected")))
}

/// Returns the time since the last progress; `None` until [`FAILURE_GRACE`] has passed.
fn stalled_for(health: &Health<'_, '_>) -> Option<Duration> {
    let s = health.view.snapshot;
    s.history.progress.stalled_for(health.plan, s.desired.generation, s.now, FAILURE_GRACE)
}

/// Returns the longest stall timeout among the current waits.
fn stall_timeout(health: &Health<'_, '_>) -> Duration {
    let v = health.view;
    let largest_data_bytes =
        v.responding().filter_map(|(_, node)| node.memory).map(|memory| memory.data).max();
    let transfer = Duration::from_secs(largest_data_bytes.unwrap_or(0) / MIN_BYTES_PER_SECOND);
    let is_indexing = v.responding().any(|(_, node)| node.modules.is_indexing);
    let stage_timeout = |stage| match stage {
        Stage::Syncing | Stage::HandingOver if is_indexing => INDEXING_TIMEOUT,
        Stage::Syncing | Stage::MovingSlots => transfer + 2 * DEFAULT_TIMEOUT,
        Stage::AddingPods | Stage::LoadingCertificates | Stage::SwitchingEndpoints => SLOW_STAGE_TIMEOUT,
        // The restore Pod has its own timeouts, and an import waits indefinitely for its cutover.
        Stage::Restoring => Duration::MAX,
        _ => DEFAULT_TIMEOUT,
    };
    let grace = Duration::from_secs(v.snapshot.desired.template.grace_seconds().unsigned_abs());
    let termination_timeout = v.all_members().any(|m| m.pod.terminating).then_some(grace + DEFAULT_TIMEOUT);
    let is_starting = v.all_members().any(|m| m.pod.is_starting(v.snapshot.now));
    let start_timeout = is_starting.then_some(START_GRACE + DEFAULT_TIMEOUT);
    let stage_timeouts = health.plan.waiting.iter().map(|waiting| stage_timeout(waiting.stage));
    stage_timeouts.chain(termination_timeout).chain(start_timeout).max().unwrap_or(DEFAULT_TIMEOUT)
}

/// Describes what is stalled, the affected Pods and a remedy.
fn stall_cause(health: &Health<'_, '_>) -> Option<Advice> {
    describe_skipped_step(health)
        .or_else(|| describe_wait(health))
        .or_else(|| describe_delay(health))
        .or_else(|| describe_repeated_step(health))
}

fn describe_skipped_step(health: &Health<'_, '_>) -> Option<Advice> {
    health.step_results.iter().find_map(|result| match &result.outcome {
        Outcome::Stale(why) => {
            Some(format!("{} is not possible: {why}", result.proposal.step.activity()).into())
        }
        Outcome::Done | Outcome::Failed(_) | Outcome::CopiesDiffer(_) => None,
    })
}

fn describe_wait(health: &Health<'_, '_>) -> Option<Advice> {
    let first = health.first_wait()?;
    let pods = affected_pods(health.view, first.shard);
    Some(Advice::new(format!("{}{pods}", first.message), stage_advice(first.stage)))
}

/// Describes a step that is held back by the disruption budget, or because it would remove a needed copy.
fn describe_delay(health: &Health<'_, '_>) -> Option<Advice> {
    let is_delay = |code| matches!(code, BlockReason::WouldLoseCopy | BlockReason::DisruptionBudget);
    let first = health.plan.blocked.iter().find(|blocked| is_delay(blocked.code))?;
    let pods = affected_pods(health.view, None);
    Some(Advice::new(format!("{}{pods}", first.advice), stage_advice(Stage::Syncing)))
}

fn describe_repeated_step(health: &Health<'_, '_>) -> Option<Advice> {
    let activity =
        health.step_results.iter().find(|result| result.outcome == Outcome::Done)?.proposal.step.activity();
    Some(Advice::new(
        format!("{activity} has no lasting effect"),
        "stop the tool or client that is reverting it",
    ))
}

/// Lists the Pods that are terminating or whose readiness gate is not true, within `shard` if given. If there are
/// none, lists all the Pods instead.
fn affected_pods(v: &ClusterView<'_>, shard: Option<Shard>) -> String {
    let candidates =
        || v.all_members().map(|m| m.pod).filter(|pod| shard.is_none_or(|shard| pod.shard == shard));
    let unready = candidates().filter(|pod| pod.gate != Some(true) || pod.terminating);
    let mut names: Vec<String> = unready.map(|pod| pod.name.to_string()).collect();
    if names.is_empty() {
        names = candidates().map(|pod| pod.name.to_string()).collect();
    }
    if names.is_empty() { String::new() } else { format!(" ({})", short_list(names)) }
}

fn stage_advice(stage: Stage) -> &'static str {
    match stage {
        Stage::AddingPods | Stage::ResizingPods => "check the events in the namespace",
        Stage::JoiningNodes | Stage::Agreeing | Stage::Electing | Stage::HandingOver => {
            "check that the Pods can reach each other on port 16379; delete the Pod of any replica that \
             does not catch up"
        }
        Stage::Syncing => {
            "check that the Pods can reach each other on port 6379; delete the Pod of any replica that does \
             not catch up"
        }
        Stage::AssigningSlots | Stage::MovingSlots | Stage::DroppingKeys => {
            "check that the Pods can reach each other on port 6379, and that no other tool is moving slots"
        }
        Stage::LoadingCertificates | Stage::SwitchingTls => {
            "check that the kubelets are updating the Secret in the Pods"
        }
        Stage::RemovingPods | Stage::Redirecting => {
            "check the workers and the finalizers of the terminating Pods"
        }
        Stage::SwitchingEndpoints => {
            "check the Service events: a load balancer only gets an address if a controller handles its \
             class"
        }
        Stage::Restoring => "check the log of the Pod that is loading the data",
    }
}
