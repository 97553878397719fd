//! Problems that users should know about: lost primaries, persistently blocked steps, and Pods that do
//! not start.

use std::collections::{BTreeMap, BTreeSet};

use super::busy_primary::has_busy_primary;
use super::copy_comparison::repair_problem;
use super::failed_steps::{actionable_reason, failing_steps};
use super::health::Health;
use super::lockout::expired_certificate;
use super::refused_writes::refused_writes;
use super::restore::refilling_problem;
use super::scheduler_messages::{advice_for_size, with_related_fields};
use super::stalls::{failing_step, no_progress, undone_step};
use crate::api::{Severity, StatusReason};
use crate::model::pod::START_GRACE_MS;
use crate::model::{
    Advice, BlockReason, Blocked, FailureKind, Moment, Observed, Outcome, Phase, Pod, ProbeFailure, Proposal,
    Scheduling, Shard, Stage, StepFailure, StepKind, StepResult,
};
use crate::plan::analysis::paths::{serves_elsewhere, workers_without_path};
use crate::report::types::{Problem, short_list};
use crate::resources::needs;
use crate::view::{ClusterView, Member};

/// How long a node may be unhealthy, or a Pod may be unscheduled with no reason from Kubernetes, before it is
/// reported, in milliseconds.
const REPORT_GRACE_MS: i64 = 10_000;

/// How long a replica that runs an older version than its primary may take to sync before it is
/// reported, in milliseconds.
const SYNC_GRACE_PERIOD_MS: i64 = 20_000;

/// How long a slot may appear unowned during a rebalancing round, in milliseconds.
const UNOWNED_GRACE_MS: i64 = 1_000;

impl Problem {
    /// Whether all clients are still served despite this problem. A rejected certificate is harmless
    /// while the nodes' previous certificate is still valid.
    pub(crate) fn keeps_clients_served(&self, view: &ClusterView<'_>) -> bool {
        let has_certificate =
            || view.snapshot.secrets.certificates.as_ref().is_some_and(|c| c.published.is_some());
        self.reason.severity() == Severity::Mistake
            || (self.reason == StatusReason::CertificateRefused
                && has_certificate()
                && view.snapshot.certificate_expired_at().is_none())
    }
}

/// Whether a cluster can be Ready despite this blocked step.
pub(crate) fn allows_ready(view: &ClusterView<'_>, blocked: &Blocked) -> bool {
    is_user_requested(blocked.code)
        || persistent_problem(&view.snapshot.desired.template.scheduling, blocked)
            .is_some_and(|t| t.keeps_clients_served(view))
}

/// Whether the cluster matches its spec, with no work left except possibly a rebalancing round.
pub(super) fn is_healthy(health: &Health<'_, '_>) -> bool {
    let is_settled = health.has_unique_slot_owners
        && health.is_topology_agreed
        && health.plan.is_complete()
        && health.plan.blocked.iter().all(|b| allows_ready(health.view, b));
    health.ready.len() == usize::from(health.view.snapshot.desired.shards)
        && health.view.snapshot.recorded.restore.is_none()
        && health.problems.iter().all(|t| t.keeps_clients_served(health.view))
        && !health.step_results.iter().any(is_failed_write_control)
        && (is_settled || is_only_rebalancing(health))
}

/// Whether a step that controls when a node accepts writes, such as resetting a fence or changing the node
/// timeout, failed or was skipped. Such steps are routine, and otherwise do not affect health.
fn is_failed_write_control(result: &StepResult) -> bool {
    result.proposal.step.only_keeps_serving() && result.outcome != Outcome::Done
}

/// Whether all remaining work belongs to a rebalancing round. Nodes briefly disagree while slots change
/// owners.
fn is_only_rebalancing(health: &Health<'_, '_>) -> bool {
    use StepKind::{ClearMigrationState, Configure, GuardFork, MigrateSlots, MigrateSlotsByKey};
    let is_rebalancing_step = |p: &Proposal| {
        p.step.is_background()
            || matches!(
                p.step.kind(),
                MigrateSlots | MigrateSlotsByKey | ClearMigrationState | GuardFork | Configure
            )
    };
    let is_tolerated = |b: &Blocked| b.code == BlockReason::MigrationFailed || allows_ready(health.view, b);
    let s = health.view.snapshot;
    // The source may report a slot as gone before the target reports it as its own.
    let is_within_grace =
        s.history.slots_unowned_since.is_none_or(|since| s.now.since(since) < UNOWNED_GRACE_MS);
    let is_rebalancing_stage = |stage| {
        matches!(stage, Stage::MovingSlots | Stage::Agreeing)
            || (stage == Stage::AssigningSlots && is_within_grace)
    };
    health.is_rebalancing()
        && health.view.responding().all(|(_, node)| node.state_ok)
        && health.plan.steps.iter().all(is_rebalancing_step)
        && health.plan.waiting.iter().all(|wait| is_rebalancing_stage(wait.stage))
        && health.plan.blocked.iter().all(is_tolerated)
}

/// Returns all problems, most severe first. Messages only change when the underlying state does.
pub(super) fn all_problems(health: &Health<'_, '_>) -> Vec<Problem> {
    let mut all: Vec<Problem> =
        expired_certificate(health.view).into_iter().chain(primary_lost(health)).collect();
    let scheduling = &health.view.snapshot.desired.template.scheduling;
    let (service_errors, failed): (BTreeSet<StepFailure>, BTreeSet<StepFailure>) =
        failing_steps(health).partition(|failure| failure.is_for_address);
    // List a Service failure before the missing addresses that it causes, and only once, since it
    // repeats for every Service.
    all.extend(service_errors.first().and_then(|failure| address_failure(health.view, failure)));
    let refusals = health.plan.blocked.iter().filter(|blocked| blocked.failure.is_none());
    all.extend(refusals.filter_map(|blocked| persistent_problem(scheduling, blocked)));
    all.extend(failed.iter().filter_map(|failure| persistent_failure(scheduling, failure)));
    all.extend(stuck_pods(health.view));
    all.extend(unresponsive_nodes(health.view));
    all.extend(replicas_blocked_by_downgrade(health.view));
    all.extend(cluster_down(health));
    all.extend(refused_writes(health.view));
    all.extend(refilling_problem(health.view));
    all.extend(repair_problem(health.view));
    all.extend(failing_step(health));
    all.extend(undone_step(health.view));
    // Only report a lack of progress if no other failure explains it.
    if all.iter().all(|problem| problem.keeps_clients_served(health.view)) {
        all.extend(no_progress(health));
    }
    all.extend(slow_nodes(health.view));
    all.sort_by_key(|problem| problem.keeps_clients_served(health.view));
    all
}

/// Reports nodes that return `CLUSTERDOWN` even though no primary is missing.
fn cluster_down(health: &Health<'_, '_>) -> Option<Problem> {
    let s = health.view.snapshot;
    let is_overdue =
        |uid| s.history.cluster_down_since.elapsed_ms(uid, s.now).is_some_and(|ms| ms > REPORT_GRACE_MS);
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
fn slow_nodes(view: &ClusterView<'_>) -> Option<Problem> {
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
fn replicas_blocked_by_downgrade(view: &ClusterView<'_>) -> Option<Problem> {
    let is_overdue = |id| {
        view.snapshot
            .history
            .version_behind_primary_since
            .get(id)
            .is_some_and(|since| view.snapshot.now.since(*since) > SYNC_GRACE_PERIOD_MS)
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
fn unresponsive_nodes(view: &ClusterView<'_>) -> Vec<Problem> {
    let mut pods_by_failure: BTreeMap<ProbeFailure, Vec<String>> = BTreeMap::new();
    let mut cut_off = Vec::new();
    let history = &view.snapshot.history;
    let is_overdue = |since: &Moment| view.snapshot.now.since(*since) > REPORT_GRACE_MS;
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

/// Returns the shards whose primary is lost, as opposed to busy, not yet created or deleted on purpose.
pub(super) fn shards_with_lost_primary(health: &Health<'_, '_>) -> Vec<Shard> {
    let s = health.view.snapshot;
    if !s.recorded.formation_complete || s.desired.deleting {
        return Vec::new();
    }
    health.without_primary.iter().copied().filter(|shard| !has_busy_primary(health.view, *shard)).collect()
}

fn primary_lost(health: &Health<'_, '_>) -> Option<Problem> {
    let lost: Vec<String> = shards_with_lost_primary(health).iter().map(ToString::to_string).collect();
    let shards = if lost.len() == 1 { "shard" } else { "shards" };
    let names = (!lost.is_empty()).then(|| short_list(lost))?;
    let message = format!("No primary available for {shards} {names}: reads and writes fail there");
    Some(Problem::new(StatusReason::PrimaryLost, message))
}

/// Whether the step is blocked because a user paused or deleted the cluster, which is not a problem.
pub(crate) fn is_user_requested(code: BlockReason) -> bool {
    matches!(code, BlockReason::Paused | BlockReason::Deleting)
}

/// Reports a blocked step, unless it is only temporarily delayed.
pub(crate) fn persistent_problem(scheduling: &Scheduling, blocked: &Blocked) -> Option<Problem> {
    if let Some(failure) = &blocked.failure {
        return persistent_failure(scheduling, failure);
    }
    let reason = StatusReason::from(blocked.code);
    (reason.severity() != Severity::Delay).then(|| Problem {
        reason,
        shard: blocked.shard,
        advice: blocked.advice.clone(),
        remedies: blocked.remedies.clone(),
    })
}

/// Reports a failed Service update. If a quota rejected it, adds how many Services the cluster needs.
fn address_failure(v: &ClusterView<'_>, failure: &StepFailure) -> Option<Problem> {
    let desired = &v.snapshot.desired;
    let mut problem = persistent_failure(&desired.template.scheduling, failure)?;
    if failure.kind == StepKind::ApplyService && failure.error.kind == FailureKind::QuotaExceeded {
        problem.advice.next = format!(
            "raise the quota to allow {} Services for this cluster, or set spec.networking.addresses to Pod",
            needs::services(desired).len()
        );
    }
    Some(problem)
}

/// Reports a failed step if it needs user action.
fn persistent_failure(scheduling: &Scheduling, failure: &StepFailure) -> Option<Problem> {
    Some(Problem::new(actionable_reason(failure)?, with_related_fields(&failure.to_string(), scheduling)))
}

impl From<BlockReason> for StatusReason {
    fn from(code: BlockReason) -> Self {
        match code {
            BlockReason::Paused => Self::Paused,
            BlockReason::Deleting => Self::Deleting,
            BlockReason::BackingOff => Self::BackingOff,
            BlockReason::AddressInUse => Self::AddressInUse,
            BlockReason::NotEmpty => Self::NotEmpty,
            BlockReason::Unseen => Self::Unseen,
            BlockReason::WouldNotFit => Self::WouldNotFit,
            BlockReason::MigrationFailed => Self::MigrationFailed,
            BlockReason::SlotsStuck => Self::SlotsStuck,
            BlockReason::ReplicaLagging => Self::ReplicaLagging,
            BlockReason::SyncFails => Self::SyncFails,
            BlockReason::ModuleMissing => Self::ModuleMissing,
            BlockReason::WouldLoseCopy => Self::WouldLoseCopy,
            BlockReason::DisruptionBudget => Self::DisruptionBudget,
            BlockReason::NoWorker => Self::NoWorker,
            BlockReason::PrimariesUneven => Self::PrimariesUneven,
            BlockReason::CrashLoop => Self::CrashLoop,
            BlockReason::SettingRefused => Self::SettingRefused,
            BlockReason::UserRefused => Self::UserRefused,
            BlockReason::CredentialsLost => Self::CredentialsLost,
            BlockReason::ForeignOperator => Self::ForeignOperator,
            BlockReason::Unreadable => Self::ApplyFailed,
            BlockReason::InvalidSpec => Self::InvalidSpec,
            BlockReason::CertificateRefused => Self::CertificateRefused,
            BlockReason::DeletionPolicyMissing => Self::DeletionPolicyMissing,
            BlockReason::ExternalRefused => Self::ExternalRefused,
            BlockReason::AddressUnusable => Self::AddressUnusable,
            BlockReason::StaleCopy => Self::StaleCopy,
            BlockReason::Unproven => Self::Unproven,
            BlockReason::RestoreFailed => Self::RestoreFailed,
        }
    }
}

/// Returns one problem for each reason why Pods do not start.
fn stuck_pods(view: &ClusterView<'_>) -> Vec<Problem> {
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
            advice: problem.advice.with_suffix(&extra_pods_suffix(extra_pods)),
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
        return (view.snapshot.now.since(pod.created) > REPORT_GRACE_MS).then(|| {
            let (name, namespace) = (&pod.name, &view.snapshot.desired.key.namespace);
            let seconds = if pod.worker.is_some() { START_GRACE_MS } else { REPORT_GRACE_MS } / 1000;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::StepKind;

    #[test]
    fn reports_oversized_key_but_not_transient_failure() {
        let problem = |kind, error: &str| {
            persistent_failure(
                &Scheduling::default(),
                &StepFailure {
                    kind,
                    activity: "Migrating".to_owned(),
                    error: error.into(),
                    is_for_address: false,
                },
            )
        };
        let message = "Migrating failed: c-0-0: the key \"a\" is too large".to_owned();
        let expected = Problem::new(StatusReason::SlotsStuck, message);
        assert_eq!(problem(StepKind::MigrateSlotsByKey, "c-0-0: the key \"a\" is too large"), Some(expected));
        assert_eq!(problem(StepKind::Meet, "no answer in time"), None);
    }
}
