//! Problems with individual members: nodes that are unresponsive or unhealthy, and Pods that do not start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::health::Health;
use super::scheduler_messages::{advice_for_size, with_related_fields};
use super::types::{Problem, short_list};
use crate::api::StatusReason;
use crate::model::pod::START_GRACE;
use crate::model::{Advice, Moment, Observed, Phase, Pod, ProbeFailure};
use crate::plan::analysis::paths::{serves_elsewhere, workers_without_path};
use crate::view::{ClusterView, Member};

/// How long a node may be unhealthy, or a Pod may be unscheduled with no reason from Kubernetes, before it is reported.
const REPORT_GRACE: Duration = Duration::from_secs(10);

/// How long a replica that runs an older version than its primary may take to sync before it is reported.
const SYNC_GRACE_PERIOD: Duration = Duration::from_secs(20);

/// Reports nodes that return `CLUSTERDOWN` even though no primary is missing.
pub(super) fn cluster_down(health: &Health<'_, '_>) -> Option<Problem> {
    let s = health.view.snapshot;
    let is_overdue =
        |uid| s.history.cluster_down_since.elapsed(uid, s.now).is_some_and(|time| time > REPORT_GRACE);
    let down =
        health.view.responding().filter(|(m, _)| is_overdue(&m.pod.uid)).map(|(m, _)| m.pod.name.to_string());
    let names: Vec<String> = down.collect();
    (s.recorded.formation_complete && health.without_primary.is_empty() && !names.is_empty()).then(|| {
        let message = format!(
            "{}: returns CLUSTERDOWN because it cannot reach a majority of the primaries. Check the cluster \
             bus port",
            short_list(names)
        );
        Problem::new(StatusReason::NodeClusterDown, message)
    })
}

/// Reports nodes that respond slowly.
pub(super) fn slow_nodes(view: &ClusterView<'_>) -> Option<Problem> {
    let slow = view.responding().filter(|(m, _)| view.snapshot.monitors.slow.contains(&m.pod.uid));
    let names: Vec<String> = slow.map(|(m, _)| m.pod.name.to_string()).collect();
    (!names.is_empty()).then(|| {
        let problem =
            format!("{}: slow responses (250 ms or more), unlike the other nodes", short_list(names));
        let next = "check the load on its worker, and look for long-running commands and scripts";
        Problem::new(StatusReason::NodeSlow, Advice::new(problem, next).joined_by(". "))
    })
}

/// Reports replicas that fail to sync from a primary with a newer version. They cannot receive data
/// that only the newer version supports.
///
/// Measured with an 8.1.1 replica of a 9.1.2 primary: after one `HEXPIRE`, every full sync fails with
/// "Can't store key in RDB version 11".
pub(super) fn replicas_blocked_by_downgrade(view: &ClusterView<'_>) -> Option<Problem> {
    let is_overdue = |id| {
        view.snapshot
            .history
            .version_behind_primary_since
            .get(id)
            .is_some_and(|since| view.snapshot.now.duration_since(*since) > SYNC_GRACE_PERIOD)
    };
    let replicas = view
        .responding()
        .filter(|(_, n)| is_overdue(&n.id))
        .map(|(m, n)| format!("{} ({})", m.pod.name, n.version));
    let names: Vec<String> = replicas.collect();
    (!names.is_empty()).then(|| {
        let problem = format!(
            "{}: cannot replicate from a primary with a newer version because of data that only the newer \
             version supports (such as HEXPIRE)",
            short_list(names)
        );
        let next = "set spec.image to the newer version, or delete those keys";
        Problem::new(StatusReason::NoWayBack, Advice::new(problem, next).joined_by(". "))
    })
}

/// Reports running nodes that have been unresponsive or loading data for too long, with one problem per
/// kind of failure.
pub(super) fn unresponsive_nodes(view: &ClusterView<'_>) -> Vec<Problem> {
    let mut pods_by_failure: BTreeMap<ProbeFailure, Vec<String>> = BTreeMap::new();
    let mut cut_off = Vec::new();
    let history = &view.snapshot.history;
    let is_overdue = |since: &Moment| view.snapshot.now.duration_since(*since) > REPORT_GRACE;
    // A terminating node is expected to stop responding, but a busy one can neither hand over nor exit.
    let is_expected_to_respond =
        |m: &&Member<'_>| !m.pod.terminating || *m.observed == Observed::Unreachable(ProbeFailure::Busy);
    for m in view.all_members().filter(|m| m.pod.phase == Phase::Running).filter(is_expected_to_respond) {
        let kind = match m.observed {
            _ if history.loading.get(&m.pod.uid).is_some_and(is_overdue) => ProbeFailure::Busy,
            // This is never a transient startup state, so report it immediately.
            Observed::Unreachable(ProbeFailure::TooManyClients) => ProbeFailure::TooManyClients,
            Observed::Unreachable(kind)
                if history.unreachable_since.get(&m.pod.uid).is_some_and(is_overdue) =>
            {
                *kind
            }
            _ => continue,
        };
        if kind == ProbeFailure::Timeout && serves_elsewhere(view, m) {
            cut_off.push(m);
        } else {
            pods_by_failure.entry(kind).or_default().push(m.pod.name.to_string());
        }
    }
    let problems = pods_by_failure.into_iter().map(|(kind, names)| {
        let (reason, description, next) = match kind {
            ProbeFailure::Refused => (StatusReason::NodeRefuses, "connection refused", ""),
            ProbeFailure::Timeout => (
                StatusReason::NodeSilent,
                "request timed out. Check the process, its worker and the network",
                "",
            ),
            ProbeFailure::Reset => (StatusReason::NodeResets, "connection reset", ""),
            ProbeFailure::Auth => (
                StatusReason::NodeRejectsOperator,
                "the operator failed to authenticate. Check whether the ACL was changed manually",
                "",
            ),
            ProbeFailure::Busy => {
                (StatusReason::NodeBusy, "loading data, or busy with a script or command", "")
            }
            ProbeFailure::TooManyClients => (
                StatusReason::TooManyClients,
                "new connections fail with \"ERR max number of clients reached\"",
                "raise maxclients in spec.config, and close some client connections so that the operator can \
                 connect and apply it",
            ),
            ProbeFailure::Garbled => (StatusReason::NodeUnclear, "unexpected response", ""),
        };
        Problem::new(reason, Advice::new(description, next).joined_by(". ").causing(&short_list(names)))
    });
    problems.chain(bad_paths(view, &cut_off)).collect()
}

/// Reports members that only some workers cannot reach.
fn bad_paths(view: &ClusterView<'_>, members: &[&Member<'_>]) -> Option<Problem> {
    if members.is_empty() {
        return None;
    }
    let workers: BTreeSet<_> = members.iter().flat_map(|m| workers_without_path(view, m)).collect();
    let origins = workers.into_iter().map(|worker| format!("worker {worker}"));
    let problem = format!(
        "{}: running and reached by other nodes, but not from {}",
        short_list(members.iter().map(|m| m.pod.name_and_worker()).collect()),
        short_list(["the operator".to_owned()].into_iter().chain(origins).collect())
    );
    Some(Problem::new(
        StatusReason::NodeSilent,
        Advice::new(problem, "check the network between these workers"),
    ))
}

/// Returns one problem for each reason why Pods do not start.
pub(super) fn stuck_pods(view: &ClusterView<'_>) -> Vec<Problem> {
    let mut problems: Vec<(Problem, usize)> = Vec::new();
    // If the server is running, the problem is in another of the Pod's containers.
    let has_sidecar_problem = |p: &Pod| p.phase == Phase::Running && p.problem.is_some();
    let waiting = view
        .all_members()
        // Skip an unschedulable prestarted Pod. The operator deletes it, and the update continues without it.
        .filter(|m| !(m.is_prestarted() && m.pod.is_unschedulable()))
        .filter(|m| !is_for_optional_move(view, m.pod))
        .map(|m| m.pod)
        .filter(|p| (p.phase == Phase::Pending || has_sidecar_problem(p)) && !p.terminating)
        .filter(|p| !p.is_starting(view.snapshot.now));
    for problem in waiting.filter_map(|pod| stuck_pod_problem(view, pod)) {
        match problems.iter_mut().find(|(known, _)| known.reason == problem.reason) {
            Some((_, extra_pods)) => *extra_pods += 1,
            None => problems.push((problem, 0)),
        }
    }
    let extra_pods_suffix = |n: usize| match n {
        0 => String::new(),
        1 => " (and 1 more pod)".to_owned(),
        n => format!(" (and {n} more pods)"),
    };
    problems
        .into_iter()
        .map(|(problem, extra_pods)| Problem {
            advice: problem.advice.with_remark(extra_pods_suffix(extra_pods)),
            ..problem
        })
        .collect()
}

/// Whether the Pod is a pending replacement that only relocates a member to a better worker, and its shard is
/// fully replicated without it.
fn is_for_optional_move(view: &ClusterView<'_>, pod: &Pod) -> bool {
    let is_replaced = |member: &Member<'_>| pod.placement.replaces.as_ref() == Some(&member.pod.uid);
    pod.phase == Phase::Pending
        && view.staying(pod.shard).any(is_replaced)
        && view.synced_replicas(pod.shard).len() >= usize::from(view.snapshot.desired.replicas)
}

fn stuck_pod_problem(view: &ClusterView<'_>, pod: &Pod) -> Option<Problem> {
    let Some(problem) = &pod.problem else {
        return (view.snapshot.now.duration_since(pod.created) > REPORT_GRACE).then(|| {
            let (name, namespace) = (&pod.name, &view.snapshot.desired.key.namespace);
            let seconds = if pod.worker.is_some() { START_GRACE } else { REPORT_GRACE }.as_secs();
            let problem = format!("Pod {name} did not start within {seconds} s");
            let next = format!("to see why, run: kubectl describe pod {name} -n {namespace}");
            Problem::new(StatusReason::PodNotStarted, Advice::new(problem, next))
        });
    };
    let reason = match problem.reason.as_str() {
        "" => StatusReason::PodNotStarted,
        "Unschedulable" => StatusReason::PodUnschedulable,
        // The kubelet alternates between these two reasons. Merge them to keep the status stable.
        "ErrImagePull" => StatusReason::ImagePullBackOff,
        other => StatusReason::from(other),
    };
    let description = match (pod.phase, &reason) {
        (Phase::Running, _) => "is only partially running",
        (_, StatusReason::PodUnschedulable) => "is unschedulable",
        (_, StatusReason::SlowStart) => "has not started",
        _ => "cannot start",
    };
    let detail = if problem.message.is_empty() { problem.reason.as_str() } else { problem.message.as_str() };
    let template = &view.snapshot.desired.template;
    let problem =
        format!("Pod {} {description}: {}", pod.name, with_related_fields(detail, &template.scheduling));
    let next = advice_for_size(detail, &template.resources).unwrap_or_default();
    Some(Problem::new(reason, Advice::new(problem, next)))
}
