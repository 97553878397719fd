//! Events for users: one for each transition, and one for each kind of step in a pass.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use super::failed_steps::reason_of;
use super::losses::Loss;
use super::{backup, by_hand, restore};
use crate::api::status::{GoneState, HandOverState};
use crate::api::{Severity, StatusReason, ValkeyClusterStatus};
use crate::model::event::EventNote;
use crate::model::step::DeletionPrecondition;
use crate::model::transfer::Work;
use crate::model::{
    ApiStep, NodeStep, Object, Outcome, PodName, PodRef, Proposal, Reason, Snapshot, Step, StepFailure,
    StepResult, Target, TlsMode,
};
use crate::view::ClusterView;

/// Maximum length of a list in a note, in bytes, so that the whole note fits into an event.
const LISTED: usize = 900;

/// Returns the events of a pass, in the order in which things happened.
pub(super) fn pass_events(
    v: &ClusterView<'_>,
    status: &ValkeyClusterStatus,
    done: &[StepResult],
    losses: &[Loss],
    previous: Option<&ValkeyClusterStatus>,
) -> Vec<EventNote> {
    let s = v.snapshot;
    let mut all = step_events(done, previous);
    all.extend(formation_events(done, previous));
    all.extend(
        losses.iter().map(|loss| (warning_event(&loss.reason, loss.message.clone()).0, loss.pod.clone())),
    );
    all.extend(done.iter().filter_map(failure_event));
    all.extend(
        by_hand::undone_changes(v, status, done, previous)
            .into_iter()
            .map(|p| warning_event(&p.reason, p.message)),
    );
    all.extend(failover_events(status, previous));
    all.extend(transition_events(status, previous));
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

/// Event, and the Pod that it is about, if there is one.
type Note = (EventNote, Option<PodName>);

fn event_note(warning: bool, reason: &str, note: String) -> EventNote {
    EventNote { warning, reason: reason.to_owned(), note, pod: None }
}

fn normal_event(reason: &str, note: String) -> Note {
    (event_note(false, reason, note), None)
}

fn warning_event(reason: &StatusReason, note: String) -> Note {
    (event_note(true, reason.as_str(), note), None)
}

/// Steps of one kind: the start of the sentence, the changed objects, and the Pod if it is the only
/// one.
type StepsOfKind = (&'static str, Vec<String>, Option<PodName>);

/// Returns one event for each kind of step, with all objects that it changed. A large cluster
/// changes much at the same time.
fn step_events(done: &[StepResult], previous: Option<&ValkeyClusterStatus>) -> Vec<Note> {
    let new = previous.is_none_or(|p| !p.formed);
    let mut kinds: BTreeMap<(usize, &str), StepsOfKind> = BTreeMap::new();
    for d in done.iter().filter(|d| d.outcome == Outcome::Done) {
        if let Some((rank, reason, says, what)) = event_for_step(&d.proposal, new) {
            let (_, items, pod) = kinds.entry((rank, reason)).or_insert((says, Vec::new(), None));
            if !items.contains(&what) {
                items.push(what);
            }
            *pod = pod_of(&d.proposal.step).cloned().filter(|_| items.len() == 1);
        }
    }
    let one = |((_, reason), (says, items, pod)): (_, StepsOfKind)| {
        (event_note(false, reason, format!("{says} {}", list_within_limit(&items))), pod)
    };
    kinds.into_iter().map(one).collect()
}

/// Returns the events of a formation with the reasons of the valkey-io operator: the same steps in
/// numbers.
fn formation_events(
    done: &[StepResult],
    previous: Option<&ValkeyClusterStatus>,
) -> impl Iterator<Item = Note> {
    let steps = || done.iter().filter(|d| d.outcome == Outcome::Done).map(|d| &d.proposal.step);
    let count =
        |is: fn(&Step) -> bool| steps().filter(|s| is(s)).filter_map(pod_of).collect::<BTreeSet<_>>().len();
    let met = count(|s| matches!(s, Step::Node(NodeStep::Meet { .. })));
    let primaries = count(|s| matches!(s, Step::Node(NodeStep::AssignSlots { .. })));
    let replicas = count(|s| matches!(s, Step::Node(NodeStep::Replicate { .. })));
    let is_new = previous.is_none_or(|p| !p.formed);
    let secrets = usize::from(is_new && steps().any(|s| *s == Step::Api(ApiStep::Apply(Object::Secret))));
    let all = [
        (secrets, "InternalSecretsCreated", "Created the passwords of the system users".to_owned()),
        (met, "ClusterMeetBatch", format!("Introduced nodes to the cluster: {met}")),
        (primaries, "PrimariesCreated", format!("Assigned slots to new primaries: {primaries}")),
        (replicas, "ReplicasAttached", format!("Attached replicas to their primaries: {replicas}")),
    ];
    all.into_iter().filter(|(count, ..)| *count > 0).map(|(_, reason, note)| normal_event(reason, note))
}

/// Lists as many items as an event has room for, and the number of the others.
fn list_within_limit(items: &[String]) -> String {
    let mut text = String::new();
    for (at, item) in items.iter().enumerate() {
        if at > 0 && text.len() + item.len() > LISTED {
            return format!("{text} and {} more", items.len() - at);
        }
        text = if at == 0 { item.clone() } else { format!("{text}, {item}") };
    }
    text
}

/// The rank among the events of the pass, the reason, and the two parts of the sentence.
type StepEvent = (usize, &'static str, &'static str, String);

/// Returns the event for a step; `None` for steps that users do not need to know.
fn event_for_step(p: &Proposal, new: bool) -> Option<StepEvent> {
    match &p.step {
        Step::Api(step) => event_for_api_step(step, p, new),
        Step::Node(step) => event_for_node_step(step, p),
    }
}

fn event_for_api_step(step: &ApiStep, p: &Proposal, new: bool) -> Option<StepEvent> {
    let written = if new { "Created the" } else { "Updated the" };
    Some(match step {
        ApiStep::Apply(object) => (0, apply_reason(*object, new)?, written, format!("{object:?}")),
        ApiStep::ApplyService { name, .. } => (0, "ServiceWritten", "Wrote the Services", name.clone()),
        ApiStep::DeleteService { name } => (8, "ServiceDeleted", "Deleted the Services", name.clone()),
        ApiStep::PublishCertificates(_) => {
            (0, "CertificatesGiven", "Published node certificates:", p.note.clone())
        }
        ApiStep::CreatePod { name, .. } => (1, "PodCreated", "Created", name.to_string()),
        ApiStep::RotatePasswords => {
            (0, "PasswordsRenewed", "Updated the Secret of the system users:", p.note.clone())
        }
        ApiStep::DropPreviousPassword => {
            (6, "PasswordsSettled", "Completed password rotation:", p.note.clone())
        }
        ApiStep::DeletePod { pod: PodRef { name, .. }, only_if: DeletionPrecondition::Retired { .. } } => {
            (7, "PodRetired", "Deleted retired replicas:", name.to_string())
        }
        ApiStep::DeletePod { pod: PodRef { name, .. }, .. } => {
            (8, "PodDeleted", "Deleted", format!("{name} ({})", p.note))
        }
        ApiStep::StartTransfer(task) => match &task.work {
            Work::Backup { .. } => (9, "BackupStarted", "Started a backup:", p.note.clone()),
            Work::Verify { name, .. } => {
                (9, "VerificationStarted", "Started to verify the backup", name.clone())
            }
            // The condition says when it works.
            Work::Journal { .. } => return None,
            Work::Restore { .. } | Work::LoadFiles(_) | Work::Import(_) => {
                (9, "RestoreStarted", "Started to load slots", task.slots.to_string())
            }
        },
        ApiStep::MarkFormed
        | ApiStep::RouteService { .. }
        | ApiStep::StopTransfer { .. }
        | ApiStep::CutOver { .. }
        | ApiStep::PurgeKeys { .. }
        | ApiStep::SetGate { .. }
        | ApiStep::SaveOriginalSetting { .. }
        | ApiStep::NotifyKubelet { .. }
        | ApiStep::SetRole { .. }
        | ApiStep::SetAntiAffinityLabel { .. }
        | ApiStep::SetMetadata { .. } => return None,
    })
}

fn event_for_node_step(step: &NodeStep, p: &Proposal) -> Option<StepEvent> {
    Some(match step {
        NodeStep::Meet { on, with } => {
            (2, "ClusterMeet", "Introduced", format!("{} to {} nodes", on.pod, with.len()))
        }
        NodeStep::AssignSlots { on, slots } => {
            (3, "PrimaryCreated", "Assigned slots:", format!("{slots} to {}", on.pod))
        }
        NodeStep::Replicate { on, .. } => {
            (4, "ReplicaCreated", "Started replication:", format!("{} in shard {}", on.pod, on.shard))
        }
        NodeStep::SwitchTlsMode { on, to } if p.why == Reason::Settings => tls_switch_event(on.len(), *to),
        NodeStep::Configure { on, settings, .. } if p.why == Reason::Settings => (
            5,
            "SettingsApplied",
            "Applied without restart:",
            format!("{} ({})", setting_names(settings), on.pod),
        ),
        NodeStep::SetUser { on, user, .. } => {
            (5, "UsersApplied", "Configured users:", format!("{user} ({})", on.pod))
        }
        NodeStep::RemoveUser { on, user } => {
            (5, "UsersRemoved", "Removed users:", format!("{user} ({})", on.pod))
        }
        NodeStep::HandOver { on, from } => {
            (5, "HandOverStarted", "Planned failover:", format!("{} to {} ({})", from.pod, on.pod, p.note))
        }
        NodeStep::MarkStale { on, .. } => {
            (1, "ReplicaStale", "Replacing stale replicas:", format!("{} ({})", on.pod, p.note))
        }
        NodeStep::Shutdown { id, .. } => (6, "PodlessNodeStopped", "Shut down", format!("node {id}")),
        NodeStep::AllowTermination { on, .. } => {
            (7, "PodReleased", "Allowed termination of", on.pod.to_string())
        }
        // Without the number of slots: the status contains it, and each new number would be another
        // event.
        NodeStep::MigrateSlots { on, to, .. } | NodeStep::MigrateSlotsByKey { on, to, .. } => {
            let what = format!("from shard {} to shard {}", on.shard, to.shard);
            (5, "SlotsMigrating", "Migrating slots", what)
        }
        NodeStep::RollBackSlots { on, to, .. } => {
            let what = format!("from shard {} to shard {}", on.shard, to.shard);
            (5, "SlotsRolledBack", "Rolled back the stalled migration", what)
        }
        NodeStep::Forget { id, .. } | NodeStep::ForgetLostPrimary { id, .. } => {
            (6, "StaleNodeForgotten", "Forgot", format!("node {id}"))
        }
        NodeStep::ForceFailover { on, .. } => {
            let what = format!("{} in shard {} ({})", on.pod, on.shard, p.note);
            (0, "FailoverForced", "Forced failover:", what)
        }
        NodeStep::ReassignLostSlots { .. }
        | NodeStep::CloseClients { .. }
        | NodeStep::RestoreSlots { .. }
        | NodeStep::ClearMigrationState { .. }
        | NodeStep::ClaimImportedSlots { .. }
        | NodeStep::SwitchTlsMode { .. }
        | NodeStep::Configure { .. }
        | NodeStep::EnableReplication { .. }
        | NodeStep::UpdateReplicationPassword { .. }
        | NodeStep::Library { .. }
        | NodeStep::SetEpoch { .. }
        | NodeStep::KeepServing { .. }
        | NodeStep::BumpEpoch { .. }
        | NodeStep::RaiseEpochs { .. }
        | NodeStep::GuardFork { .. }
        | NodeStep::AcceptStale { .. }
        | NodeStep::Retire { .. }
        | NodeStep::CancelRetirement { .. } => return None,
    })
}

fn tls_switch_event(nodes: usize, to: TlsMode) -> StepEvent {
    let (reason, says) = match to {
        TlsMode::Tls => ("TlsSwitchedOn", "Enabled TLS on"),
        TlsMode::Plain => ("TlsSwitchedOff", "Disabled TLS on"),
    };
    (5, reason, says, format!("{nodes} nodes"))
}

fn apply_reason(object: Object, new: bool) -> Option<&'static str> {
    Some(match (object, new) {
        // The budgets only follow the shards, whose changes have their own events.
        (Object::Budget | Object::Endpoints, _) => return None,
        (Object::Secret, true) => "SecretCreated",
        (Object::Secret, false) => "SecretUpdated",
        (Object::ConfigMap, true) => "ConfigMapCreated",
        (Object::ConfigMap, false) => "ConfigMapUpdated",
        (Object::Service, true) => "ServiceCreated",
        (Object::Service, false) => "ServiceUpdated",
        (Object::Policy, true) => "NetworkPolicyCreated",
        (Object::Policy, false) => "NetworkPolicyUpdated",
    })
}

/// Returns the only Pod that the step changes.
fn pod_of(step: &Step) -> Option<&PodName> {
    match step {
        Step::Api(
            ApiStep::CreatePod { name, .. }
            | ApiStep::DeletePod { pod: PodRef { name, .. }, .. }
            | ApiStep::SetMetadata { pod: PodRef { name, .. }, .. },
        ) => Some(name),
        Step::Node(
            NodeStep::Meet { on: Target { pod, .. }, .. }
            | NodeStep::AssignSlots { on: Target { pod, .. }, .. }
            | NodeStep::Replicate { on: Target { pod, .. }, .. }
            | NodeStep::Configure { on: Target { pod, .. }, .. }
            | NodeStep::SetUser { on: Target { pod, .. }, .. }
            | NodeStep::RemoveUser { on: Target { pod, .. }, .. }
            | NodeStep::MarkStale { on: Target { pod, .. }, .. }
            | NodeStep::AcceptStale { on: Target { pod, .. } }
            | NodeStep::HandOver { on: Target { pod, .. }, .. }
            | NodeStep::AllowTermination { on: Target { pod, .. }, .. }
            | NodeStep::ForceFailover { on: Target { pod, .. }, .. }
            | NodeStep::ReassignLostSlots { on: Target { pod, .. }, .. },
        ) => Some(pod),
        _ => None,
    }
}

fn setting_names(settings: &BTreeMap<String, String>) -> String {
    settings.keys().map(String::as_str).collect::<Vec<_>>().join(" ")
}

/// Returns a warning for steps that Kubernetes refuses, and for settings and users that a node
/// refuses. Other failures are normal during changes and are only logged.
fn failure_event(d: &StepResult) -> Option<Note> {
    let Outcome::Failed(error) = &d.outcome else { return None };
    let step = &d.proposal.step;
    let setting =
        matches!(step, Step::Node(NodeStep::Configure { .. })) && d.proposal.why == Reason::Settings;
    let user = matches!(step, Step::Node(NodeStep::SetUser { .. }));
    let refused = setting.then_some(StatusReason::SettingFailed).or(user.then_some(StatusReason::UserFailed));
    let failure = StepFailure::new(step, error);
    let reason = reason_of(&failure).filter(|_| !step.is_prestart()).or(refused)?;
    Some((warning_event(&reason, failure.to_string()).0, pod_of(step).cloned()))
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

fn transition_events(status: &ValkeyClusterStatus, previous: Option<&ValkeyClusterStatus>) -> Vec<Note> {
    let before = previous.map(|p| p.conditions.as_slice()).unwrap_or_default();

    let mut all = Vec::new();
    if let Some(degraded) = find_condition(&status.conditions, "Degraded")
        .filter(|c| has_changed(c, before) || has_other_lost_primaries(c, before))
    {
        all.push(warning_event(&degraded.reason.as_str().into(), degraded.message.clone()));
    }
    if let Some(note) = refused_users(status, before) {
        // Do not repeat what the event of the worst problem already contains.
        let is_repeated =
            all.iter().any(|(e, _)| e.reason == StatusReason::UserRefused.as_str() && e.note.contains(&note));
        all.extend((!is_repeated).then(|| warning_event(&StatusReason::UserRefused, note)));
    }
    all.extend(notice_events(status, before));
    if let Some(ready) = find_condition(&status.conditions, "Ready").filter(|c| has_changed(c, before)) {
        match (ready.status.as_str(), ready.reason.as_str()) {
            ("True", _) => all.push(normal_event("ClusterReady", ready.message.clone())),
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
fn has_other_lost_primaries(now: &Condition, before: &[Condition]) -> bool {
    let worst_problem = |c: &Condition| c.message.split(';').next().map(str::to_owned);
    now.reason == StatusReason::PrimaryLost.as_str()
        && find_condition(before, &now.type_).map(worst_problem) != Some(worst_problem(now))
}

/// Returns a warning for each new notice, and for each further known fault.
fn notice_events(status: &ValkeyClusterStatus, before: &[Condition]) -> impl Iterator<Item = Note> {
    let reasons = StatusReason::ALL.iter().filter(|reason| reason.severity() == Severity::Notice);
    reasons.filter_map(|reason| {
        let now = find_condition(&status.conditions, reason.as_str())?;
        let has_more = |last: &Condition| now.message.split("; ").any(|part| !last.message.contains(part));
        let is_new = find_condition(before, reason.as_str())
            .is_none_or(|last| *reason == StatusReason::KnownFault && has_more(last));
        is_new.then(|| warning_event(reason, now.message.clone()))
    })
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
