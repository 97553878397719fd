//! Converts cached Pods and workers (Kubernetes Nodes) into the planner's types. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use k8s_openapi::api::core::v1::{
    ContainerStateTerminated, ContainerStatus, Node, NodeCondition, Pod as KubePod, PodStatus,
};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::pod_resources::{self, server_status};
use super::{container_exit, pod_identity};
use crate::model::crash::CrashLog;
use crate::model::pod::RoleLabel;
use crate::model::{
    Fingerprint, Moment, Phase, Pod, PodName, PodPlacement, PodProblem, PodUid, Revision, WorkerName, Zone,
    ambient_mesh,
};
use crate::resources::labels;
use crate::resources::pod::CERTIFICATES;
use crate::resources::pod::requested_image;
use crate::resources::pod::scheduling::ZONE;
use crate::resources::pod::sidecars::EXPORTER;
use crate::resources::worker::ready_condition;
pub use crate::resources::worker::worker_from_node;

/// Container waiting reasons that occur during a normal startup.
pub(super) const STARTUP_REASONS: &[&str] = &["ContainerCreating", "PodInitializing"];

/// Converts a managed Pod. Returns `None` if its name does not follow the operator's naming scheme.
pub fn observed_pod(pod: &KubePod) -> Option<Pod> {
    let (shard, index) = labels::shard_and_index(&pod.name_any())?;
    let status = pod.status.clone().unwrap_or_default();
    let spec = pod.spec.as_ref();
    let annotation = |key: &str| pod.annotations().get(key).map(String::as_str);
    Some(Pod {
        name: PodName::new(pod.name_any()),
        uid: PodUid::new(pod.uid()?),
        shard,
        index,
        revision: Revision::new(annotation(labels::REVISION).unwrap_or_default()),
        template: annotation(labels::TEMPLATE).map(Fingerprint::new),
        failures: annotation(labels::FAILURES).and_then(|t| t.parse().ok()).unwrap_or(0),
        worker: spec.and_then(|s| s.node_name.as_deref()).map(WorkerName::new),
        ip: pod_address(&status),
        phase: pod_phase(&status),
        terminating: pod.metadata.deletion_timestamp.is_some(),
        grace_ends: pod.metadata.deletion_timestamp.as_ref().map(|end| Moment(end.0.as_millisecond())),
        disrupted: has_condition(&status, "DisruptionTarget") || is_exit_unconfirmed(&status),
        unready: status
            .conditions
            .iter()
            .flatten()
            .any(|c| c.type_ == "ContainersReady" && c.status == "False"),
        lacks_ready_condition: !has_condition(&status, "Ready"),
        gate: readiness_gate(&status),
        original_config: original_config(pod.annotations()),
        has_certificates: spec.is_some_and(|s| s.volumes.iter().flatten().any(|v| v.name == CERTIFICATES)),
        has_host_name: spec.is_some_and(|s| s.hostname.is_some() && s.subdomain.is_some()),
        hostname_is_pod_name: spec.is_some_and(|s| s.hostname == pod.metadata.name),
        has_exporter: spec.is_some_and(|s| s.init_containers.iter().flatten().any(|c| c.name == EXPORTER)),
        notified_certificates: annotation(labels::CERTIFICATES).map(Fingerprint::new),
        role_label: pod.labels().get(labels::ROLE).and_then(|text| RoleLabel::parse(text)),
        placement: PodPlacement {
            requested_worker: annotation(labels::WORKER).map(WorkerName::new),
            pinned: spec.and_then(|s| s.node_selector.as_ref()?.get(ZONE)).map(Zone::new),
            has_anti_affinity_label: pod.labels().contains_key(labels::ANTI_AFFINITY),
            replaces: annotation(labels::REPLACES).map(PodUid::new),
            prestarted: annotation(labels::PRESTARTED).is_some(),
        },
        applied_metadata: annotation(labels::ADDED_METADATA).unwrap_or_default().to_owned(),
        in_ambient_mesh: ambient_mesh::is_in_mesh(pod.labels(), pod.annotations()),
        image: requested_image(pod).unwrap_or_default().to_owned(),
        module_paths: annotation(labels::MODULES).unwrap_or_default().lines().map(str::to_owned).collect(),
        memory_limit: pod_resources::memory_limit(pod, &status),
        resources: pod_resources::pod_resources(pod),
        mislabelled: !pod_identity::altered_labels(pod).is_empty(),
        created: pod.metadata.creation_timestamp.as_ref().map_or_else(Moment::default, |t| to_moment(t.0)),
        problem: pod_problem(&status),
        killed: container_exit::was_killed(&status, server_termination(&status)),
        exit_code: server_termination(&status).map(|termination| termination.exit_code),
        crash_log: CrashLog::Absent,
    })
}

fn to_moment(t: Timestamp) -> Moment {
    Moment(t.as_millisecond())
}

fn server_termination(status: &PodStatus) -> Option<&ContainerStateTerminated> {
    server_status(status)?.state.as_ref()?.terminated.as_ref()
}

fn pod_phase(status: &PodStatus) -> Phase {
    let state = server_status(status).and_then(|c| c.state.as_ref());
    match status.phase.as_deref() {
        _ if is_exit_unconfirmed(status) => Phase::Running,
        Some("Failed" | "Succeeded") => container_exit::phase_after_exit(status, server_termination(status)),
        _ if server_termination(status).is_some() => {
            container_exit::phase_after_exit(status, server_termination(status))
        }
        _ if state.is_some_and(|s| s.running.is_some()) => Phase::Running,
        _ => Phase::Pending,
    }
}

/// Whether the kubelet reports the server as terminated only because the runtime does not know its state. It may then
/// run until the kubelet has stopped the Pod's sandbox.
fn is_exit_unconfirmed(status: &PodStatus) -> bool {
    let is_unknown =
        |exit: &ContainerStateTerminated| exit.reason.as_deref() == Some("ContainerStatusUnknown");
    let has_ended = matches!(status.phase.as_deref(), Some("Failed" | "Succeeded"));
    server_termination(status).is_some_and(is_unknown)
        && (!has_ended || has_condition(status, "PodReadyToStartContainers"))
}

fn has_condition(status: &PodStatus, condition: &str) -> bool {
    status.conditions.iter().flatten().any(|c| c.type_ == condition && c.status == "True")
}

/// Returns the Pod's IP address. If the server has exited and the kubelet no longer reports the address, it is
/// recovered from the readiness gate's message, where the operator records it.
fn pod_address(status: &PodStatus) -> Option<IpAddr> {
    let from_gate = || {
        let has_exited = matches!(pod_phase(status), Phase::Finished { .. });
        let gate = status.conditions.iter().flatten().find(|c| c.type_ == labels::READINESS_GATE);
        gate.filter(|_| has_exited).and_then(|c| labels::address_in_gate_message(c.message.as_deref()?))
    };
    status.pod_ip.as_deref().and_then(|ip| ip.parse().ok()).or_else(from_gate)
}

/// Whether the condition for the operator's readiness gate is `True`, or `None` if the Pod has no such condition.
fn readiness_gate(status: &PodStatus) -> Option<bool> {
    let conditions = status.conditions.iter().flatten();
    conditions.into_iter().find(|c| c.type_ == labels::READINESS_GATE).map(|c| c.status == "True")
}

/// Returns the values that Valkey settings had before the operator changed them, as saved in the Pod's
/// annotations.
fn original_config(annotations: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let saved =
        annotations.iter().filter_map(|(k, v)| Some((k.strip_prefix(labels::ORIGINAL_VALUE_PREFIX)?, v)));
    saved.map(|(k, v)| (k.to_owned(), v.clone())).collect()
}

/// Returns why the Pod is not running, as reported by Kubernetes.
fn pod_problem(status: &PodStatus) -> Option<PodProblem> {
    let to_problem = |reason: Option<&String>, message: Option<&String>| PodProblem {
        reason: reason.cloned().unwrap_or_default(),
        message: message.map_or_default(|m| m.trim().to_owned()),
    };
    // The kubelet evicted or rejected the Pod. The container status would not show the cause.
    if status.phase.as_deref() == Some("Failed") && status.reason.as_deref().is_some_and(|r| !r.is_empty()) {
        return Some(to_problem(status.reason.as_ref(), status.message.as_ref()));
    }
    if server_termination(status).is_some() && server_status(status).is_some_and(|c| c.restart_count > 0) {
        let message = "its container was restarted in place, for example after a change of its image";
        return Some(PodProblem { reason: "Error".to_owned(), message: message.to_owned() });
    }
    if let Some(state) = server_status(status).and_then(|c| c.state.as_ref()) {
        if let Some(termination) = &state.terminated {
            return Some(to_problem(
                termination.reason.as_ref(),
                container_exit::describe_exit(termination).as_ref(),
            ));
        }
        if let Some(waiting) = state
            .waiting
            .as_ref()
            .filter(|waiting| !STARTUP_REASONS.contains(&waiting.reason.as_deref().unwrap_or_default()))
        {
            return Some(to_problem(waiting.reason.as_ref(), waiting.message.as_ref()));
        }
    }
    if let Some(sidecar) = status.init_container_statuses.iter().flatten().find_map(sidecar_problem) {
        return Some(sidecar);
    }
    let conditions = status.conditions.iter().flatten();
    conditions
        .into_iter()
        .find(|c| c.type_ == "PodScheduled" && c.status == "False")
        .map(|c| to_problem(c.reason.as_ref(), c.message.as_ref()))
}

/// Returns a sidecar's problem, prefixed with the container name. The server cannot start until the
/// sidecar has started.
fn sidecar_problem(container: &ContainerStatus) -> Option<PodProblem> {
    let waiting = container.state.as_ref()?.waiting.as_ref()?;
    let reason = waiting.reason.clone().unwrap_or_default();
    let detail = waiting.message.as_deref().unwrap_or(&reason).trim().to_owned();
    let message = format!("container {}: {detail}", container.name);
    (!STARTUP_REASONS.contains(&reason.as_str())).then_some(PodProblem { reason, message })
}

/// The message that a kubelet sets on its Node as soon as a shutdown begins. Pods only get the
/// `DisruptionTarget` condition after their servers have exited.
const SHUTDOWN_MESSAGE: &str = "node is shutting down";

/// Whether the worker is shutting down gracefully, so that its kubelet is terminating all Pods.
fn is_shutting_down(node: &Node) -> bool {
    let reports_shutdown =
        |c: &NodeCondition| c.message.as_deref().is_some_and(|m| m.contains(SHUTDOWN_MESSAGE));
    ready_condition(node).is_some_and(|c| c.status == "False" && reports_shutdown(c))
}

/// Marks Pods as disrupted if their worker is shutting down. Their preStop hooks are already running,
/// but their status does not show it.
pub fn mark_pods_on_stopping_workers<'a>(
    pods: &mut BTreeMap<PodName, Pod>,
    workers: impl Iterator<Item = &'a Node>,
) {
    let stopping_workers: BTreeSet<WorkerName> =
        workers.filter(|n| is_shutting_down(n)).map(|n| WorkerName::new(n.name_any())).collect();
    for pod in pods.values_mut() {
        pod.disrupted |= pod.worker.as_ref().is_some_and(|w| stopping_workers.contains(w));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::model::{Scheduling, Template, Worker};
    use crate::resources::worker::OUT_OF_SERVICE;

    #[allow(clippy::needless_pass_by_value)] // `json!` returns values
    fn pod_with_status(status: serde_json::Value) -> Pod {
        let object = json!({
            "metadata": {
                "name": "valkey-a-1-0", "uid": "u1", "creationTimestamp": "2026-01-02T03:04:05Z",
                "labels": { labels::SHARD_INDEX: "1", labels::NODE_INDEX: "0" },
                "annotations": { labels::REVISION: "r1", labels::FAILURES: "2" }
            },
            "spec": { "nodeName": "w1", "containers": [] },
            "status": status
        });
        observed_pod(&serde_json::from_value(object).unwrap()).unwrap()
    }

    #[test]
    fn unknown_container_state_is_no_exit_until_sandbox_has_stopped() {
        let has_exited = |phase: &str, is_sandbox_up: &str| {
            let pod = pod_with_status(json!({ "phase": phase,
                "conditions": [{ "type": "PodReadyToStartContainers", "status": is_sandbox_up }],
                "containerStatuses": [{ "name": "server", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                    "state": { "terminated": { "exitCode": 137, "reason": "ContainerStatusUnknown" } } }] }));
            assert_eq!(pod.disrupted, pod.phase == Phase::Running);
            pod.phase != Phase::Running
        };
        assert!(!has_exited("Running", "True") && !has_exited("Failed", "True"));
        assert!(has_exited("Failed", "False"));
    }

    #[test]
    fn converts_running_pod() {
        let p = pod_with_status(json!({
            "podIP": "10.0.0.7", "phase": "Running",
            "conditions": [{ "type": labels::READINESS_GATE, "status": "False" }],
            "containerStatuses": [{ "name": "server", "image": "", "imageID": "", "ready": true, "restartCount": 0,
                "state": { "running": {} } }]
        }));
        assert_eq!((p.phase, p.gate, p.problem, p.failures), (Phase::Running, Some(false), None, 2));
        assert_eq!(p.worker, Some(WorkerName::new("w1")));
    }

    #[test]
    fn uses_lower_memory_limit_during_resize() {
        let limit = |requested: serde_json::Value, applied: serde_json::Value| {
            let server =
                json!({ "name": "server", "image": "valkey:9", "resources": { "limits": requested } });
            let sidecar = json!({ "name": "beside", "resources": { "limits": { "memory": "1Mi" } } });
            let status = json!({ "name": "server", "image": "", "imageID": "", "ready": true, "restartCount": 0,
                "resources": { "limits": applied } });
            let object = json!({
                "metadata": { "name": "valkey-a-1-0", "uid": "u", "labels": { labels::SHARD_INDEX: "1", labels::NODE_INDEX: "0" } },
                "spec": { "containers": [sidecar, server] },
                "status": { "containerStatuses": [status] }
            });
            observed_pod(&serde_json::from_value(object).unwrap()).unwrap().memory_limit
        };
        let memory = |text: &str| json!({ "memory": text });
        assert_eq!(limit(json!({}), json!(null)), None);
        assert_eq!(limit(memory("64Mi"), json!(null)), Some(64 << 20), "limit not applied yet");
        assert_eq!(limit(memory("128Mi"), memory("64Mi")), Some(64 << 20), "increase pending");
        assert_eq!(limit(memory("32Mi"), memory("64Mi")), Some(32 << 20), "decrease pending");
    }

    #[test]
    fn keeps_ambient_mesh_unless_spec_overrides() {
        const MODE: &str = "istio.io/dataplane-mode";
        let desired_mode = |in_spec: Option<&str>, pod_label: Option<&str>, redirection: Option<&str>| {
            let optional_entry =
                |key: &str, value: Option<&str>| value.map_or(json!({}), |value| json!({ key: value }));
            let cluster = json!({ "metadata": { "name": "a", "namespace": "ns", "uid": "u" },
                "spec": { "shards": 1, "podMetadata": { "labels": optional_entry(MODE, in_spec) } } });
            let desired = crate::api::desired(&serde_json::from_value(cluster).unwrap()).unwrap();
            let pod = json!({ "metadata": { "name": "valkey-a-0-0", "uid": "p", "labels": optional_entry(MODE, pod_label),
                "annotations": optional_entry("ambient.istio.io/redirection", redirection) } });
            let pod = observed_pod(&serde_json::from_value(pod).unwrap()).unwrap();
            let desired = ambient_mesh::with_current_mesh(desired, &[(pod.name.clone(), pod)].into());
            desired.template.metadata.labels.get(MODE).cloned()
        };
        assert_eq!(desired_mode(None, None, None).as_deref(), Some("none"));
        assert_eq!(desired_mode(None, None, Some("enabled")), None);
        assert_eq!(desired_mode(Some("none"), None, Some("enabled")).as_deref(), Some("none"));
        assert_eq!(desired_mode(Some("ambient"), None, None).as_deref(), Some("ambient"));
        assert_eq!(
            desired_mode(None, Some("none"), Some("enabled")).as_deref(),
            Some("none"),
            "a Pod that is leaving the mesh should stay opted out"
        );
    }

    #[test]
    fn reports_termination_details() {
        let p = pod_with_status(json!({ "phase": "Failed", "containerStatuses": [{
            "name": "server", "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": { "terminated": { "exitCode": 1, "reason": "Error", "message": "Bad directive\n",
                "startedAt": "2026-01-02T03:04:05Z", "finishedAt": "2026-01-02T03:04:07Z" } } }] }));
        assert!(matches!(p.phase, Phase::Finished { ran_ms: 2000, .. }));
        assert_eq!(p.problem.unwrap().message, "Bad directive");
    }

    #[test]
    fn exited_server_keeps_address() {
        let container_statuses = json!([{ "name": "server", "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": { "terminated": { "exitCode": 137, "reason": "Unknown" } } }]);
        let observe_with = |message: &str| {
            pod_with_status(
                json!({ "phase": "Failed", "containerStatuses": container_statuses, "conditions": [
                { "type": labels::READINESS_GATE, "status": "True", "message": message }] }),
            )
        };
        let address: IpAddr = "10.0.0.7".parse().unwrap();
        assert_eq!(observe_with(&labels::gate_message(address)).ip, Some(address));
        assert_eq!(observe_with("").ip, None);
        let pending = pod_with_status(json!({ "phase": "Pending", "conditions": [
            { "type": labels::READINESS_GATE, "status": "True", "message": labels::gate_message(address) }] }));
        assert_eq!(pending.ip, None);
    }

    #[test]
    fn reports_pull_and_scheduling_errors() {
        let p = pod_with_status(json!({ "phase": "Pending", "containerStatuses": [{
            "name": "server", "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": { "waiting": { "reason": "ErrImagePull", "message": "not found" } } }] }));
        assert_eq!(p.problem.unwrap().reason, "ErrImagePull");
        let p = pod_with_status(json!({ "phase": "Pending", "conditions": [
            { "type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "0/3 nodes" }] }));
        assert_eq!(p.problem.unwrap().reason, "Unschedulable");
        let p = pod_with_status(json!({ "phase": "Pending", "containerStatuses": [{
            "name": "server", "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": { "waiting": { "reason": "ContainerCreating" } } }] }));
        assert_eq!(p.problem, None);
    }

    #[test]
    fn disruption_target_marks_pod_disrupted() {
        let observe_with = |status: &str| {
            pod_with_status(json!({ "phase": "Running",
                "conditions": [
                    { "type": labels::READINESS_GATE, "status": "True" },
                    { "type": "DisruptionTarget", "status": status, "reason": "TerminationByKubelet" }],
                "containerStatuses": [{ "name": "server", "image": "", "imageID": "", "ready": true, "restartCount": 0,
                    "state": { "running": {} } }] }))
        };
        let state = |status: &str| {
            let p = observe_with(status);
            (p.terminating, p.disrupted)
        };
        assert_eq!(state("True"), (false, true));
        assert_eq!(state("False"), (false, false), "a cancelled eviction should not count");
        assert_eq!(state("Unknown"), (false, false));
    }

    #[allow(clippy::needless_pass_by_value)] // `json!` returns values
    fn build_worker(spec: serde_json::Value, ready: &str) -> Worker {
        let n = json!({ "metadata": { "name": "w1", "labels": { "topology.kubernetes.io/zone": "a" } }, "spec": spec,
            "status": { "conditions": [{ "type": "Ready", "status": ready }] } });
        worker_from_node(&serde_json::from_value(n).unwrap(), &Template::default())
    }

    #[test]
    fn only_removal_taints_mean_draining() {
        let observe_with = |key: &str, effect: &str| {
            let w = build_worker(json!({ "taints": [{ "key": key, "effect": effect }] }), "True");
            (w.draining, w.schedulable, w.avoid)
        };
        for key in [
            "node.kubernetes.io/unschedulable",
            "ToBeDeletedByClusterAutoscaler",
            "karpenter.sh/disrupted",
            "node.kubernetes.io/out-of-service",
        ] {
            for effect in ["NoSchedule", "NoExecute"] {
                assert_eq!(observe_with(key, effect), (true, false, false), "{key} {effect}");
            }
        }
        // With a soft taint such as the cluster autoscaler's, the worker is only used if there is no
        // better choice.
        assert_eq!(
            observe_with("DeletionCandidateOfClusterAutoscaler", "PreferNoSchedule"),
            (false, true, true)
        );
        assert_eq!(observe_with("anything", "PreferNoSchedule"), (false, true, true), "soft taint");
        assert_eq!(
            observe_with("anything", "NoSchedule"),
            (false, false, false),
            "unschedulable but not draining"
        );
        assert_eq!(observe_with("node.kubernetes.io/not-ready", "NoExecute"), (false, false, false));
        let plain = build_worker(json!({}), "True");
        assert!(!plain.draining && !plain.avoid && !plain.out_of_service);
    }

    #[test]
    fn detects_unschedulable_workers() {
        assert!(build_worker(json!({}), "True").schedulable);
        assert!(!build_worker(json!({}), "Unknown").schedulable);
        assert!(
            build_worker(json!({}), "Unknown").unreachable_since.is_some()
                && build_worker(json!({}), "False").unreachable_since.is_none()
        );
        let taint = json!({ "taints": [{ "key": OUT_OF_SERVICE, "effect": "NoExecute" }] });
        assert!(build_worker(taint, "Unknown").out_of_service);
        assert!(!build_worker(json!({ "unschedulable": true }), "True").schedulable);
        assert!(
            !build_worker(json!({ "taints": [{ "key": "x", "effect": "NoSchedule" }] }), "True").schedulable
        );
        assert!(
            build_worker(json!({ "taints": [{ "key": "x", "effect": "PreferNoSchedule" }] }), "True")
                .schedulable
        );
        assert_eq!(build_worker(json!({}), "True").zone, Some(Zone::new("a")));
        assert!(build_worker(json!({ "unschedulable": true }), "True").draining);
    }

    #[test]
    fn worker_shutdown_disrupts_pods() {
        let build_worker = |name: &str, ready: &str, message: &str| -> Node {
            let condition = json!({ "type": "Ready", "status": ready, "message": message });
            let n = json!({ "metadata": { "name": name }, "status": { "conditions": [condition] } });
            serde_json::from_value(n).unwrap()
        };
        let disrupted = |workers: &[Node]| {
            let p = pod_with_status(json!({ "phase": "Running" }));
            let mut pods = BTreeMap::from([(p.name.clone(), p)]);
            mark_pods_on_stopping_workers(&mut pods, workers.iter());
            pods.values().all(|p| p.disrupted)
        };
        assert!(disrupted(&[build_worker(
            "w1",
            "False",
            "[container runtime is down, node is shutting down]"
        )]));
        assert!(!disrupted(&[build_worker("w1", "False", "container runtime is down")]));
        assert!(!disrupted(&[build_worker("w1", "True", "kubelet is posting ready status")]));
        assert!(!disrupted(&[
            build_worker("w2", "False", "node is shutting down"),
            build_worker("w1", "True", "")
        ]));
    }

    #[test]
    fn honors_tolerations_and_node_selector() {
        let n: Node = serde_json::from_value(json!({
            "metadata": { "name": "w1", "labels": { "pool": "cache" } },
            "spec": { "taints": [{ "key": "dedicated", "value": "cache", "effect": "NoSchedule" }] },
            "status": { "conditions": [{ "type": "Ready", "status": "True" }] } }))
        .unwrap();
        let is_schedulable = |selector: serde_json::Value, tolerations: serde_json::Value| {
            let scheduling = Scheduling {
                node_selector: serde_json::from_value(selector).unwrap(),
                tolerations: serde_json::from_value(tolerations).unwrap(),
                ..Scheduling::default()
            };
            worker_from_node(&n, &Template { scheduling, ..Template::default() }).schedulable
        };
        assert!(!is_schedulable(json!({}), json!([])));
        assert!(is_schedulable(json!({}), json!([{ "key": "dedicated", "value": "cache" }])));
        assert!(is_schedulable(json!({ "pool": "cache" }), json!([{ "operator": "Exists" }])));
        assert!(!is_schedulable(json!({ "pool": "other" }), json!([{ "operator": "Exists" }])));
        assert!(!is_schedulable(json!({}), json!([{ "key": "dedicated", "value": "other" }])));
        assert!(!is_schedulable(
            json!({}),
            json!([{ "key": "dedicated", "operator": "Exists", "effect": "NoExecute" }])
        ));
    }
}
