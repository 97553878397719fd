//! Observes the transfer Pods: those that run a backup, a restore or import, or the journal.

use std::time::Duration;

use k8s_openapi::api::core::v1::{ContainerStateTerminated, Pod, PodStatus};
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use serde::de::DeserializeOwned;

use super::kubernetes::STARTUP_REASONS;
use crate::kubernetes::watch::triggers::owning_cluster;
use crate::model::pod::START_GRACE;
use crate::model::transfer::{
    Follow, JournalContact, JournalTurn, TransferKind, TransferPod, TransferProgress, TransferResult,
    TransferState, Transfers,
};
use crate::model::{ClusterKey, Moment, PodUid, WorkerName};
use crate::report::explain_unscheduled_transfer;
use crate::resources::labels;
use crate::resources::pod::transfer::{JOURNAL_PATH, STATUS_PATH, TRANSFER, import_status_path};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::state::progress_poll::ProgressPoll;

/// How long a Pod may be unresponsive before the replication lag that it last reported is treated as
/// unknown.
const LAG_STALE_AFTER: Duration = Duration::from_secs(3);

/// Returns a cluster's transfers, and keeps a progress poller active for each running Pod.
pub(super) fn observe_transfers(ctx: &Ctx, key: &ClusterKey, memory: &mut ClusterMemory) -> Transfers {
    let read_pod = |kind| {
        let name = ObjectRef::new(&labels::transfer_pod_name(&key.name, kind)).within(&key.namespace);
        let cached = ctx
            .stores
            .pods
            .get(&name)
            .filter(|pod| owning_cluster(&**pod).is_some_and(|o| o.uid == key.uid))?;
        observed_transfer(&cached, ctx.clock.now())
    };
    let polls = &mut memory.connections.transfers;
    let [backup, restore] = [TransferKind::Backup, TransferKind::Restore].map(|kind| {
        let (mut pod, previous_poller) = (read_pod(kind), polls.remove(&kind));
        let poll = pod.as_ref().and_then(|pod| poller_for(pod, previous_poller, &status_path(pod)));
        if let (Some(pod), Some(poll)) = (&mut pod, poll) {
            let (progress, silence) = poll.latest();
            pod.state = TransferState::Running(without_stale_lag(progress.unwrap_or_default(), silence));
            polls.insert(kind, poll);
        }
        pod
    });
    // Journal Pods alternate between two names (turns), so that a replacement can start beside the old Pod.
    let journals = JournalTurn::ALL.map(|turn| read_pod(TransferKind::Journal(turn)));
    let transfers = Transfers { backup, restore, journals, contact: None };
    let (poll, active) = (&mut memory.connections.journal, transfers.active_journal());
    let previous_poller = poll.take();
    *poll = active.and_then(|(_, pod)| poller_for(pod, previous_poller, JOURNAL_PATH));
    let contact = poll.as_ref().map(ProgressPoll::latest).map(|(report, silence)| JournalContact {
        report,
        silent_ms: silence.as_millis().try_into().unwrap_or(u64::MAX),
    });
    Transfers { contact, ..transfers }
}

/// Returns the HTTP path to poll for progress. An import that checks its data at cutover has a separate path,
/// which also serves the import report.
fn status_path(pod: &TransferPod) -> String {
    match &pod.task {
        Some(task) if pod.checks_cut_over() => import_status_path(task),
        _ => STATUS_PATH.to_owned(),
    }
}

/// Clears the lag if the Pod has become unresponsive. The other progress figures remain valid.
fn without_stale_lag(progress: TransferProgress, silence: Duration) -> TransferProgress {
    if silence < LAG_STALE_AFTER { progress } else { TransferProgress { lag_bytes: None, ..progress } }
}

/// Returns the poller for a running Pod, reusing `previous_poller` if it polls the same Pod.
fn poller_for<T>(
    pod: &TransferPod,
    previous_poller: Option<ProgressPoll<T>>,
    path: &str,
) -> Option<ProgressPoll<T>>
where
    T: DeserializeOwned + Clone + Send + Sync + 'static,
{
    let ip = pod.ip.filter(|_| matches!(pod.state, TransferState::Running(_)))?;
    let previous_poller = previous_poller.filter(|poll| poll.uid == pod.uid);
    Some(previous_poller.unwrap_or_else(|| ProgressPoll::start(pod.uid.clone(), ip, path.to_owned())))
}

fn observed_transfer(pod: &Pod, now: Moment) -> Option<TransferPod> {
    let status = pod.status.clone().unwrap_or_default();
    let age = pod.creation_timestamp().map_or_default(|at| now.duration_since(Moment(at.0.as_millisecond())));
    Some(TransferPod {
        uid: PodUid::new(pod.uid()?),
        task: pod.annotations().get(labels::TASK).and_then(|json| serde_json::from_str(json).ok()),
        follow: Follow::from_annotation(pod.annotations().get(labels::FOLLOW).map_or("", String::as_str)),
        worker: pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()).map(WorkerName::new),
        ip: status.pod_ip.as_deref().and_then(|ip| ip.parse().ok()),
        terminating: pod.metadata.deletion_timestamp.is_some(),
        state: transfer_state(&pod.name_any(), &status, age),
    })
}

fn transfer_state(name: &str, status: &PodStatus, age: Duration) -> TransferState {
    let mut containers = status.container_statuses.iter().flatten();
    let container = containers.find(|container| container.name == TRANSFER).and_then(|c| c.state.clone());
    let container = container.unwrap_or_default();
    let describe = |reason: &Option<String>, message: &Option<String>| {
        message.iter().chain(reason).find(|text| !text.is_empty()).cloned().unwrap_or_default()
    };
    if let Some(termination) = &container.terminated {
        return TransferState::Ended(parse_result(name, termination));
    }
    // The kubelet rejected or evicted the Pod.
    if status.phase.as_deref() == Some("Failed") {
        let why = format!("Pod {name} failed: {}", describe(&status.reason, &status.message));
        return TransferState::Ended(TransferResult::Failed(why));
    }
    if container.running.is_some() {
        return TransferState::Running(TransferProgress::default());
    }
    let waiting = container
        .waiting
        .filter(|waiting| !STARTUP_REASONS.contains(&waiting.reason.as_deref().unwrap_or_default()));
    let unscheduled =
        status.conditions.iter().flatten().find(|c| c.type_ == "PodScheduled" && c.status == "False");
    let unscheduled = unscheduled.map(|c| explain_unscheduled_transfer(&describe(&c.reason, &c.message)));
    let problem = waiting.map(|w| describe(&w.reason, &w.message)).or(unscheduled);
    // A timeout is needed because volume mount failures only appear in events.
    let slow_start =
        || format!("it is still being created after 5 minutes; kubectl describe pod {name} shows why");
    let problem = problem.or_else(|| (age > START_GRACE).then(slow_start));
    TransferState::Pending(problem.map(|problem| format!("Pod {name} cannot start: {problem}")))
}

/// Reads the result from the termination message. If the message is not a result, describes the exit instead.
fn parse_result(name: &str, termination: &ContainerStateTerminated) -> TransferResult {
    let message = termination.message.as_deref().unwrap_or_default();
    serde_json::from_str(message).unwrap_or_else(|_| {
        TransferResult::Failed(if termination.reason.as_deref() == Some("OOMKilled") {
            format!(
                "Pod {name} ran out of memory; raise resources.limits.memory in spec.backup or spec.restore"
            )
        } else {
            let last_line: String =
                message.trim_end().lines().next_back().unwrap_or_default().chars().take(300).collect();
            format!("Pod {name} exited with code {}: {last_line}", termination.exit_code)
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn state_of(status: Value) -> TransferState {
        transfer_state("p", &serde_json::from_value(status).unwrap(), Duration::ZERO)
    }

    fn container(state: &Value) -> Value {
        json!({ "containerStatuses": [{ "name": TRANSFER, "state": state }] })
    }

    #[test]
    fn exit_without_result_reports_cause() {
        let failure = |status| match state_of(status) {
            TransferState::Ended(TransferResult::Failed(why)) => why,
            other => panic!("{other:?}"),
        };
        let terminated = |termination: Value| container(&json!({ "terminated": termination }));
        let result_message = TransferResult::Failed("no\nbucket".repeat(999)).into_message();
        assert!(
            result_message.len() < 2100
                && failure(terminated(json!({ "exitCode": 1, "message": result_message })))
                    .starts_with("no bucket")
        );
        assert!(
            failure(terminated(json!({ "exitCode": 137, "reason": "OOMKilled" })))
                .contains("raise resources.limits.memory")
        );
        assert_eq!(
            failure(terminated(json!({ "exitCode": 0, "message": "a\nb\n" }))),
            "Pod p exited with code 0: b"
        );
        assert_eq!(failure(json!({ "phase": "Failed", "reason": "Evicted" })), "Pod p failed: Evicted");
    }

    #[test]
    fn unresponsive_pod_has_unknown_lag() {
        let last = TransferProgress { done: 5, lag_bytes: Some(0), ..TransferProgress::default() };
        assert_eq!(without_stale_lag(last.clone(), Duration::from_secs(1)), last);
        assert_eq!(
            without_stale_lag(last.clone(), LAG_STALE_AFTER),
            TransferProgress { lag_bytes: None, ..last }
        );
    }

    #[test]
    fn suggests_fix_for_unschedulable_pod() {
        for (cause, advice) in [
            ("pod has unbound immediate PersistentVolumeClaims", "run kubectl describe pvc"),
            (
                "1 node(s) didn't match PersistentVolume's node affinity",
                "the volume is only available on workers",
            ),
            ("1 node(s) had volume node affinity conflict", "the volume is only available on workers"),
            ("3 Insufficient memory", "lower resources.requests"),
            ("3 node(s) had untolerated taint {a: b}", "add a worker"),
        ] {
            let message = format!("0/3 nodes are available: {cause}. preemption: 0/3 nodes are available.");
            let condition = json!({ "type": "PodScheduled", "status": "False", "message": message });
            let status = serde_json::from_value(json!({ "conditions": [condition] })).unwrap();
            let TransferState::Pending(Some(why)) = transfer_state("p", &status, Duration::ZERO) else {
                panic!("{cause}")
            };
            assert!(why.contains(&format!("{cause}; {advice}")) && !why.contains("preemption"), "{why}");
        }
    }

    #[test]
    fn reports_pending_pod_only_when_stuck() {
        let waiting = |reason| state_of(container(&json!({ "waiting": { "reason": reason } })));
        assert_eq!(waiting("ContainerCreating"), TransferState::Pending(None));
        let slow_start = transfer_state("p", &PodStatus::default(), START_GRACE + Duration::from_millis(1));
        assert!(
            matches!(slow_start, TransferState::Pending(Some(why)) if why.contains("kubectl describe pod p"))
        );
        assert_eq!(
            waiting("ErrImagePull"),
            TransferState::Pending(Some("Pod p cannot start: ErrImagePull".to_owned()))
        );
    }
}
