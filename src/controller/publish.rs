//! Publishes the results of a reconcile pass: status, events, metrics and log. Writes only what has
//! changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::{Resource, ResourceExt};

use super::log;
use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::error::Result;
use crate::model::event::EventNote;
use crate::model::step::FailoverBasis;
use crate::model::{ApiStep, LeadershipState, NodeStep, Outcome, Plan, Proposal, Snapshot, Step, StepResult};
use crate::plan::record::can_write_status;
use crate::report::invalid_spec_status;
use crate::report::types::Report;
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::status::write_changed_status;
use crate::telemetry::ClusterGauges;
use crate::telemetry::load::LoadRatios;

/// Publishes the report of a pass. A process without the lease writes nothing to the API server.
pub(super) async fn publish(
    ctx: &Arc<Ctx>,
    cr: &Arc<ValkeyCluster>,
    previous: &ValkeyClusterStatus,
    plan: &Plan,
    results: &[StepResult],
    report: Report,
    memory: &mut ClusterMemory,
) -> Result<()> {
    memory.published.loss.clone_from(&report.status.last_loss);
    for result in results {
        publish_result(ctx, cr, result);
    }
    let (namespace, name) = (cr.namespace().unwrap_or_default(), cr.name_any());
    let tripped_fences = report.gauges.tripped_fences;
    ctx.metrics.set_tripped_fences(
        &namespace,
        &name,
        (tripped_fences > 0 || publishes_metrics(ctx)).then_some(tripped_fences),
    );
    if publishes_metrics(ctx) {
        ctx.metrics.set_cluster_gauges(&namespace, &name, &cluster_gauges(plan, &report));
        ctx.metrics.set_conditions(&namespace, &name, &report.status.conditions);
    }
    ctx.memory.share_load(&cr.uid().unwrap_or_default(), report.load);
    if !ctx.leadership.holds_lease() {
        return Ok(());
    }
    for _ in 0..report.unwanted_losses {
        ctx.metrics.shard_lost(&namespace, &name);
    }
    for note in &report.events {
        queue_event(ctx, cr, note);
    }
    if can_write_status(results) {
        Box::pin(write_changed_status(ctx, cr, previous, report.status, &mut memory.published)).await?;
    }
    Ok(())
}

/// Logs and counts the outcome of a step.
fn publish_result(ctx: &Ctx, cr: &ValkeyCluster, result: &StepResult) {
    log::log_result(result);
    let Proposal { step, why, .. } = &result.proposal;
    let outcome = match &result.outcome {
        Outcome::Done => {
            count_notable_step(ctx, cr, step);
            "done"
        }
        Outcome::Stale(_) | Outcome::CopiesDiffer(_) => "stale",
        Outcome::Failed(_) => "failed",
    };
    ctx.metrics.step(step.kind().label(), &why.to_string(), outcome);
}

/// Whether this process publishes cluster metrics. A standby does not, because sums over both operator Pods would
/// double-count.
fn publishes_metrics(ctx: &Ctx) -> bool {
    ctx.leadership.state() != LeadershipState::Standby
}

/// Counts key purges and forced failovers, except failovers to a replica without data.
fn count_notable_step(ctx: &Ctx, cr: &ValkeyCluster, step: &Step) {
    let (namespace, name) = (cr.namespace().unwrap_or_default(), cr.name_any());
    match step {
        Step::Node(NodeStep::ForceFailover { by, .. }) if !matches!(by, FailoverBasis::WithoutData(_)) => {
            ctx.metrics.failover_forced(&namespace, &name);
        }
        Step::Api(ApiStep::PurgeKeys { .. }) => ctx.metrics.keys_purged(&namespace, &name),
        _ => {}
    }
}

fn cluster_gauges(plan: &Plan, report: &Report) -> ClusterGauges {
    let mut blocked_counts = BTreeMap::new();
    for b in &plan.blocked {
        *blocked_counts.entry(format!("{:?}", b.code)).or_default() += 1;
    }
    ClusterGauges {
        blocked: blocked_counts,
        shards: report.gauges.shards.clone(),
        members: report.gauges.members.clone(),
        worker_spread: report.gauges.worker_spread,
        certificate_expires: report.gauges.certificate_expires,
        last_backup: report.gauges.backup.and_then(|backup| backup.last_success),
        load: report.load.as_ref().and_then(LoadRatios::of),
        journal_lag: report.gauges.journal_lag,
        unconfirmed_write_age: report.gauges.unconfirmed_write_age,
        replica_lags: report
            .gauges
            .replica_lags
            .iter()
            .map(|r| ([r.shard.to_string(), r.pod.to_string(), r.worker.to_string()], r.lag))
            .collect(),
        is_backup_due: report.gauges.backup.map(|backup| backup.is_due),
        last_verification: report.gauges.backup.and_then(|backup| backup.last_verification),
        is_backup_damaged: report.gauges.backup.map(|backup| backup.is_damaged),
        failing_writes: report
            .gauges
            .failing_writes
            .iter()
            .map(|(shard, reason)| [shard.to_string(), reason.to_string()])
            .collect(),
        recent_failures: report.gauges.recent_failures,
    }
}

/// Publishes the status for a spec that passed admission but is still invalid.
pub async fn publish_invalid_spec(
    ctx: &Arc<Ctx>,
    cr: &Arc<ValkeyCluster>,
    previous: &ValkeyClusterStatus,
    message: &str,
    memory: &mut ClusterMemory,
) -> Result<()> {
    let desired = invalid_spec_status(cr, previous, message, ctx.clock.now());
    if publishes_metrics(ctx) {
        ctx.metrics.set_conditions(&cr.namespace().unwrap_or_default(), &cr.name_any(), &desired.conditions);
    }
    if ctx.leadership.holds_lease() {
        Box::pin(write_changed_status(ctx, cr, previous, desired, &mut memory.published)).await?;
    }
    Ok(())
}

/// Queues an event.
///
/// An event about a single Pod is also recorded on that Pod, because `kubectl describe` and
/// `kubectl get events --for` only show an object's own events.
fn queue_event(ctx: &Ctx, cr: &ValkeyCluster, note: &EventNote) {
    let cluster = cr.object_ref(&());
    let pod = note.pod.as_ref().map(|(name, uid)| ObjectReference {
        api_version: Some("v1".to_owned()),
        kind: Some("Pod".to_owned()),
        name: Some(name.to_string()),
        namespace: cr.namespace(),
        uid: Some(uid.to_string()),
        ..ObjectReference::default()
    });
    ctx.recorder.publish(note, &cluster, pod.as_ref());
    if let Some(pod) = &pod {
        ctx.recorder.publish(note, pod, Some(&cluster));
    }
}

/// Updates the slot migration counters with the progress since the previous observation.
pub(super) fn count_slot_moves(ctx: &Ctx, snapshot: &Snapshot, memory: &mut ClusterMemory) {
    let progress = memory.traffic.record_snapshot(snapshot);
    if publishes_metrics(ctx) {
        ctx.metrics.count_migrations(&snapshot.desired.key.namespace, &snapshot.desired.key.name, &progress);
    }
}
