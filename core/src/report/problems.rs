//! Problems that users should know about: lost primaries, refusals that do not end by themselves,
//! Pods that do not start.

use std::collections::BTreeMap;

use super::busy_primary::is_busy;
use super::health::Health;
use super::scheduler_messages::explained;
use crate::model::{
    BlockReason, Blocked, Moment, Observed, Phase, Pod, ProbeFailure, Scheduling, StepFailure,
};
use crate::report::types::{Problem, listed};
use crate::view::ClusterView;

/// A Pod that has not started after this time is reported, even if Kubernetes gives no reason. In
/// milliseconds.
const PATIENCE_MS: i64 = 10_000;

/// Reason for slow nodes. They serve clients, so the cluster may still be Ready.
const SLOW: &str = "NodeSlow";

/// How long a replica of an older version may take to get in sync before it is reported, in
/// milliseconds.
const SYNC_PATIENCE_MS: i64 = 20_000;

/// Reason for shards without a primary.
pub(super) const PRIMARY_LOST: &str = "PrimaryLost";

/// Reasons of problems that do not affect clients. The cluster may still be Ready.
const MILD: &[&str] = &[SLOW, "UserRefused", "SettingRefused", "PodUpdateFailed"];

impl Problem {
    /// Whether all clients are served. A refused certificate has no effect while the nodes have an
    /// earlier one.
    pub(crate) fn is_mild(&self, view: &ClusterView<'_>) -> bool {
        let certified = || view.snapshot.certificates.as_ref().is_some_and(|c| c.given.is_some());
        MILD.contains(&self.reason.as_str()) || (self.reason == "CertificateRefused" && certified())
    }
}

/// Whether a cluster may be Ready in spite of this refusal.
pub(crate) fn is_harmless(view: &ClusterView<'_>, blocked: &Blocked) -> bool {
    is_user_requested(blocked.code)
        || persistent(&view.snapshot.desired.template.scheduling, blocked).is_some_and(|t| t.is_mild(view))
}

/// Whether the cluster is as the spec requires, with nothing left to do.
pub(super) fn is_healthy(health: &Health<'_, '_>) -> bool {
    health.ready.len() == usize::from(health.view.snapshot.desired.shards)
        && health.owned_once
        && health.complete
        && health.troubles.iter().all(|t| t.is_mild(health.view))
        && health.plan.quiet()
        && health.plan.blocked.iter().all(|b| is_harmless(health.view, b))
}

/// Returns all problems, the worst first. Their texts stay the same while the facts do.
pub(super) fn troubles(health: &Health<'_, '_>) -> Vec<Problem> {
    let mut all: Vec<Problem> = primary_lost(health).into_iter().collect();
    let scheduling = &health.view.snapshot.desired.template.scheduling;
    all.extend(health.plan.blocked.iter().filter_map(|b| persistent(scheduling, b)));
    all.extend(stuck_pods(health.view));
    all.extend(silent_nodes(health.view));
    all.extend(replicas_blocked_by_downgrade(health.view));
    all.extend(cluster_down(health));
    all.extend(memory_full(health.view));
    all.extend(slow_nodes(health.view));
    all.sort_by_key(|trouble| trouble.is_mild(health.view));
    all
}

/// Returns a problem for primaries that refuse writes because their data has reached the memory
/// limit. The message contains the limit, because the used memory changes all the time.
fn memory_full(view: &ClusterView<'_>) -> Option<Problem> {
    let full = |shard| {
        let (member, node) = view.primary(shard)?;
        let before = view.snapshot.history.full.contains(&member.pod.uid);
        let memory = node.memory.filter(|memory| memory.is_full(before))?;
        Some(format!("shard {shard} ({} bytes)", memory.limit))
    };
    let shards: Vec<String> = view.shards().filter_map(|(shard, _)| full(shard)).collect();
    (!shards.is_empty()).then(|| Problem {
        reason: "MemoryFull".to_owned(),
        message: format!(
            "Writes fail because maxmemory is reached: {}; raise spec.resources.limits.memory, add shards, delete keys, or \
             set maxmemory-policy in spec.config to one that evicts keys",
            listed(shards)
        ),
    })
}

/// Returns a problem for nodes that refuse clients with `CLUSTERDOWN` although no primary is
/// missing.
fn cluster_down(health: &Health<'_, '_>) -> Option<Problem> {
    let s = health.view.snapshot;
    let long =
        |uid| s.history.cluster_down_since.get(uid).is_some_and(|since| s.now.since(*since) > PATIENCE_MS);
    let down =
        health.view.responding().filter(|(m, _)| long(&m.pod.uid)).map(|(m, _)| m.pod.name.to_string());
    let names: Vec<String> = down.collect();
    (s.formation_complete && health.leaderless.is_empty() && !names.is_empty()).then(|| Problem {
        reason: "NodeClusterDown".to_owned(),
        message: format!(
            "{}: returns CLUSTERDOWN, because it has no connection to a majority of the primaries. Check the cluster bus port",
            listed(names)
        ),
    })
}

/// Returns a problem for nodes that reply slowly.
fn slow_nodes(view: &ClusterView<'_>) -> Option<Problem> {
    let slow = view.responding().filter(|(m, _)| view.snapshot.history.slow.contains(&m.pod.uid));
    let names: Vec<String> = slow.map(|(m, _)| m.pod.name.to_string()).collect();
    (!names.is_empty()).then(|| Problem {
        reason: SLOW.to_owned(),
        message: format!(
            "{}: slow responses (250 ms or more), unlike the other nodes. Check the load of its worker, and long-running commands and \
             scripts",
            listed(names)
        ),
    })
}

/// Returns a problem for replicas of an older version that do not get in sync with a newer primary.
/// Data that only the newer version supports cannot be copied to them.
///
/// Measured with 8.1.1 below 9.1.2: after one `HEXPIRE`, each full sync ends in "Can't store key in
/// RDB version 11".
fn replicas_blocked_by_downgrade(view: &ClusterView<'_>) -> Option<Problem> {
    let late = |id| {
        view.snapshot
            .history
            .version_behind_primary_since
            .get(id)
            .is_some_and(|since| view.snapshot.now.since(*since) > SYNC_PATIENCE_MS)
    };
    let replicas = view
        .responding()
        .filter(|(_, n)| late(&n.id))
        .map(|(m, n)| format!("{} ({})", m.pod.name, n.version));
    let names: Vec<String> = replicas.collect();
    (!names.is_empty()).then(|| Problem {
        reason: "NoWayBack".to_owned(),
        message: format!(
            "{}: cannot replicate from a primary with a newer version, because of data that only the newer version supports (such as \
             HEXPIRE). Set spec.image to the newer version, or delete those keys",
            listed(names)
        ),
    })
}

/// Returns a problem for nodes that run and have not reported for a while, or load their data.
/// There is one problem for each kind of failure.
fn silent_nodes(view: &ClusterView<'_>) -> Vec<Problem> {
    let mut found: BTreeMap<ProbeFailure, Vec<String>> = BTreeMap::new();
    let past = &view.snapshot.history;
    let long = |since: &Moment| view.snapshot.now.since(*since) > PATIENCE_MS;
    for m in view.all().filter(|m| m.pod.phase == Phase::Running && !m.pod.terminating) {
        let kind = match m.seen {
            _ if past.loading.get(&m.pod.uid).is_some_and(long) => ProbeFailure::Busy,
            Observed::Unreachable(kind) if past.unreachable_since.get(&m.pod.uid).is_some_and(long) => *kind,
            _ => continue,
        };
        found.entry(kind).or_default().push(m.pod.name.to_string());
    }
    let problems = found.into_iter().map(|(kind, names)| {
        let (reason, what) = match kind {
            ProbeFailure::Refused => ("NodeRefuses", "connection refused"),
            ProbeFailure::Timeout => {
                ("NodeSilent", "request timed out. Check the process, its worker and the network")
            }
            ProbeFailure::Reset => ("NodeResets", "connection reset"),
            ProbeFailure::Auth => (
                "NodeRejectsOperator",
                "authentication of the operator failed. Check whether the ACL was changed manually",
            ),
            ProbeFailure::Busy => ("NodeBusy", "loading data, or busy with a script or command"),
            ProbeFailure::Garbled => ("NodeUnclear", "unexpected response"),
        };
        Problem { reason: reason.to_owned(), message: format!("{}: {what}", listed(names)) }
    });
    problems.collect()
}

fn primary_lost(health: &Health<'_, '_>) -> Option<Problem> {
    let deleting = health.view.snapshot.desired.deleting;
    let lost = health.leaderless.iter().filter(|shard| !is_busy(health.view, **shard));
    let lost: Vec<String> = lost.map(ToString::to_string).collect();
    let shards = if lost.len() == 1 { "shard" } else { "shards" };
    let names =
        (health.view.snapshot.formation_complete && !deleting && !lost.is_empty()).then(|| listed(lost))?;
    Some(Problem {
        reason: PRIMARY_LOST.to_owned(),
        message: format!("No primary available for {shards} {names}: reads and writes fail there"),
    })
}

/// Whether a user requested the refusal, or it ends soon by itself. Then it is not a problem.
pub(crate) fn is_user_requested(code: BlockReason) -> bool {
    matches!(code, BlockReason::Paused | BlockReason::Deleting)
}

pub(crate) fn persistent(scheduling: &Scheduling, blocked: &Blocked) -> Option<Problem> {
    match blocked.code {
        BlockReason::Paused
        | BlockReason::Deleting
        | BlockReason::WouldLoseCopy
        | BlockReason::DisruptionBudget
        | BlockReason::MigrationFailed => None,
        BlockReason::BackingOff => persistent_failure(scheduling, blocked.failure.as_ref()?),
        code @ (BlockReason::AddressInUse
        | BlockReason::NotEmpty
        | BlockReason::Unseen
        | BlockReason::WouldNotFit
        | BlockReason::SlotsStuck
        | BlockReason::SyncFails
        | BlockReason::CrashLoop
        | BlockReason::NoWorker
        | BlockReason::PrimariesUneven
        | BlockReason::SettingRefused
        | BlockReason::UserRefused
        | BlockReason::CredentialsLost
        | BlockReason::ForeignOperator
        | BlockReason::CertificateRefused
        | BlockReason::Unproven) => {
            Some(Problem { reason: format!("{code:?}"), message: blocked.message.clone() })
        }
    }
}

/// Returns a problem if a quota, a policy or a webhook refuses a step, or if a key is too large to
/// move: this needs a user. A node that is not ready for a command recovers by itself.
fn persistent_failure(scheduling: &Scheduling, failure: &StepFailure) -> Option<Problem> {
    let reason = step_reason(failure.kind)?;
    Some(Problem { reason: reason.to_owned(), message: explained(&failure.to_string(), scheduling) })
}

/// Returns the reason for a failed step of this kind; `None` for steps on a Valkey node that
/// recover by themselves.
pub(super) fn step_reason(kind: &str) -> Option<&'static str> {
    match kind {
        "CreatePod" => Some("PodCreateFailed"),
        "DeletePod" => Some("PodDeleteFailed"),
        "SetMetadata" => Some("PodUpdateFailed"),
        "Apply" | "Certify" => Some("ApplyFailed"),
        "Latch" => Some("StatusFailed"),
        "Renew" | "Settle" => Some("PasswordsFailed"),
        "Carry" => Some("SlotsStuck"),
        "GuardFork" => Some("WouldNotFit"),
        "Switch" => Some("SwitchFailed"),
        _ => None,
    }
}

/// Returns one problem for each reason why Pods do not start.
fn stuck_pods(view: &ClusterView<'_>) -> Vec<Problem> {
    let mut found: Vec<(Problem, usize)> = Vec::new();
    // If the server runs, the problem is another container of the Pod.
    let beside = |p: &Pod| p.phase == Phase::Running && p.problem.is_some();
    let waiting =
        view.all().map(|m| m.pod).filter(|p| (p.phase == Phase::Pending || beside(p)) && !p.terminating);
    for trouble in waiting.filter_map(|pod| stuck(view, pod)) {
        match found.iter_mut().find(|(known, _)| known.reason == trouble.reason) {
            Some((_, more)) => *more += 1,
            None => found.push((trouble, 0)),
        }
    }
    let others = |n: usize| match n {
        0 => String::new(),
        1 => " (and 1 more pod)".to_owned(),
        n => format!(" (and {n} more pods)"),
    };
    found
        .into_iter()
        .map(|(Problem { reason, message }, more)| Problem { reason, message: message + &others(more) })
        .collect()
}

fn stuck(view: &ClusterView<'_>, pod: &Pod) -> Option<Problem> {
    let Some(trouble) = &pod.problem else {
        return (view.snapshot.now.since(pod.created) > PATIENCE_MS).then(|| Problem {
            reason: "PodNotStarted".to_owned(),
            message: format!(
                "Pod {} did not start within {} s; see kubectl describe pod",
                pod.name,
                PATIENCE_MS / 1000
            ),
        });
    };
    let reason = match trouble.reason.as_str() {
        "" => "PodNotStarted",
        "Unschedulable" => "PodUnschedulable",
        // The kubelet alternates between both reasons. One name keeps the reason the same.
        "ErrImagePull" => "ImagePullBackOff",
        other => other,
    };
    let what = match (pod.phase, reason) {
        (Phase::Running, _) => "is not complete",
        (_, "PodUnschedulable") => "is unschedulable",
        _ => "cannot start",
    };
    let words = if trouble.message.is_empty() { trouble.reason.as_str() } else { trouble.message.as_str() };
    let words = explained(words, &view.snapshot.desired.template.scheduling);
    Some(Problem { reason: reason.to_owned(), message: format!("Pod {} {what}: {words}", pod.name) })
}

/// Reason of the condition `UsersReady` while a user of the spec cannot be set.
pub(crate) const USERS_REFUSED: &str = "UsersACLError";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_too_large_is_reported_and_a_short_failure_is_not() {
        let problem = |kind, error: &str| {
            persistent_failure(&Scheduling::default(), &StepFailure { kind, error: error.to_owned() })
        };
        let message = "Carry failed: c-0-0: the key \"a\" is too large".to_owned();
        let expected = Problem { reason: "SlotsStuck".to_owned(), message };
        assert_eq!(problem("Carry", "c-0-0: the key \"a\" is too large"), Some(expected));
        assert_eq!(problem("Meet", "no answer in time"), None);
    }
}
