//! Builds the status conditions and summary, as documented in the status reference.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::backup::backup_readiness;
use super::balance::Unbalanced;
use super::busy_primary;
use super::health::Health;
use super::journal::journal_readiness;
use super::names::{condition_reason, condition_type};
use super::rollout::canary_hold_message;
use super::types::Problem;
use crate::api::convert::api_time;
use crate::api::journal_status::CONTINUOUS_BACKUP_READY;
use crate::api::transfer_status::BackupStatus;
use crate::api::{Severity, State, StatusReason, ValkeyClusterStatus};
use crate::model::quantity::format_count;
use crate::model::transfer::{RestoreReason, RewindPhase};
use crate::model::{BlockReason, Moment, SLOTS, Stage, StepKind};
use crate::plan::analysis::formation::was_formed;
use crate::report::problems::is_healthy;

/// Separates multiple problems in a message.
const PROBLEM_SEPARATOR: &str = "; also: ";

/// Returns a condition whose transition time and observed generation are left to [`finish_condition`].
fn draft_condition(
    type_: &str,
    status: bool,
    reason: impl Into<String>,
    message: impl Into<String>,
) -> Condition {
    Condition {
        type_: type_.to_owned(),
        status: if status { "True" } else { "False" }.to_owned(),
        reason: reason.into(),
        message: message.into(),
        last_transition_time: api_time(Moment::default()),
        observed_generation: None,
    }
}

/// Returns all conditions for this pass. Except for `Ready`, `Progressing`, `ClusterFormed`,
/// `SlotsAssigned`, `UsersReady`, `BackupReady` and `ContinuousBackupReady`, conditions are only
/// present while they are true.
pub(super) fn all_conditions(
    health: &Health<'_, '_>,
    backup: Option<&BackupStatus>,

    unbalanced: Option<&Unbalanced>,
) -> Vec<Condition> {
    let s = health.view.snapshot;
    let all = [
        Some(ready_condition(health)),
        Some(progressing_condition(health)),
        degraded_condition(health),
        Some(formed_condition(health)),
    ];
    let all = all.into_iter().chain([Some(slots_condition(health)), users_condition(health)]).flatten();
    let journal = backup.and_then(|status| status.continuous.as_ref()).map(|status| {
        let (is_true, reason, message) = journal_readiness(health.view, status, health.previous);
        draft_condition(CONTINUOUS_BACKUP_READY, is_true, reason, message)
    });
    let backup = backup.map(|status| {
        let (is_true, reason, message) = backup_readiness(s, status);
        draft_condition(condition_type::BACKUP_READY, is_true, reason, message)
    });
    let all =
        all.chain(backup).chain(journal).chain(paused_conditions(health)).chain(upgrade_condition(health));
    let mut all: Vec<Condition> = all.chain(notice_conditions(health, unbalanced)).collect();
    if let Some(error) = s.desired.source.error() {
        all.retain(|draft| !is_about_spec(&draft.type_));
        all.extend(stalled_conditions(error));
    }
    all.into_iter()
        .map(|condition| finish_condition(condition, s.desired.generation, s.now, health.previous))
        .collect()
}

/// Returns a condition for each reason among the notices. Only `Unbalanced` has a reason other than its type.
fn notice_conditions(health: &Health<'_, '_>, unbalanced: Option<&Unbalanced>) -> Vec<Condition> {
    let mut drafts: Vec<Condition> = Vec::new();
    for notice in health.problems.iter().filter(|problem| problem.reason.severity() == Severity::Notice) {
        let type_ = notice.reason.as_str();
        let unbalanced = unbalanced.filter(|_| notice.reason == StatusReason::Unbalanced);
        let reason = unbalanced.map_or(type_, |unbalanced| &unbalanced.reason);
        match drafts.iter_mut().find(|draft| draft.type_ == type_) {
            Some(draft) => draft.message = format!("{}; {}", draft.message, notice.advice),
            None => drafts.push(draft_condition(type_, true, reason, notice.advice.to_string())),
        }
    }
    drafts
}

/// Returns the conditions for an invalid spec. Unrelated conditions are carried over.
pub(super) fn invalid_spec_conditions(
    error: &str,
    generation: i64,
    now: Moment,
    previous: &ValkeyClusterStatus,
) -> Vec<Condition> {
    let unrelated = previous.conditions.iter().filter(|c| !is_about_spec(&c.type_));
    let mut all: Vec<Condition> = unrelated.cloned().collect();
    all.extend(stalled_conditions(error).map(|draft| finish_condition(draft, generation, now, previous)));
    all
}

fn stalled_conditions(error: &str) -> [Condition; 3] {
    [(condition_type::READY, false), (condition_type::PROGRESSING, false), (condition_type::STALLED, true)]
        .map(|(type_, status)| draft_condition(type_, status, StatusReason::InvalidSpec.as_str(), error))
}

/// Whether the condition tracks progress in applying the spec. An invalid spec replaces all such conditions.
fn is_about_spec(type_: &str) -> bool {
    [condition_type::READY, condition_type::PROGRESSING, condition_type::RECONCILING, condition_type::STALLED]
        .contains(&type_)
}

/// Returns the top-level state, reason and message. The state is Ready whenever the `Ready` condition
/// is true, and any remaining problem then appears as the reason.
///
/// If the cluster is paused, the message always says so. Otherwise users would wait for a repair that
/// never comes.
pub(super) fn summarize_state(health: &Health<'_, '_>, conditions: &[Condition]) -> (State, String, String) {
    let find = |type_: &str| conditions.iter().find(|c| c.type_ == type_);
    let if_true = |type_: &str| find(type_).filter(|c| c.status == "True");
    let recorded = &health.view.snapshot.recorded;
    let is_initial_restore =
        recorded.restore.as_ref().is_some_and(|record| record.reason == RestoreReason::Create);
    let in_progress_state = if recorded.formation_started && was_formed(health.view) && !is_initial_restore {
        State::Reconciling
    } else {
        State::Initializing
    };
    let (degraded, ready) = (if_true(condition_type::DEGRADED), if_true(condition_type::READY));
    if let Some(stalled) = if_true(condition_type::STALLED) {
        let others = degraded.into_iter().chain(if_true(condition_type::PAUSED));
        let messages: Vec<&str> = [stalled].into_iter().chain(others).map(|c| c.message.as_str()).collect();
        return (State::Failed, stalled.reason.clone(), messages.join(PROBLEM_SEPARATOR));
    }
    let state = match (degraded, ready) {
        (_, Some(_)) => State::Ready,
        (Some(_), None) => State::Degraded,
        (None, None) => in_progress_state,
    };
    // A rewind that has not closed the cluster yet waits for the backup, so a failure matters more than its progress.
    let is_checking_rewind =
        health.view.snapshot.rewind().is_some_and(|record| record.phase == RewindPhase::Checking);
    let failing_backup = conditions
        .iter()
        .find(|c| StatusReason::from(c.reason.as_str()).is_backup_failure())
        .filter(|_| ready.is_some() || is_checking_rewind);
    let headline = degraded.or(failing_backup).or(ready).or_else(|| find(condition_type::PROGRESSING));
    let (reason, message) = headline.map_or_default(|c| (c.reason.as_str(), c.message.as_str()));
    let paused = health.view.snapshot.desired.pause_message();
    if !health.view.snapshot.desired.paused || reason == StatusReason::Paused.as_str() {
        return (state, reason.to_owned(), message.to_owned());
    }
    let reason = if degraded.is_some() { reason } else { condition_reason::PAUSED };
    (state, reason.to_owned(), format!("{message}; {paused}"))
}

/// Message about a cluster that is being deleted.
const DELETING: &str = "Cluster is being deleted; no further changes";

fn ready_condition(health: &Health<'_, '_>) -> Condition {
    let not_ready =
        |reason: &str, message: String| draft_condition(condition_type::READY, false, reason, message);
    if is_healthy(health) {
        return draft_condition(
            condition_type::READY,
            true,
            condition_reason::CLUSTER_HEALTHY,
            healthy_message(health),
        );
    }
    if let Some(problem) = health.degrading_problems().next() {
        return not_ready(problem.reason.as_str(), problem.advice.to_string());
    }
    if health.view.snapshot.desired.deleting {
        return not_ready(condition_reason::DELETING, DELETING.to_owned());
    }
    if let Some(message) = busy_primary::busy_primaries_message(health.view, &health.without_primary) {
        return not_ready(StatusReason::PrimaryBusy.as_str(), message);
    }
    let desired_count = health.view.snapshot.desired.shards;
    if !health.without_primary.is_empty() || !health.without_slots.is_empty() {
        let available =
            usize::from(desired_count) - health.without_primary.len() - health.without_slots.len();
        return not_ready(
            condition_reason::MISSING_SHARDS,
            format!("Waiting for all shards to be created: {available} of {desired_count} are available"),
        );
    }
    if !health.short_of_replicas.is_empty() {
        let list =
            super::types::short_list(health.short_of_replicas.iter().map(ToString::to_string).collect());
        let shards = if health.short_of_replicas.len() == 1 { "shard" } else { "shards" };
        return not_ready(
            condition_reason::MISSING_REPLICAS,
            format!("Waiting for replicas of {shards} {list}"),
        );
    }
    not_ready(
        condition_reason::RECONCILING,
        current_activity(health).unwrap_or_else(|| "Cluster is Reconciling".to_owned()),
    )
}

fn healthy_message(health: &Health<'_, '_>) -> String {
    if let Some(held) = canary_hold_message(health.view.snapshot) {
        return format!("Cluster is healthy; {held}");
    }
    match health.outdated_pods {
        0 => "Cluster is healthy".to_owned(),
        1 => "Cluster is healthy; 1 pod runs an outdated spec".to_owned(),
        n => format!("Cluster is healthy; {n} pods run an outdated spec"),
    }
}

fn progressing_condition(health: &Health<'_, '_>) -> Condition {
    let draft = |status, reason: &str, message: String| {
        draft_condition(condition_type::PROGRESSING, status, reason, message)
    };

    let desired = &health.view.snapshot.desired;
    if desired.deleting {
        return draft(false, condition_reason::DELETING, DELETING.to_owned());
    }
    if desired.paused {
        return draft(false, condition_reason::PAUSED, desired.pause_message().to_owned());
    }
    if is_healthy(health) && health.plan.blocked.is_empty() && !health.is_rebalancing() {
        return draft(false, condition_reason::RECONCILE_COMPLETE, "No changes needed".to_owned());
    }
    // If there is nothing to do or wait for, a remaining problem is what prevents progress.
    if health.plan.quiet()
        && let Some(problem) = health.degrading_problems().next()
    {
        return draft(false, problem.reason.as_str(), problem.advice.to_string());
    }
    let reason = match health.first_wait().map(|w| w.stage) {
        _ if !was_formed(health.view) => condition_reason::INITIALIZING,
        Some(Stage::AddingPods | Stage::JoiningNodes | Stage::Syncing) => condition_reason::ADDING_NODES,
        Some(Stage::MovingSlots) => condition_reason::REBALANCING_SLOTS,
        Some(Stage::Restoring) => condition_reason::RESTORING,
        Some(_) | None if health.is_rebalancing() => condition_reason::REBALANCING_SLOTS,
        Some(_) | None => condition_reason::RECONCILING,
    };
    let held_back = health.plan.blocked.iter().find(|b| b.code == BlockReason::WouldLoseCopy);
    let message = current_activity(health).or_else(|| held_back.map(|b| b.advice.to_string()));
    draft(true, reason, message.unwrap_or_else(|| "Applying the spec".to_owned()))
}

/// Describes the first thing that the plan is waiting for, or else its first step.
fn current_activity(health: &Health<'_, '_>) -> Option<String> {
    let waiting = health.first_wait().map(|w| w.message.clone());
    let step = health.plan.steps.iter().find(|p| p.step.kind() != StepKind::SetPingInterval);
    waiting.or_else(|| step.map(|p| capitalize_first(&p.note)))
}

fn capitalize_first(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}

/// Maximum number of problems in the `Degraded` message.
const MAX_LISTED_PROBLEMS: usize = 3;

/// Returns the problems that the `Degraded` condition lists, worst first.
pub(super) fn listed_problems<'h>(health: &'h Health<'_, '_>) -> Vec<&'h Problem> {
    let mut listed: Vec<&Problem> = Vec::new();
    for problem in health.degrading_problems() {
        if listed.len() < MAX_LISTED_PROBLEMS && listed.iter().all(|other| other.advice != problem.advice) {
            listed.push(problem);
        }
    }
    listed
}

fn degraded_condition(health: &Health<'_, '_>) -> Option<Condition> {
    let worst = health.degrading_problems().next()?;
    let messages: Vec<String> =
        listed_problems(health).iter().map(|problem| problem.advice.to_string()).collect();
    Some(draft_condition(
        condition_type::DEGRADED,
        true,
        worst.reason.as_str(),
        messages.join(PROBLEM_SEPARATOR),
    ))
}

fn formed_condition(health: &Health<'_, '_>) -> Condition {
    let draft = |status, reason: &str, message: &str| {
        draft_condition(condition_type::CLUSTER_FORMED, status, reason, message)
    };
    let lacks_replicas = health.short_of_replicas.iter().any(|shard| {
        health.view.staying(*shard).filter(|m| m.node().is_some()).count()
            < health.view.snapshot.desired.copies()
    });
    match (health.without_primary.is_empty(), health.is_topology_agreed, lacks_replicas) {
        (false, _, _) => draft(false, condition_reason::MISSING_SHARDS, "Waiting for shards"),
        (true, _, true) => draft(false, condition_reason::MISSING_REPLICAS, "Waiting for replicas"),
        (true, false, false) => {
            draft(false, condition_reason::JOINING, "Waiting for all nodes to join the cluster")
        }
        (true, true, false) => draft(true, condition_reason::TOPOLOGY_COMPLETE, "All nodes joined cluster"),
    }
}

fn slots_condition(health: &Health<'_, '_>) -> Condition {
    let type_ = condition_type::SLOTS_ASSIGNED;
    if health.known_slots == SLOTS {
        return draft_condition(type_, true, condition_reason::ALL_SLOTS_ASSIGNED, "All slots assigned");
    }
    if health.view.snapshot.recorded.formation_complete && health.view.responding().next().is_none() {
        let draft = draft_condition(type_, false, condition_reason::NO_ANSWER, "No node is responding");
        return Condition { status: "Unknown".to_owned(), ..draft };
    }
    draft_condition(
        type_,
        false,
        condition_reason::SLOTS_UNASSIGNED,
        format!("{} of {SLOTS} slots are assigned", health.known_slots),
    )
}

/// Returns the `UsersReady` condition, if the spec has any users.
fn users_condition(health: &Health<'_, '_>) -> Option<Condition> {
    let desired_count = health.view.snapshot.desired.users.len();
    let state = health.users.as_ref()?;
    let draft = |status, reason: &str, message: String| {
        let warnings = &health.view.snapshot.secrets.password_warnings;
        let all = [message].into_iter().chain(warnings.iter().map(|warning| warning.advice.to_string()));
        Some(draft_condition(condition_type::USERS_READY, status, reason, all.collect::<Vec<_>>().join("; ")))
    };
    if !state.refused.is_empty() {
        let message = state.refused.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        return draft(false, StatusReason::UsersACLError.as_str(), message);
    }
    match (state.outdated_nodes, desired_count) {
        (0, 1) => {
            draft(true, condition_reason::USERS_APPLIED, "1 user is configured on every node".to_owned())
        }
        (0, _) => draft(
            true,
            condition_reason::USERS_APPLIED,
            format!("All {desired_count} users are configured on every node"),
        ),
        (1, _) => draft(false, condition_reason::APPLYING_USERS, "Configuring users on 1 node".to_owned()),
        (n, _) => draft(
            false,
            condition_reason::APPLYING_USERS,
            format!("Configuring users on {}", format_count(n, "node")),
        ),
    }
}

/// Returns the conditions for a paused cluster. `ReconciliationPaused` matches what the valkey-io
/// operator sets for its pause annotation.
fn paused_conditions(health: &Health<'_, '_>) -> impl Iterator<Item = Condition> {
    let desired = &health.view.snapshot.desired;
    let message = format!("{}: the operator is only observing the cluster", desired.pause_message());
    let by_annotation = desired.paused && desired.paused_by_annotation;
    let all = [
        (condition_type::PAUSED, condition_reason::PAUSED, desired.paused),
        (condition_type::RECONCILIATION_PAUSED, condition_reason::PAUSE_ANNOTATION_SET, by_annotation),
    ];
    let draft = move |(type_, reason, _)| draft_condition(type_, true, reason, message.clone());
    all.into_iter().filter(|(.., is_true)| *is_true).map(draft)
}

/// Returns the `Reconciling` condition while outdated Pods are being updated. Its reason matches the
/// valkey-io operator's; `Progressing` shows the current stage.
fn upgrade_condition(health: &Health<'_, '_>) -> Option<Condition> {
    let desired = &health.view.snapshot.desired;
    let (outdated_pods, total) = (health.outdated_pods, desired.members());
    let is_in_place = health.plan.waiting.iter().any(|wait| wait.stage == Stage::ResizingPods);
    let verb = if is_in_place { "resized" } else { "replaced" };
    let message = format!("{outdated_pods} of {total} Pods run an outdated spec and are being {verb}");
    (outdated_pods > 0 && !desired.paused && !desired.deleting).then(|| {
        draft_condition(condition_type::RECONCILING, true, condition_reason::UPDATING_NODES, message)
    })
}

/// Adds the observed generation and `lastTransitionTime`, which only changes when the condition's
/// status does.
fn finish_condition(
    draft: Condition,
    generation: i64,
    now: Moment,
    previous: &ValkeyClusterStatus,
) -> Condition {
    let before = previous.conditions.iter().find(|c| c.type_ == draft.type_);
    let since = before.filter(|c| c.status == draft.status).map(|c| c.last_transition_time.clone());
    let last_transition_time = since.unwrap_or_else(|| api_time(now));
    Condition { last_transition_time, observed_generation: Some(generation), ..draft }
}
