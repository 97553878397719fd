//! Splits a cluster's conditions into individual problems, each with its next step. Does no I/O.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt as _;
use valkey_cluster_core::api::journal_status::CONTINUOUS_BACKUP_READY;
use valkey_cluster_core::api::{Severity, StatusReason, ValkeyCluster, ValkeyClusterStatus};
use valkey_cluster_core::model::advice::{Advice, PROBLEM_SEPARATOR};

/// Verbs that mark the start of the advice in a message. They only affect layout: a message without one
/// is shown unsplit, followed by the generic remedy for its reason.
const ADVICE_VERBS: &[&str] = &[
    "add", "allow", "apply", "bring", "change", "check", "choose", "copy", "correct", "create", "expand",
    "extract", "fix", "generate", "give", "grant", "issue", "load", "lower", "make", "put", "raise",
    "remove", "renew", "repair", "restore", "resume", "rewind", "run", "set", "specify", "stop", "store",
    "take", "uncordon", "upgrade", "use",
];

/// One problem that the status reports.
#[derive(Clone, Debug)]
pub struct Problem {
    /// The reason code of the condition that reports the problem.
    pub reason: StatusReason,
    /// Whether this is an actual failure rather than a risk.
    pub is_failure: bool,
    /// What is wrong, and what to do.
    pub advice: Advice,
}

/// Returns the problems, failures first. A cause that breaks both the backups and the journal appears once.
pub fn cluster_problems(cluster: &ValkeyCluster) -> Vec<Problem> {
    let Some(status) = &cluster.status else { return Vec::new() };
    let (mut problems, mut prefixes): (Vec<Problem>, Vec<&str>) = Default::default();
    for condition in problem_conditions(status) {
        // A condition can join several messages, but its reason describes only the first, so use the reason's remedy and
        // prefix at most once.
        let mut general_remedy = remedy_for_condition(cluster, condition);
        for (position, message) in condition.message.split(PROBLEM_SEPARATOR).enumerate() {
            let mut problem = Problem {
                reason: StatusReason::from(condition.reason.as_str()),
                is_failure: reason_code_of(condition).severity() != Severity::Notice,
                advice: split_advice(message),
            };
            if problems.iter().any(|earlier| has_same_cause(earlier, &problem)) {
                continue;
            }
            if let Some(remedy) = general_remedy.take().filter(|_| problem.advice.next.is_empty()) {
                problem.advice.next = remedy;
            }
            prefixes.push(if position == 0 { message_prefix(&problem.reason) } else { "" });
            problems.push(problem);
        }
    }
    for (problem, prefix) in problems.iter_mut().zip(prefixes) {
        problem.advice.problem.insert_str(0, prefix);
    }
    problems.sort_by_key(|problem| !problem.is_failure);
    problems
}

/// Whether `later` repeats `earlier`: its text ends with the earlier text, or both are backup failures with one fix.
fn has_same_cause(earlier: &Problem, later: &Problem) -> bool {
    let are_about_backups = earlier.reason.is_backup_failure() && later.reason.is_backup_failure();
    let has_same_fix = !later.advice.next.is_empty() && later.advice.next == earlier.advice.next;
    later.advice.problem.ends_with(&earlier.advice.problem) || (are_about_backups && has_same_fix)
}

/// Returns a prefix for messages that do not say what failed.
fn message_prefix(reason: &StatusReason) -> &'static str {
    match reason {
        StatusReason::BackupFailed => "backups are failing: ",
        StatusReason::RestoreFailed => "the data cannot be loaded: ",
        _ => "",
    }
}

/// Splits a message into problem and advice. Never splits inside parentheses or directly after a
/// leading field name.
fn split_advice(message: &str) -> Advice {
    for (position, separator) in message.match_indices([';', ':']) {
        let (problem, rest) = message.split_at(position);
        let Some(next) = rest.trim_start_matches(separator).strip_prefix(' ') else { continue };
        let is_nested = problem.matches('(').count() > problem.matches(')').count();
        if !is_nested
            && problem.contains(' ')
            && next.split(' ').next().is_some_and(|word| ADVICE_VERBS.contains(&word))
        {
            return Advice::new(problem, next);
        }
    }
    Advice::new(message, "")
}

/// Returns the conditions that report a problem.
pub fn problem_conditions(status: &ValkeyClusterStatus) -> impl Iterator<Item = &Condition> {
    let is_degraded = status.conditions.iter().any(|c| c.type_ == "Degraded" && c.status == "True");
    status.conditions.iter().filter(move |c| match c.type_.as_str() {
        "Degraded" => c.status == "True",
        "UsersReady" => c.reason == StatusReason::UsersACLError.as_str() && !is_degraded,
        "BackupReady" | CONTINUOUS_BACKUP_READY => StatusReason::from(c.reason.as_str()).is_backup_failure(),
        "Ready" => c.reason == StatusReason::InvalidSpec.as_str(),
        other => c.status == "True" && StatusReason::from(other).severity() == Severity::Notice,
    })
}

/// Returns the code by which a condition's severity and remedy are looked up. That is the condition's reason, except
/// that an `Unbalanced` condition always maps to `Unbalanced`, whatever its reason.
fn reason_code_of(condition: &Condition) -> StatusReason {
    match StatusReason::from(condition.type_.as_str()) {
        StatusReason::Unbalanced => StatusReason::Unbalanced,
        _ => StatusReason::from(condition.reason.as_str()),
    }
}

/// Returns the remedy for a condition; `None` if no user action is needed.
fn remedy_for_condition(cluster: &ValkeyCluster, condition: &Condition) -> Option<String> {
    let is_loading = cluster.status.as_ref().is_some_and(|status| status.restore.is_some());
    match reason_code_of(condition) {
        StatusReason::Unbalanced if condition.reason == "Waiting" => None,
        // No action is needed: shards are not backed up while they load data, so backups resume after the restore.
        StatusReason::BackupFailed | StatusReason::JournalInterrupted if is_loading => None,
        cause => remedy_for(cluster, cause.as_str()),
    }
}

/// Returns the remedy for a reason; `None` if no user action is needed.
pub fn remedy_for(cluster: &ValkeyCluster, reason: &str) -> Option<String> {
    StatusReason::from(reason).remedy_for(&cluster.name_any(), &cluster.namespace().unwrap_or_default())
}
