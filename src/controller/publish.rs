//! Publishes the results of a pass: status, events, metrics and log. Writes only what has changed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use futures::FutureExt;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::controller::Action;
use kube::{Resource, ResourceExt};

use super::{log, status};
use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::error::Result;
use crate::kubernetes::leader_election::LeadershipState;
use crate::model::event::EventNote;
use crate::model::step::FailoverBasis;
use crate::model::{Outcome, Phase, Plan, Snapshot, Step, StepResult};
use crate::report::refusal;
use crate::report::types::Report;
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::telemetry::ClusterGauges;
use crate::util::mutex::lock;
use crate::util::parallel;

/// Events that are written at the same time.
const PARALLEL: usize = 8;

/// Publishes the report of a pass.
pub async fn publish(
    ctx: &Ctx,
    cr: &ValkeyCluster,
    plan: &Plan,
    done: &[StepResult],
    report: Report,
    previous: Option<ValkeyClusterStatus>,
    memory: &Mutex<ClusterMemory>,
) -> Result<()> {
    for d in done {
        log::result(d);
        let outcome = match &d.outcome {
            Outcome::Done => {
                count(ctx, cr, &d.proposal.step);
                "done"
            }
            Outcome::Stale(_) => "stale",
            Outcome::Failed(_) => "failed",
        };
        ctx.metrics.step(d.proposal.step.kind(), &format!("{:?}", d.proposal.why), outcome);
    }
    if !publishes_metrics(ctx) {
        return Ok(());
    }
    ctx.metrics.show_cluster(&cr.namespace().unwrap_or_default(), &cr.name_any(), &gauges(plan, &report));
    if !ctx.leadership.valid_now() {
        return Ok(());
    }
    let events: Vec<_> = report.events.iter().map(|note| event(ctx, cr, note).boxed()).collect();
    parallel::all(events, PARALLEL).await;
    // It is not known whether the record of the dropped keys was written. The next pass reads it,
    // and this status would overwrite it.
    let unknown = |d: &StepResult| {
        matches!((&d.proposal.step, &d.outcome), (Step::PurgeKeys { .. }, Outcome::Failed(_)))
    };
    if done.iter().any(unknown) {
        return Ok(());
    }
    status::publish(ctx, cr, report.status, previous.as_ref(), memory).await
}

/// Whether this process publishes metrics of the clusters. A sum over the leader and a standby
/// would count everything twice.
fn publishes_metrics(ctx: &Ctx) -> bool {
    ctx.leadership.standing() != LeadershipState::Standby
}

/// Counts forced failovers, lost shards and dropped keys.
fn count(ctx: &Ctx, cr: &ValkeyCluster, step: &Step) {
    let (namespace, name) = (cr.namespace().unwrap_or_default(), cr.name_any());
    match step {
        Step::ForceFailover { by: FailoverBasis::WithoutData(_), .. }
        | Step::ReassignLostSlots { .. }
        | Step::AcceptStale { .. } => {
            ctx.metrics.shard_lost(&namespace, &name);
        }
        Step::ForceFailover { .. } => ctx.metrics.failover_forced(&namespace, &name),
        Step::PurgeKeys { .. } => ctx.metrics.keys_purged(&namespace, &name),
        _ => {}
    }
}

fn gauges(plan: &Plan, report: &Report) -> ClusterGauges {
    let mut blocked = BTreeMap::new();
    for b in &plan.blocked {
        *blocked.entry(format!("{:?}", b.code)).or_default() += 1;
    }
    ClusterGauges {
        blocked,
        shards: report.gauges.shards.clone(),
        members: report.gauges.members.clone(),
        worker_spread: report.gauges.worker_spread,
        certificate_expires: report.gauges.certificate_expires,
    }
}

/// Publishes the status of a spec that passed admission but cannot be planned for.
pub async fn publish_invalid_spec(
    ctx: &Ctx,
    cr: &ValkeyCluster,
    sentence: &str,
    memory: &Mutex<ClusterMemory>,
) -> Result<Action> {
    let wanted = refusal(cr, sentence, ctx.clock.now());
    if cr.status.as_ref() != Some(&wanted) && ctx.leadership.valid_now() {
        status::write(ctx, cr, &wanted, memory).await?;
    }
    Ok(Action::requeue(Duration::from_mins(1)))
}

/// Writes an event. A pass does not fail if this is not possible.
///
/// An event about a single Pod is also written for the Pod itself: `kubectl describe` and
/// `kubectl get events --for` show only events about the object itself.
async fn event(ctx: &Ctx, cr: &ValkeyCluster, note: &EventNote) {
    let cluster = cr.object_ref(&());
    let pod = note.pod.as_ref().map(|(name, uid)| ObjectReference {
        api_version: Some("v1".to_owned()),
        kind: Some("Pod".to_owned()),
        name: Some(name.to_string()),
        namespace: cr.namespace(),
        uid: Some(uid.to_string()),
        ..ObjectReference::default()
    });
    let at_pod = async {
        match &pod {
            Some(pod) => ctx.recorder.publish(note, pod, Some(&cluster)).await,
            None => Ok(()),
        }
    };
    let written = tokio::join!(ctx.recorder.publish(note, &cluster, pod.as_ref()), at_pod);
    for error in <[kube::Result<()>; 2]>::from(written).into_iter().filter_map(Result::err) {
        tracing::debug!(%error, reason = note.reason, "failed to write an event");
    }
}

/// Keeps a connection to every running node, so that its loss triggers the next pass at once.
pub fn keep_links(ctx: &Ctx, s: &Snapshot, memory: &Mutex<ClusterMemory>) {
    let Some(access) = lock(memory).access() else { return };
    let running = s.pods.values().filter(|p| p.phase == Phase::Running);
    let wanted: Vec<_> =
        running.filter_map(|p| Some((p.uid.clone(), SocketAddr::new(p.ip?, ctx.ports.client)))).collect();
    ctx.links.keep(&s.desired.key, &wanted, &access);
}

/// Counts what has moved since the previous observation.
pub fn count_moves(ctx: &Ctx, s: &Snapshot, memory: &Mutex<ClusterMemory>) {
    let moved = lock(memory).history.traffic.see(s);
    if publishes_metrics(ctx) {
        ctx.metrics.moved(&s.desired.key.namespace, &s.desired.key.name, &moved);
    }
}
