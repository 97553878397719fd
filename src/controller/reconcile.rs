//! One pass over one cluster: observe, plan, execute, record, report, requeue.
//!
//! A step is one effect, such as creating a Pod or sending `CLUSTER MEET`. A pass starts steps and
//! does not wait for their effects. The next pass observes them and plans again, so that an upgrade
//! or a repair takes many short passes.

use std::sync::Arc;

use kube::ResourceExt;
use kube::runtime::controller::Action;

use super::namespace_deletion::delete_pods_of_terminating_namespace;
use super::publish::{count_slot_moves, publish, publish_invalid_spec};
use super::requeue::{DELAY_AFTER_INVALID_SPEC, PassEnd, requeue_delay};
use super::{log, standby};
use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::error::{Error, Result};
use crate::execute::execute;
use crate::model::Desired;
use crate::observe::operator_location::operator_location;
use crate::observe::{cluster_defaults, observe};
use crate::plan::plan;
use crate::plan::record::{FinishedPass, next_record};
use crate::report::report;
use crate::resources::working_spec;
use crate::state::ClusterMemory;
use crate::state::api_wait::ApiWait;
use crate::state::context::Ctx;
use crate::telemetry::metrics::PassPhase;

/// Runs one pass, and returns when the next one is due if no event triggers it earlier.
///
/// # Errors
/// If the cluster has no UID, or an essential API request fails. A failed step is not an error: it is
/// reported and retried after a delay.
pub async fn reconcile(cluster: Arc<ValkeyCluster>, ctx: Arc<Ctx>) -> Result<Action> {
    let (cluster, ctx) = (&cluster, &ctx);
    let uid = cluster.uid().ok_or(Error::Incomplete("metadata.uid"))?;
    // In-memory state from earlier passes, locked until this pass ends.
    let memory = &mut *ctx.memory.lock_cluster(&uid).await;
    ctx.metrics.init_cluster(&cluster.namespace().unwrap_or_default(), &cluster.name_any());
    let last = memory.published.last_status(cluster);

    // A standby runs fewer passes than the leader. It only fails over dead primaries and keeps the
    // other nodes serving, in case the leader died along with a primary.
    if let Some(delay) = standby::skip_pass(ctx, cluster, &last.recorded, memory) {
        return Ok(Action::requeue(delay));
    }
    // If the namespace is terminating, delete the Pods now, seconds before Kubernetes would. This also sets
    // `memory.is_namespace_deleted`.
    delete_pods_of_terminating_namespace(ctx, cluster, memory).await?;
    let spec = match choose_spec(ctx, cluster, &last.status, memory) {
        Ok(spec) => spec,
        Err(message) => {
            publish_invalid_spec(ctx, cluster, &last.status, &message, memory).await?;
            return Ok(Action::requeue(DELAY_AFTER_INVALID_SPEC));
        }
    };

    // Observe: read Kubernetes and all Valkey nodes into one snapshot. Large futures are boxed.
    let mut timer = ctx.metrics.phase_timer();
    let snapshot = Box::pin(observe(ctx, cluster, &last, spec, memory)).await?;
    if memory.history.observations.primary_missing_since.is_some() {
        ctx.urgency.raise(&uid);
    }
    count_slot_moves(ctx, &snapshot, memory);
    timer.finish(PassPhase::Observe);

    // Plan: decide which steps may start now, without side effects. Everything that can block a step,
    // such as a pause or the disruption budget, is evaluated here.
    let plan = plan(&snapshot, &memory.history.failures);
    log::log_changed_plan(&plan, &mut memory.published);
    timer.finish(PassPhase::Plan);

    // Execute: start each step if its preconditions still hold.
    let results = Box::pin(execute(ctx, &snapshot, &plan, memory)).await;
    timer.finish(PassPhase::Execute);

    let report = {
        // Record: decide what later passes must remember, such as which shards are closed.
        let pass = FinishedPass::new(&snapshot, &plan, &results, &last.status);
        let record = next_record(&pass, Some(cluster), last.loss.as_ref());
        // Report: render the status, events and metrics, then publish the changes. The pass only waits for
        // a status write if the recorded state has changed.
        report(&pass, record)
    };
    let api_wait = ApiWait::new(ctx, &snapshot.desired, &snapshot.recorded, memory);
    api_wait
        .run(Box::pin(publish(ctx, cluster, &last.status, &plan, &results, report, memory)))
        .await
        .transpose()?;

    // Requeue: soon while a change is in progress, rarely once the cluster has settled.
    let end = PassEnd::of(memory, ctx.stores.clusters.len());
    Ok(Action::requeue(requeue_delay(&snapshot, &plan, &results, end)))
}

/// Returns the spec to act on. This is the current spec, unless it is invalid or its Pods cannot start. In those
/// cases, the spec or its Pod template is taken from the status.
///
/// # Errors
/// The validation message, if neither spec is usable.
pub(super) fn choose_spec(
    ctx: &Ctx,
    cluster: &ValkeyCluster,
    status: &ValkeyClusterStatus,
    memory: &ClusterMemory,
) -> Result<Desired, String> {
    let generation = cluster.metadata.generation.unwrap_or_default();
    let depth = memory.history.observations.template_fallback.depth(generation);
    let mut spec =
        working_spec::choose(cluster, Some(status), cluster_defaults(ctx, cluster, status), depth)?;
    spec.deleting |= memory.is_namespace_deleted;
    spec.default_clients.clone_from(&ctx.default_clients);
    spec.operator = operator_location(ctx, &spec);
    Ok(spec)
}
