//! Diagnoses Pod startup failures that Kubernetes only reports in events, such as a missing volume or a
//! memory limit too low to start the container.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;

use crate::model::{Moment, Phase, Pod, PodName, PodProblem, PodUid};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;

/// How long a Pod must be pending before its events are read, in milliseconds.
const SLOW_START_MS: i64 = 10_000;
/// Minimum interval between event reads, in milliseconds. Each request makes the API server scan all
/// events in the namespace, and a busy API server slows down Pod startup.
const REFRESH_INTERVAL_MS: i64 = 5_000;

/// Attaches the latest Warning event to each stuck Pod whose status gives no reason. Read errors are
/// ignored.
pub(super) async fn explain_slow_starts(
    ctx: &Ctx,
    namespace: &str,
    now: Moment,
    pods: &mut BTreeMap<PodName, Pod>,
    memory: &mut ClusterMemory,
) {
    let slow = |p: &Pod| {
        p.phase == Phase::Pending
            && !p.terminating
            && p.problem.is_none()
            && now.since(p.created) > SLOW_START_MS
    };
    let slow: Vec<&mut Pod> = pods.values_mut().filter(|p| slow(p)).collect();
    let uids: Vec<&PodUid> = slow.iter().map(|pod| &pod.uid).collect();
    let (events_read_at, known_problems) = &memory.slow_starts;
    let is_due = |uid: &&PodUid| {
        now.since(*events_read_at) >= REFRESH_INTERVAL_MS || !known_problems.contains_key(uid)
    };
    // A standby does not write the status, so it does not need the events.
    if uids.iter().any(is_due) && ctx.leadership.holds_lease() {
        let events = read_warnings(ctx, namespace, &uids).await;
        let problems = uids.into_iter().map(|uid| (uid.clone(), newest_problem(&events, uid))).collect();
        memory.slow_starts = (now, problems);
    }
    let (_, known_problems) = &memory.slow_starts;
    for pod in slow {
        pod.problem = Some(known_problems.get(&pod.uid).cloned().unwrap_or_else(slow_start));
    }
}

/// Returns the problem to report when no event explains the delay.
fn slow_start() -> PodProblem {
    PodProblem { reason: "SlowStart".to_owned(), message: "it has not started after 10 s".to_owned() }
}

/// Lists these Pods' Warning events in a single request. The result may include other Pods' events.
async fn read_warnings(ctx: &Ctx, namespace: &str, pods: &[&PodUid]) -> Vec<Event> {
    let api: Api<Event> = Api::namespaced(ctx.clients.api.clone(), namespace);
    let selector = match pods {
        [uid] => format!("involvedObject.uid={uid},type=Warning"),
        _ => "involvedObject.kind=Pod,type=Warning".to_owned(),
    };
    match api.list(&ListParams::default().fields(&selector)).await {
        Ok(list) => list.items,
        Err(error) => {
            tracing::debug!(%error, "failed to read pod events");
            Vec::new()
        }
    }
}

fn newest_problem(events: &[Event], pod: &PodUid) -> PodProblem {
    let time = |e: &&Event| e.last_timestamp.as_ref().map(|t| t.0).or(e.event_time.as_ref().map(|t| t.0));
    let pod_events = events.iter().filter(|e| e.involved_object.uid.as_deref() == Some(pod.as_str()));
    pod_events.max_by_key(time).map_or_else(slow_start, |newest| PodProblem {
        reason: newest.reason.clone().unwrap_or_default(),
        message: newest.message.clone().unwrap_or_default(),
    })
}
