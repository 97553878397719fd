//! Diagnoses Pod startup failures that Kubernetes only reports in events, such as a missing volume or a
//! memory limit too low to start the container. It also finds out what a Pod without a warning is waiting for.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;

use crate::model::pod::SLOW_START;
use crate::model::{Moment, Phase, Pod, PodName, PodProblem, PodUid};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;

/// How long a Pod must be pending before its events are read, in milliseconds.
const SLOW_START_MS: i64 = 10_000;
/// Minimum interval between event reads, in milliseconds. Each request makes the API server scan all
/// events in the namespace, and a busy API server slows down Pod startup.
const REFRESH_INTERVAL_MS: i64 = 5_000;

/// Attaches the latest telling event to each slow Pod whose status gives no reason. Read errors are ignored.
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
        let events = read_events(ctx, namespace, &uids).await;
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
    PodProblem { reason: SLOW_START.to_owned(), message: "it is waiting for its worker's kubelet".to_owned() }
}

/// Lists these Pods' events in a single request. The result may include other Pods' events.
async fn read_events(ctx: &Ctx, namespace: &str, pods: &[&PodUid]) -> Vec<Event> {
    let api: Api<Event> = Api::namespaced(ctx.clients.api.clone(), namespace);
    let selector = match pods {
        [uid] => format!("involvedObject.uid={uid}"),
        _ => "involvedObject.kind=Pod,reason!=Scheduled,reason!=Created,reason!=Started,reason!=Killing"
            .to_owned(),
    };
    match api.list(&ListParams::default().fields(&selector)).await {
        Ok(list) => list.items,
        Err(error) => {
            tracing::debug!(%error, "failed to read pod events");
            Vec::new()
        }
    }
}

/// Returns the Pod's newest warning, unless an image pull shows that the kubelet has got past it. The scheduler's
/// warnings are ignored, because they would be in the Pod's status if they still applied.
fn newest_problem(events: &[Event], pod: &PodUid) -> PodProblem {
    let reason = |e: &Event| e.reason.clone().unwrap_or_default();
    let is_warning = |e: &Event| e.type_.as_deref() == Some("Warning") && reason(e) != "FailedScheduling";
    let time = |e: &Event| e.last_timestamp.as_ref().map(|t| t.0).or(e.event_time.as_ref().map(|t| t.0));
    let pod_events = events.iter().filter(|e| e.involved_object.uid.as_deref() == Some(pod.as_str()));
    let telling = pod_events.filter(|e| is_warning(e) || ["Pulling", "Pulled"].contains(&reason(e).as_str()));
    // Times are in whole seconds. Within one, a pull follows a mount, and a failure to run follows the pull.
    let Some(newest) = telling.max_by_key(|e| (time(e), reason(e) == "Pulling", is_warning(e))) else {
        return slow_start();
    };
    let message = newest.message.clone().unwrap_or_default();
    match reason(newest).as_str() {
        "Pulled" => slow_start(),
        "Pulling" => PodProblem {
            reason: SLOW_START.to_owned(),
            message: format!("it is pulling the image ({message})"),
        },
        other => PodProblem { reason: other.to_owned(), message },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the problem after these events, each given as its second, type and reason.
    fn problem_after(events: &[(u8, &str, &str)]) -> PodProblem {
        let event = |(second, type_, reason): &(u8, &str, &str)| {
            let event = json!({ "metadata": {}, "involvedObject": { "uid": "u" }, "type": type_, "reason": reason,
                "message": reason, "lastTimestamp": format!("2027-01-01T00:00:{second:02}Z") });
            serde_json::from_value(event).unwrap()
        };
        newest_problem(&events.iter().map(event).collect::<Vec<Event>>(), &PodUid::new("u"))
    }

    #[test]
    fn only_a_warning_that_still_applies_is_a_failure() {
        let pulling = problem_after(&[(1, "Warning", "FailedMount"), (1, "Normal", "Pulling")]);
        assert!(pulling.reason == SLOW_START && pulling.message.contains("pulling the image"), "{pulling:?}");
        assert_eq!(
            problem_after(&[(1, "Warning", "FailedScheduling"), (9, "Normal", "Scheduled")]),
            slow_start()
        );
        assert_eq!(problem_after(&[(1, "Warning", "FailedMount"), (2, "Normal", "Pulled")]), slow_start());
        assert_eq!(problem_after(&[(1, "Warning", "Failed"), (1, "Normal", "Pulled")]).reason, "Failed");
        assert_eq!(
            problem_after(&[(1, "Warning", "FailedMount"), (2, "Normal", "Scheduled")]).reason,
            "FailedMount"
        );
    }
}
