//! Publishes the results of a pass: status, events, metrics and log. Writes only what has changed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use futures::FutureExt;
use k8s_openapi::api::core::v1::ObjectReference;
use kube::api::{Patch, PatchParams};
use kube::core::PartialObjectMeta;
use kube::runtime::controller::Action;
use kube::{Api, Resource, ResourceExt};
use serde_json::json;

use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::error::{Error, Result};
use crate::kubernetes::leader_election::LeadershipState;
use crate::model::event::EventNote;
use crate::model::step::FailoverBasis;
use crate::model::{Outcome, Phase, Plan, Snapshot, Step, StepResult};
use crate::report::refusal;
use crate::report::types::Report;
use crate::resources::labels;
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::telemetry::ClusterGauges;
use crate::util::mutex::lock;
use crate::util::parallel;

/// Attempts to write the status. The object may have changed since it was read, usually by this
/// operator itself; each attempt uses its latest version.
const STATUS_TRIES: usize = 3;
/// Part of the API server's error for a field that the installed CRD lacks.
const NOT_DECLARED: &str = "field not declared in schema";
/// Time until the whole status is tried again after such an error, in milliseconds. The CRD may
/// have been updated.
const WHOLE_AGAIN_MS: i64 = 600_000;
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
        let outcome = match &d.outcome {
            Outcome::Done => {
                count(ctx, cr, &d.proposal.step);
                "done"
            }
            Outcome::Stale(why) => {
                tracing::info!(step = %d.proposal.step, %why, "step skipped, precondition changed");
                "stale"
            }
            Outcome::Failed(error) => {
                tracing::warn!(step = %d.proposal.step, %error, "step failed");
                "failed"
            }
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
    if previous.as_ref() == Some(&report.status) || status(ctx, cr, &report.status).await? {
        lock(memory).published.status = Some(report.status);
    }
    Ok(())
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
        Step::ForceFailover { by: FailoverBasis::WithoutData(_), .. } | Step::ReassignLostSlots { .. } => {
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
pub async fn publish_invalid_spec(ctx: &Ctx, cr: &ValkeyCluster, sentence: &str) -> Result<Action> {
    let wanted = refusal(cr, sentence, ctx.clock.now());
    if cr.status.as_ref() != Some(&wanted) && ctx.leadership.valid_now() {
        status(ctx, cr, &wanted).await?;
    }
    Ok(Action::requeue(Duration::from_mins(1)))
}

/// Writes the status. Returns whether it was written.
///
/// If the installed CRD is of an earlier release, the API server refuses the whole status because
/// of the fields that are new. These are left out then: formation and readiness depend on the rest.
async fn status(ctx: &Ctx, cr: &ValkeyCluster, wanted: &ValkeyClusterStatus) -> Result<bool> {
    let (now, refused_at) = (ctx.clock.now(), *lock(&ctx.crd_outdated));
    if refused_at.is_none_or(|at| now.since(at) >= WHOLE_AGAIN_MS) {
        match apply_status(ctx, cr, wanted).await {
            Err(Error::Kube(error)) if is_not_declared(&error) => {
                if lock(&ctx.crd_outdated).replace(now).is_none() {
                    tracing::warn!(
                        %error,
                        "the installed CRD is of an earlier release, so that the status has no waiting and refused steps; apply the CRD of this release"
                    );
                }
            }
            written => return written,
        }
    }
    let known = ValkeyClusterStatus { waiting: Vec::new(), refused: Vec::new(), ..wanted.clone() };
    apply_status(ctx, cr, &known).await
}

fn is_not_declared(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.message.contains(NOT_DECLARED))
}

/// Applies the status. Returns whether it was written.
///
/// The write applies only to the object that was read. The API server ignores the UID in the body
/// of a status and checks only the resourceVersion (measured on Kubernetes 1.34.4), and another
/// object of the same name must not inherit `status.formed`.
async fn apply_status(ctx: &Ctx, cr: &ValkeyCluster, wanted: &ValkeyClusterStatus) -> Result<bool> {
    // Read only the metadata of the reply: the rest may be what the status reports as invalid.
    let api: Api<PartialObjectMeta<ValkeyCluster>> =
        Api::namespaced(ctx.clients.api.clone(), &cr.namespace().unwrap_or_default());
    let params = PatchParams::apply(labels::OPERATOR).force();
    let mut version = cr.resource_version();
    for _ in 0..STATUS_TRIES {
        let body = json!({
            "apiVersion": ValkeyCluster::api_version(&()),
            "kind": ValkeyCluster::kind(&()),
            "metadata": { "name": cr.name_any(), "resourceVersion": version },
            "status": wanted,
        });
        match api.patch_status(&cr.name_any(), &params, &Patch::Apply(&body)).await {
            Ok(_) => return Ok(true),
            Err(kube::Error::Api(s)) if s.is_not_found() => return Ok(false),
            Err(kube::Error::Api(s)) if s.is_conflict() => {
                let live = api.get_opt(&cr.name_any()).await?;
                match live.filter(|l| l.uid() == cr.uid()) {
                    // Results for an older spec do not overwrite those of a newer one.
                    Some(l) if l.metadata.generation != cr.metadata.generation => return Ok(false),
                    Some(l) => version = l.resource_version(),
                    None => return Ok(false),
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
    // The object changes all the time: the next pass tries again.
    Ok(false)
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

/// Logs the plan if it differs from the last one. Lines about waiting have the level debug.
///
/// Returns how many passes in a row have repeated the plan.
pub fn log(plan: &Plan, memory: &Mutex<ClusterMemory>) -> u32 {
    let text = plan.to_string();
    let mut h = lock(memory);
    if h.published.plan == text {
        h.published.repeats = h.published.repeats.saturating_add(1);
    } else {
        h.published.repeats = 0;
        for line in text.lines() {
            if line.starts_with("waiting ") {
                tracing::debug!(entry = line, "plan changed");
            } else {
                tracing::info!(entry = line, "plan changed");
            }
        }
        h.published.plan = text;
    }
    h.published.repeats
}
