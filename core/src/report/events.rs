//! Collects the events of a pass, and derives those that report a change of the status.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::event_notes::{Note, event_note, normal_event, warning_event};
use super::health::Health;
use super::losses::Loss;
use super::notices::known_faults;
use super::step_events::{failure_event, formation_events, step_events};
use super::{backup, by_hand, restore};
use crate::api::status::{GoneState, HandOverState};
use crate::api::{Severity, StatusReason, ValkeyClusterStatus};
use crate::model::event::EventNote;
use crate::model::{PodName, Snapshot, StepResult};

/// Returns the events of a pass, in the order in which things happened.
pub(super) fn pass_events(
    health: &Health<'_, '_>,
    status: &ValkeyClusterStatus,
    done: &[StepResult],
    losses: &[Loss],
    previous: Option<&ValkeyClusterStatus>,
) -> Vec<EventNote> {
    let s = health.view.snapshot;
    let mut all = step_events(done, previous);
    all.extend(formation_events(done, previous));
    all.extend(
        losses.iter().map(|loss| (warning_event(&loss.reason, loss.message.clone()).0, loss.pod.clone())),
    );
    all.extend(done.iter().filter_map(failure_event));
    all.extend(
        by_hand::undone_changes(health.view, status, done, previous)
            .into_iter()
            .map(|p| warning_event(&p.reason, p.message)),
    );
    all.extend(failover_events(status, previous));
    all.extend(transition_events(health, status, previous));
    all.extend(hand_over_request_event(status, previous));
    all.extend(declared_dead_events(status, previous));
    all.extend(odd_password_events(s, previous));
    let transfers =
        backup::backup_events(s, done, status).into_iter().chain(restore::opening_event(status, previous));
    all.extend(transfers.map(|event| (event, None)));
    // The first failure of a step is also a change of the status, with the same words.
    let mut said = BTreeSet::new();
    all.retain(|(event, _)| said.insert((event.reason.clone(), event.note.clone())));
    let known = |name: PodName| s.kubernetes.pods.get(&name).map(|pod| (name, pod.uid.clone()));
    all.into_iter().map(|(note, pod)| EventNote { pod: pod.and_then(known), ..note }).collect()
}

/// Returns an event for each shard that has another primary than before.
fn failover_events(status: &ValkeyClusterStatus, previous: Option<&ValkeyClusterStatus>) -> Vec<Note> {
    let before = previous.map(|p| p.topology.as_slice()).unwrap_or_default();
    let changed = status.topology.iter().filter_map(|now| {
        let last = before.iter().find(|t| t.shard == now.shard)?;
        let (new, old) = (now.primary.as_ref()?, last.primary.as_ref());
        (old.is_some_and(|old| old.pod != new.pod) || led_by_a_former_replica(last, &new.pod)).then(|| {
            let note = format!("{} is the new primary of shard {}", new.pod, now.shard);
            (event_note(false, "FailoverCompleted", note), Some(PodName::new(&new.pod)))
        })
    });
    changed.collect()
}

/// Returns an event for a new state of the hand-over that a user requested.
fn hand_over_request_event(
    status: &ValkeyClusterStatus,
    previous: Option<&ValkeyClusterStatus>,
) -> Option<Note> {
    let now = status.hand_over.as_ref()?;
    let before = previous.and_then(|p| p.hand_over.as_ref()).filter(|b| b.request == now.request);
    if before.is_some_and(|b| b.state == now.state) {
        return None;
    }
    match now.state {
        HandOverState::Pending => None,
        HandOverState::Done => Some(normal_event("HandOverCompleted", now.message.clone())),
        HandOverState::Refused => Some(warning_event(&StatusReason::HandOverRefused, now.message.clone())),
    }
}

/// Returns an event for a new state of each node that a user declared dead. An unknown id needs
/// none: the node is already forgotten, which has an event of its own.
fn declared_dead_events(
    status: &ValkeyClusterStatus,
    previous: Option<&ValkeyClusterStatus>,
) -> impl Iterator<Item = Note> {
    let before = previous.map(|p| p.gone.as_slice()).unwrap_or_default();
    status.gone.iter().filter(move |now| !before.contains(now)).filter_map(|now| match now.state {
        GoneState::Believed => Some(normal_event(
            "NodeVouchedFor",
            format!("Node {} was confirmed dead by annotation", now.node),
        )),
        GoneState::Refused => {
            Some(warning_event(&StatusReason::VouchRefused, format!("valkey.io/gone: {}", now.message)))
        }
        GoneState::Unknown => None,
    })
}

/// Whether the previous pass found no primary, and one of the replicas that it found is now the
/// primary.
fn led_by_a_former_replica(last: &crate::api::ShardTopology, pod: &str) -> bool {
    last.primary.is_none() && last.replicas.iter().any(|r| r.pod == pod)
}

fn transition_events(
    health: &Health<'_, '_>,
    status: &ValkeyClusterStatus,
    previous: Option<&ValkeyClusterStatus>,
) -> Vec<Note> {
    let before = previous.map(|p| p.conditions.as_slice()).unwrap_or_default();

    let mut all = Vec::new();
    if let Some(degraded) = find_condition(&status.conditions, "Degraded")
        .filter(|c| has_changed(c, before) || has_other_lost_primaries(health, before))
    {
        all.push(warning_event(&degraded.reason.as_str().into(), degraded.message.clone()));
    }
    if let Some(note) = refused_users(status, before) {
        // Do not repeat what the event of the worst problem already contains.
        let is_repeated =
            all.iter().any(|(e, _)| e.reason == StatusReason::UserRefused.as_str() && e.note.contains(&note));
        all.extend((!is_repeated).then(|| warning_event(&StatusReason::UserRefused, note)));
    }
    all.extend(notice_events(health, status, before));
    if let Some(ready) = find_condition(&status.conditions, "Ready").filter(|c| has_changed(c, before)) {
        match (ready.status.as_str(), ready.reason.as_str()) {
            ("True", _) => all.push(normal_event("ClusterReady", ready.message.clone())),
            (_, "InvalidSpec") => all.push(warning_event(&StatusReason::InvalidSpec, ready.message.clone())),
            (_, "MissingShards") => all.push(normal_event("WaitingForShards", ready.message.clone())),
            (_, "MissingReplicas") => all.push(normal_event("WaitingForReplicas", ready.message.clone())),
            _ => {}
        }
    }
    all
}

/// Whether the condition is new, or has another status or reason than before.
fn has_changed(now: &Condition, before: &[Condition]) -> bool {
    find_condition(before, &now.type_)
        .is_none_or(|last| last.status != now.status || last.reason != now.reason)
}

/// Whether other shards lack a primary than before, which changes only the message.
fn has_other_lost_primaries(health: &Health<'_, '_>, before: &[Condition]) -> bool {
    let Some(worst) = health.problems.first() else { return false };
    if worst.reason != StatusReason::PrimaryLost {
        return false;
    }
    let Some(last) = find_condition(before, "Degraded") else { return true };
    // The stored message starts with the worst problem, and others may follow.
    last.message != worst.message && !last.message.starts_with(&format!("{};", worst.message))
}

/// Returns a warning for each new notice, and for each additional known bug.
fn notice_events(health: &Health<'_, '_>, status: &ValkeyClusterStatus, before: &[Condition]) -> Vec<Note> {
    let mut events = Vec::new();
    for reason in StatusReason::ALL.iter().filter(|reason| reason.severity() == Severity::Notice) {
        let Some(now) = find_condition(&status.conditions, reason.as_str()) else { continue };
        let is_new = match find_condition(before, reason.as_str()) {
            None => true,
            Some(last) if *reason == StatusReason::KnownFault && last.message != now.message => {
                known_faults(health).iter().any(|fault| !last.message.contains(fault))
            }
            Some(_) => false,
        };
        if is_new {
            events.push(warning_event(reason, now.message.clone()));
        }
    }
    events
}

/// Returns the message about users of the spec that cannot be set, if it is new. It does not depend
/// on worse problems of the cluster.
fn refused_users(status: &ValkeyClusterStatus, before: &[Condition]) -> Option<String> {
    let refused =
        |all| find_condition(all, "UsersReady").filter(|c| c.reason == StatusReason::UsersACLError.as_str());
    let now = refused(&status.conditions)?;
    let known = refused(before).is_some_and(|last| last.message == now.message);
    (!known).then(|| now.message.clone())
}

/// Returns a warning for each unusual password that the condition of the users did not contain
/// before.
fn odd_password_events(s: &Snapshot, previous: Option<&ValkeyClusterStatus>) -> Vec<Note> {
    let before = previous.and_then(|p| find_condition(&p.conditions, "UsersReady"));
    let new = s
        .secrets
        .password_warnings
        .iter()
        .filter(|odd| before.is_none_or(|c| !c.message.contains(odd.as_str())));
    new.map(|odd| warning_event(&StatusReason::PasswordEndsWithNewline, odd.clone())).collect()
}

fn find_condition<'c>(conditions: &'c [Condition], type_: &str) -> Option<&'c Condition> {
    conditions.iter().find(|c| c.type_ == type_)
}
