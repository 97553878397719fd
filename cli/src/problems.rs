//! Reads a cluster's problems from its status. Does no I/O.

use kube::ResourceExt as _;
use valkey_cluster_core::api::{Severity, State, StatusReason, ValkeyCluster, ValkeyClusterStatus};
use valkey_cluster_core::model::advice::Advice;

/// One problem that the status reports.
#[derive(Clone, Debug)]
pub struct Problem {
    /// The problem's reason code.
    pub reason: StatusReason,
    /// What is wrong, and what to do.
    pub advice: Advice,
}

impl Problem {
    fn new(reason: StatusReason, advice: Advice) -> Self {
        // These errors do not say what failed.
        let advice = match reason {
            StatusReason::BackupFailed => advice.causing("backups are failing"),
            StatusReason::RestoreFailed => advice.causing("the data cannot be loaded"),
            _ => advice,
        };
        Self { reason, advice }
    }

    /// Whether this is an actual failure rather than a risk.
    pub fn is_failure(&self) -> bool {
        self.reason.severity() != Severity::Notice
    }
}

/// Returns the problems, worst first. If the status lists none but its own reason is a problem, returns that.
pub fn cluster_problems(cluster: &ValkeyCluster) -> Vec<Problem> {
    let Some(status) = &cluster.status else { return Vec::new() };
    if status.problems.is_empty() && has_problem_as_reason(status) {
        let next = remedy_for(cluster, &status.reason).unwrap_or_default();
        return vec![Problem::new(status.reason.as_str().into(), Advice::new(&status.message, next))];
    }
    let listed = status.problems.iter();
    listed.map(|p| Problem::new(p.reason.as_str().into(), Advice::new(&p.problem, &p.next))).collect()
}

fn has_problem_as_reason(status: &ValkeyClusterStatus) -> bool {
    match StatusReason::from(status.reason.as_str()) {
        // Either a Kubernetes reason, or one such as `ClusterHealthy`.
        StatusReason::Other(_) => matches!(status.state, Some(State::Degraded | State::Failed)),
        reason => reason.severity() != Severity::Delay,
    }
}

/// Returns the remedy for a reason; `None` if no user action is needed.
pub fn remedy_for(cluster: &ValkeyCluster, reason: &str) -> Option<String> {
    StatusReason::from(reason).remedy_for(&cluster.name_any(), &cluster.namespace().unwrap_or_default())
}
