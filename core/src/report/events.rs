//! Collects the events for a reconciliation pass, including those derived from status changes.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::conditions::listed_problems;
use super::copy_comparison::difference_events;
use super::event_notes::{EventWithPod, event_note, normal_event, warning_event};
use super::health::Health;
use super::memory_pressure::lowered_maxmemory_event;
use super::names::{condition_reason, condition_type, event_reason};
use super::step_events::{failure_event, formation_events, step_events};
use super::{backup, balance, by_hand, journal, restore};
use crate::api::status::{GoneState, HandOverState};
use crate::api::{Severity, StatusReason, ValkeyClusterStatus};
use crate::model::event::EventNote;
use crate::model::{PodName, Snapshot};
use crate::plan::record::FinishedPass;
use crate::plan::record::losses::Loss;

/// Returns this pass's events in chronological order.
pub(super) fn pass_events(
    pass: &FinishedPass<'_>,
    health: &Health<'_, '_>,
    status: &ValkeyClusterStatus,
    losses: &[Loss],
) -> Vec<EventNote> {
    let (s, step_results, previous) = (pass.snapshot, pass.results, pass.last);
    let mut all = step_events(pass);
    all.extend(formation_events(pass));
    all.extend(
        losses.iter().map(|loss| (warning_event(&loss.reason, loss.message.clone()).0, loss.pod.clone())),
    );
    all.extend(step_results.iter().filter_map(failure_event));
    all.extend(step_results.iter().filter_map(lowered_maxmemory_event));
    let undone = by_hand::undone_changes(pass, status);
    all.extend(undone.into_iter().map(|p| warning_event(&p.reason, p.advice.to_string())));
    all.extend(difference_events(status, previous));
    all.extend(failover_events(status, previous));
    all.extend(transition_events(health, status));
    all.extend(hand_over_request_event(status, previous));
    all.extend(declared_dead_events(status, previous));
    all.extend(password_events(s, status, previous));
    let transfers = backup::backup_events(pass, status)
        .into_iter()
        .chain(restore::restore_finished_event(status, previous));
    all.extend(transfers.map(|event| (event, None)));
    // Deduplicate: a step's first failure also changes the status, which yields an identical event.
    let mut seen = BTreeSet::new();
    all.retain(|(event, _)| seen.insert((event.reason.clone(), event.note.clone())));
    let with_uid = |name: PodName| s.kubernetes.pods.get(&name).map(|pod| (name, pod.uid.clone()));
    let events = all.into_iter().map(|(note, pod)| EventNote { pod: pod.and_then(with_uid), ..note });
    events
        .chain(balance::rebalancing_event(health, status))
        .chain(backup::verification_event(status, previous))
        .chain(journal::journal_event(status, previous))
        .collect()
}

/// Returns an event for each shard whose primary has changed.
fn failover_events(status: &ValkeyClusterStatus, previous: &ValkeyClusterStatus) -> Vec<EventWithPod> {
    let previous_topology = previous.topology.as_slice();
    let changed = status.topology.iter().filter_map(|current| {
        let last = previous_topology.iter().find(|t| t.shard == current.shard)?;
        let (new, old) = (current.primary.as_ref()?, last.primary.as_ref());
        (old.is_some_and(|old| old.pod != new.pod) || is_promoted_replica(last, &new.pod)).then(|| {
            let note = format!("{} is the new primary of shard {}", new.pod, current.shard);
            (event_note(false, event_reason::FAILOVER_COMPLETED, note), Some(PodName::new(&new.pod)))
        })
    });
    changed.collect()
}

/// Returns an event when a user-requested failover completes or is rejected.
fn hand_over_request_event(
    status: &ValkeyClusterStatus,
    previous: &ValkeyClusterStatus,
) -> Option<EventWithPod> {
    let current = status.hand_over.as_ref()?;
    let before = previous.hand_over.as_ref().filter(|b| b.request == current.request);
    if before.is_some_and(|b| b.state == current.state) {
        return None;
    }
    match current.state {
        HandOverState::Pending => None,
        HandOverState::Done => Some(normal_event(event_reason::HAND_OVER_COMPLETED, current.message.clone())),
        HandOverState::Refused => {
            Some(warning_event(&StatusReason::HandOverRefused, current.message.clone()))
        }
    }
}

/// Returns an event when a user's declaration that a node is dead is accepted or rejected. An unknown node ID gets
/// none: an accepted ID becomes unknown once the node is forgotten, and that step has its own event.
fn declared_dead_events(
    status: &ValkeyClusterStatus,
    previous: &ValkeyClusterStatus,
) -> impl Iterator<Item = EventWithPod> {
    let previously_declared = previous.gone.as_slice();
    status.gone.iter().filter(move |current| !previously_declared.contains(current)).filter_map(|current| {
        match current.state {
            GoneState::Believed => Some(normal_event(
                event_reason::NODE_VOUCHED_FOR,
                format!("Node {} was confirmed dead by annotation", current.node),
            )),
            GoneState::Refused => Some(warning_event(
                &StatusReason::VouchRefused,
                format!("valkey.io/gone: {}", current.message),
            )),
            GoneState::Unknown => None,
        }
    })
}

/// Whether the shard's previous topology (`last`) had no primary and listed `pod` as a replica.
fn is_promoted_replica(last: &crate::api::ShardTopology, pod: &str) -> bool {
    last.primary.is_none() && last.replicas.iter().any(|r| r.pod == pod)
}

/// Returns events for changes in `Degraded`, `UsersReady`, `Ready` and the notice conditions.
fn transition_events(health: &Health<'_, '_>, status: &ValkeyClusterStatus) -> Vec<EventWithPod> {
    let previous_conditions = health.previous.conditions.as_slice();

    let mut all = Vec::new();
    if let Some(degraded) = find_condition(&status.conditions, condition_type::DEGRADED).filter(|c| {
        has_changed(c, previous_conditions) || have_lost_primaries_changed(c, status, health.previous)
    }) {
        all.push(warning_event(&degraded.reason.as_str().into(), degraded.message.clone()));
    }
    if let Some(note) = refused_users_message(status, previous_conditions) {
        // Skip this if the `Degraded` event already contains the message.
        let is_repeated = all.iter().any(|(e, _)| e.reason == StatusReason::UserRefused.as_str())
            && listed_problems(health).iter().any(|problem| problem.advice.to_string() == note);
        all.extend((!is_repeated).then(|| warning_event(&StatusReason::UserRefused, note)));
    }
    all.extend(notice_events(status, health.previous));
    if let Some(ready) = find_condition(&status.conditions, condition_type::READY)
        .filter(|c| has_changed(c, previous_conditions))
    {
        match (ready.status.as_str(), ready.reason.as_str()) {
            ("True", _) => all.push(normal_event(event_reason::CLUSTER_READY, ready.message.clone())),
            (_, "InvalidSpec") => all.push(warning_event(&StatusReason::InvalidSpec, ready.message.clone())),
            (_, condition_reason::MISSING_SHARDS) => {
                all.push(normal_event(event_reason::WAITING_FOR_SHARDS, ready.message.clone()));
            }
            (_, condition_reason::MISSING_REPLICAS) => {
                all.push(normal_event(event_reason::WAITING_FOR_REPLICAS, ready.message.clone()));
            }
            _ => {}
        }
    }
    all
}

/// Whether the condition is new, or its status or reason has changed.
fn has_changed(current: &Condition, previous_conditions: &[Condition]) -> bool {
    find_condition(previous_conditions, &current.type_)
        .is_none_or(|last| last.status != current.status || last.reason != current.reason)
}

/// Whether the condition is identical in both statuses. This prevents repeated events when `status.reported`
/// (the record of past warnings) is missing, as it is after an operator upgrade or with an outdated CRD.
fn is_condition_unchanged(type_: &str, status: &ValkeyClusterStatus, previous: &ValkeyClusterStatus) -> bool {
    find_condition(&status.conditions, type_) == find_condition(&previous.conditions, type_)
}

/// Whether `Degraded` reports lost primaries for a different set of shards than before.
fn have_lost_primaries_changed(
    degraded: &Condition,
    status: &ValkeyClusterStatus,
    previous: &ValkeyClusterStatus,
) -> bool {
    degraded.reason == StatusReason::PrimaryLost.as_str()
        && status.reported.lost_primaries != previous.reported.lost_primaries
        && !is_condition_unchanged(condition_type::DEGRADED, status, previous)
}

/// Returns a warning for each new notice (an informational condition). `KnownFault` warns again whenever it
/// lists another Valkey bug.
fn notice_events(status: &ValkeyClusterStatus, previous: &ValkeyClusterStatus) -> Vec<EventWithPod> {
    let mut events = Vec::new();
    for reason in StatusReason::ALL.iter().filter(|reason| reason.severity() == Severity::Notice) {
        let Some(current) = find_condition(&status.conditions, reason.as_str()) else { continue };
        let is_new = find_condition(&previous.conditions, reason.as_str()).is_none()
            || (*reason == StatusReason::KnownFault && has_new_fault(status, previous));
        if is_new {
            events.push(warning_event(reason, current.message.clone()));
        }
    }
    events
}

fn has_new_fault(status: &ValkeyClusterStatus, previous: &ValkeyClusterStatus) -> bool {
    status.reported.known_faults.iter().any(|id| !previous.reported.known_faults.contains(id))
        && !is_condition_unchanged(StatusReason::KnownFault.as_str(), status, previous)
}

/// Returns the message about users that cannot be applied, if it has changed. It is reported even if
/// the cluster has more severe problems.
fn refused_users_message(status: &ValkeyClusterStatus, previous_conditions: &[Condition]) -> Option<String> {
    let find_acl_error = |all| {
        find_condition(all, condition_type::USERS_READY)
            .filter(|c| c.reason == StatusReason::UsersACLError.as_str())
    };
    let current = find_acl_error(&status.conditions)?;
    let is_unchanged =
        find_acl_error(previous_conditions).is_some_and(|last| last.message == current.message);
    (!is_unchanged).then(|| current.message.clone())
}

/// Returns an event for each password warning that has not been reported yet.
fn password_events(
    s: &Snapshot,
    status: &ValkeyClusterStatus,
    previous: &ValkeyClusterStatus,
) -> Vec<EventWithPod> {
    if is_condition_unchanged(condition_type::USERS_READY, status, previous) {
        return Vec::new();
    }
    let reported = previous.reported.user_warnings.as_slice();
    let new = s.secrets.password_warnings.iter().filter(|warning| !reported.contains(&warning.id));
    new.map(|warning| warning_event(&StatusReason::PasswordEndsWithNewline, warning.advice.to_string()))
        .collect()
}

fn find_condition<'c>(conditions: &'c [Condition], type_: &str) -> Option<&'c Condition> {
    conditions.iter().find(|c| c.type_ == type_)
}
