//! One pass over one cluster: observe, plan, execute, report. Only the cluster memory is kept
//! between passes.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kube::ResourceExt;
use kube::runtime::controller::Action;

use super::{log, namespace_deletion, publish, standby, status};
use crate::api::{self, ValkeyCluster, ValkeyClusterStatus};
use crate::error::{Error, Result};
use crate::execute::execute;
use crate::kubernetes::watch::triggers::key_of;
use crate::model::{
    BlockReason, Blocked, Desired, Outcome, Phase, Plan, Pod, Proposal, Reason, Snapshot, Stage, Step,
    StepResult,
};
use crate::observe::observe;
use crate::plan::plan;
use crate::report::{report, reports_faults};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::telemetry::metrics::Part;
use crate::util::mutex::lock;

/// Runs one pass.
pub async fn reconcile(cr: Arc<ValkeyCluster>, ctx: Arc<Ctx>) -> Result<Action> {
    let uid = cr.uid().ok_or(Error::Incomplete("metadata.uid"))?;
    ctx.metrics.see_cluster(&cr.namespace().unwrap_or_default(), &cr.name_any());
    let memory = ctx.memory.of(&uid);
    if let Some(rest) = standby_pause(&cr, &ctx, &memory) {
        return Ok(Action::requeue(rest));
    }
    namespace_deletion::delete_pods_of_terminating_namespace(&ctx, &cr, &memory).await?;
    let desired = match api::desired(&cr) {
        Ok(desired) => Desired { deleting: desired.deleting || lock(&memory).ending, ..desired },
        Err(sentence) => return publish::publish_invalid_spec(&ctx, &cr, &sentence, &memory).await,
    };
    lock(&memory).see_generation(desired.generation);

    let began = Instant::now();
    let snapshot = Box::pin(observe(&ctx, &cr, desired, &memory)).await?;
    publish::keep_links(&ctx, &snapshot, &memory);
    publish::count_moves(&ctx, &snapshot, &memory);
    let observed = Instant::now();
    let mut plan = plan(&snapshot, &lock(&memory).history.failures);
    let standing = ctx.leadership.standing();
    let held = standby::restrict(&mut plan, standing, &lock(&memory).history.observations, snapshot.now);
    let warned =
        warn_first(&mut plan, &snapshot, lock(&memory).published.status.as_ref().or(cr.status.as_ref()));
    let repeats = log::plan(&plan, &memory);
    let planned = Instant::now();
    let done = execute(&ctx, &snapshot, &plan, &memory).await;
    ctx.metrics.part_took(Part::Observe, observed - began);
    ctx.metrics.part_took(Part::Plan, planned - observed);
    ctx.metrics.part_took(Part::Execute, planned.elapsed());

    let previous = lock(&memory).published.status.clone().or_else(|| cr.status.clone());
    let mut report = report(&snapshot, &plan, &done, previous.as_ref());
    lock(&memory).published.keep_last_loss(&mut report.status);
    publish::publish(&ctx, &cr, &plan, &done, report, previous, &memory).await?;
    let again = requeue_delay(&snapshot, &plan, &done, repeats);
    let again = if lock(&memory).functions.restless { again.min(FUNCTIONS_DIFFER) } else { again };
    let again = if lock(&memory).published.deferred { again.min(status::PROGRESS_INTERVAL) } else { again };
    let again = if warned { again } else { AFTER_STEP };
    Ok(Action::requeue(standby::pause(standing, held, again)))
}

/// Delays an upgrade until the status lists the known faults that may affect it. Returns whether
/// nothing had to be delayed.
fn warn_first(plan: &mut Plan, snapshot: &Snapshot, status: Option<&ValkeyClusterStatus>) -> bool {
    let begins = |p: &Proposal| p.why == Reason::Upgrade;
    let warned = !plan.steps.iter().any(begins) || reports_faults(snapshot, status);
    plan.steps.retain(|p| warned || !begins(p));
    warned
}

/// Returns how long a process that is not the leader skips this cluster.
fn standby_pause(cr: &ValkeyCluster, ctx: &Ctx, memory: &Mutex<ClusterMemory>) -> Option<Duration> {
    let (began, losses) = (Instant::now(), key_of(cr).map_or(0, |key| ctx.links.losses(&key)));
    let mut h = lock(memory);
    let missing = h.history.observations.primary_missing_since.is_some()
        || h.history.last_pass.is_some_and(|(_, before)| before != losses);
    let (standing, since) = (ctx.leadership.standing(), h.history.last_pass.map(|(at, _)| began - at));
    let is_new = cr.status.as_ref().is_none_or(|status| status.topology.is_empty());
    let rest = standby::rest(standing, since, missing, is_new);
    if rest.is_none() {
        h.history.last_pass = Some((began, losses));
    }
    rest
}

/// Returns the delay until the next pass. Watches and connections trigger passes at once; the delay
/// covers what they do not show.
fn requeue_delay(snapshot: &Snapshot, plan: &Plan, done: &[StepResult], repeats: u32) -> Duration {
    let acted = done.iter().any(|d| {
        d.outcome == Outcome::Done
            && !matches!(
                d.proposal.step,
                Step::SetGate { .. }
                    | Step::SetRole { .. }
                    | Step::SetAntiAffinityLabel { .. }
                    | Step::SetMetadata { .. }
                    | Step::GuardFork { .. }
                    | Step::MigrateSlots { .. }
            )
    });
    let only_kubelets = done.is_empty() && is_new_and_replies(snapshot);
    let soonest = plan.waiting.iter().map(|w| poll_interval(w.stage, only_kubelets)).min();
    match (acted, soonest) {
        (true, _) => AFTER_STEP,
        (false, Some(wait)) => (wait * (1 << (repeats / DOUBLING_PASSES).min(8))).min(SLOWEST),
        (false, None) if !done.is_empty() => Duration::from_millis(500),
        (false, None) if plan.blocked.iter().any(may_end_by_itself) => Duration::from_secs(2),
        (false, None) => settled(),
    }
}

/// Whether the refusal may end without a new spec. A new spec triggers a pass itself.
fn may_end_by_itself(blocked: &Blocked) -> bool {
    !matches!(blocked.code, BlockReason::Paused | BlockReason::SettingRefused)
}

/// Number of passes in a row with the same waits after which the delay doubles.
const DOUBLING_PASSES: u32 = 50;

/// Delay after a step was done: the next pass observes its result.
const AFTER_STEP: Duration = Duration::from_millis(20);

/// Maximum delay while primaries have different function libraries. Only the nodes show when
/// clients have changed a library on all of them.
const FUNCTIONS_DIFFER: Duration = Duration::from_secs(1);

/// Maximum delay of a pass that waits for something.
const SLOWEST: Duration = Duration::from_secs(2);

/// Returns how often to check a stage. The progress of Valkey is visible only by polling; Pods
/// trigger passes by themselves. `only_kubelets`: nothing else can add the missing Pods.
fn poll_interval(stage: Stage, only_kubelets: bool) -> Duration {
    Duration::from_millis(match stage {
        Stage::Electing => 30,
        Stage::HandingOver | Stage::MovingSlots | Stage::DroppingKeys => 50,
        Stage::JoiningNodes
        | Stage::Agreeing
        | Stage::AssigningSlots
        | Stage::SwitchingTls
        | Stage::SwitchingEndpoints => 100,
        Stage::Syncing | Stage::RemovingPods => 200,
        // For the time limits of a start, which are seconds long.
        Stage::AddingPods if only_kubelets => 1000,
        Stage::AddingPods => 250,
        Stage::LoadingCertificates => 500,
    })
}

/// Whether the cluster was never complete, and the node of each running Pod replies.
fn is_new_and_replies(snapshot: &Snapshot) -> bool {
    let replies = |pod: &Pod| snapshot.nodes.get(&pod.uid).is_some_and(|node| node.now().is_some());
    !snapshot.formation_complete && snapshot.pods.values().filter(|p| p.phase == Phase::Running).all(replies)
}

/// Returns the delay for a settled cluster, as a safety net. It is random, so that many clusters
/// are not observed at the same moment.
fn settled() -> Duration {
    Duration::from_millis(rand::random_range(20_000..40_000))
}
