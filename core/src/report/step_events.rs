//! Events for executed steps: one per kind of step, plus warnings for rejected steps.

use std::collections::{BTreeMap, BTreeSet};

use super::event_notes::{EventWithPod, event_note, normal_event, warning_event};
use super::failed_steps::actionable_reason;
use super::names::event_reason;
use crate::api::StatusReason;
use crate::model::quantity::format_count;
use crate::model::step::DeletionPrecondition;
use crate::model::transfer::Work;
use crate::model::{
    ApiStep, NodeStep, Object, Outcome, PodName, PodRef, Proposal, Reason, Step, StepFailure, StepResult,
    Target, TlsMode,
};
use crate::plan::record::FinishedPass;

/// Maximum length in bytes of the object list in an event message, so that the whole message fits.
const MAX_LIST_BYTES: usize = 900;

/// The parts of one event that covers all steps of a kind: the message prefix, the changed objects, and the Pod
/// if exactly one was affected.
type StepsOfKind = (&'static str, Vec<String>, Option<PodName>);

/// Returns one event per kind of step, listing all affected objects. Batching matters because a large
/// cluster changes many objects at once.
pub(super) fn step_events(pass: &FinishedPass<'_>) -> Vec<EventWithPod> {
    let mut kinds: BTreeMap<(usize, &str), StepsOfKind> = BTreeMap::new();
    for result in pass.results.iter().filter(|result| result.outcome == Outcome::Done) {
        if let Some((rank, reason, prefix, subject)) = event_for_step(&result.proposal, !pass.last.formed) {
            let (_, items, pod) = kinds.entry((rank, reason)).or_insert((prefix, Vec::new(), None));
            if !items.contains(&subject) {
                items.push(subject);
            }
            *pod = pod_of(&result.proposal.step).cloned().filter(|_| items.len() == 1);
        }
    }
    let to_event = |((_, reason), (prefix, items, pod)): (_, StepsOfKind)| {
        (event_note(false, reason, format!("{prefix} {}", list_within_limit(&items))), pod)
    };
    kinds.into_iter().map(to_event).collect()
}

/// Returns summary events that count the formation steps. They use the same event reasons as the valkey-io
/// project's operator.
pub(super) fn formation_events(pass: &FinishedPass<'_>) -> impl Iterator<Item = EventWithPod> {
    let count = |predicate: fn(&Step) -> bool| {
        pass.succeeded().filter(|s| predicate(s)).filter_map(pod_of).collect::<BTreeSet<_>>().len()
    };
    let introduced = count(|s| matches!(s, Step::Node(NodeStep::Meet { .. })));
    let primaries = count(|s| matches!(s, Step::Node(NodeStep::AssignSlots { .. })));
    let replicas = count(|s| matches!(s, Step::Node(NodeStep::Replicate { .. })));
    let secrets = usize::from(
        !pass.last.formed && pass.succeeded().any(|s| *s == Step::Api(ApiStep::Apply(Object::Secret))),
    );
    let all = [
        (secrets, event_reason::INTERNAL_SECRETS_CREATED, "Created the system user passwords".to_owned()),
        (
            introduced,
            event_reason::CLUSTER_MEET_BATCH,
            format!("Introduced nodes to the cluster: {introduced}"),
        ),
        (primaries, event_reason::PRIMARIES_CREATED, format!("Assigned slots to new primaries: {primaries}")),
        (
            replicas,
            event_reason::REPLICAS_ATTACHED,
            format!("Attached replicas to their primaries: {replicas}"),
        ),
    ];
    all.into_iter().filter(|(count, ..)| *count > 0).map(|(_, reason, note)| normal_event(reason, note))
}

/// Joins as many items as fit in an event, followed by "and N more".
fn list_within_limit(items: &[String]) -> String {
    let mut text = String::new();
    for (index, item) in items.iter().enumerate() {
        if index > 0 && text.len() + item.len() > MAX_LIST_BYTES {
            return format!("{text} and {} more", items.len() - index);
        }
        text = if index == 0 { item.clone() } else { format!("{text}, {item}") };
    }
    text
}

/// The event's sort order within the pass, its reason, the message prefix, and the affected object.
type StepEvent = (usize, &'static str, &'static str, String);

/// Returns the event for a step; `None` for steps that users do not need to know about.
fn event_for_step(proposal: &Proposal, is_new_cluster: bool) -> Option<StepEvent> {
    match &proposal.step {
        Step::Api(step) => event_for_api_step(step, proposal, is_new_cluster),
        Step::Node(step) => event_for_node_step(step, proposal),
    }
}

/// Returns a `StepEvent` for a Kubernetes step. The leading number sorts the events of a pass, lowest first.
fn event_for_api_step(step: &ApiStep, proposal: &Proposal, is_new_cluster: bool) -> Option<StepEvent> {
    let prefix = if is_new_cluster { "Created the" } else { "Updated the" };
    Some(match step {
        ApiStep::Apply(object) => {
            (0, event_reason_for_object(*object, is_new_cluster)?, prefix, format!("{object:?}"))
        }
        ApiStep::ApplyService { name, .. } => {
            (0, event_reason::SERVICE_WRITTEN, "Applied Services", name.clone())
        }
        ApiStep::DeleteService { name } => {
            (8, event_reason::SERVICE_DELETED, "Deleted Services", name.clone())
        }
        ApiStep::PublishCertificates(_) => {
            (0, event_reason::CERTIFICATES_GIVEN, "Published node certificates:", proposal.note.clone())
        }
        ApiStep::CreatePod { name, .. } => (1, event_reason::POD_CREATED, "Created", name.to_string()),
        ApiStep::CompleteResize { pod } => {
            (1, event_reason::POD_RESIZED, "Resized in place:", pod.name.to_string())
        }
        ApiStep::RotatePasswords => {
            (0, event_reason::PASSWORDS_RENEWED, "Updated the system users Secret:", proposal.note.clone())
        }
        ApiStep::WriteUserSecret { user, .. } => (
            0,
            event_reason::USER_SECRET_WRITTEN,
            "Wrote the Secret for",
            format!("{user} ({})", proposal.note),
        ),
        ApiStep::DropPreviousPassword => {
            (6, event_reason::PASSWORDS_SETTLED, "Completed password rotation:", proposal.note.clone())
        }
        ApiStep::DeletePod { pod: PodRef { name, .. }, only_if: DeletionPrecondition::Retired { .. } } => {
            (7, event_reason::POD_RETIRED, "Deleted retired replicas:", name.to_string())
        }
        ApiStep::DeletePod { pod: PodRef { name, .. }, .. } => {
            (8, event_reason::POD_DELETED, "Deleted", format!("{name} ({})", proposal.note))
        }
        ApiStep::StartTransfer(task) => match &task.work {
            Work::Backup { .. } => {
                (9, event_reason::BACKUP_STARTED, "Started a backup:", proposal.note.clone())
            }
            Work::Verify { name, .. } => {
                (9, event_reason::VERIFICATION_STARTED, "Started verifying backup", name.clone())
            }
            Work::CheckRewind { to, .. } => {
                (9, event_reason::VERIFICATION_STARTED, "Started checking a rewind to", to.rfc_3339())
            }
            // The `ContinuousBackupReady` condition reports when the journal is recording.
            Work::Journal { .. } => return None,
            Work::Restore { .. } | Work::LoadFiles(_) | Work::Import(_) => {
                (9, event_reason::RESTORE_STARTED, "Started loading slots", task.slots.to_string())
            }
        },
        ApiStep::MarkFormed
        | ApiStep::RecordInSync(_)
        | ApiStep::RouteService { .. }
        | ApiStep::PublishUnready { .. }
        | ApiStep::StopTransfer { .. }
        | ApiStep::CutOver { .. }
        | ApiStep::PurgeKeys { .. }
        | ApiStep::ResizePod { .. }
        | ApiStep::BorrowMemory { .. }
        | ApiStep::ReturnMemory { .. }
        | ApiStep::SetGate { .. }
        | ApiStep::SaveOriginalSetting { .. }
        | ApiStep::NotifyKubelet { .. }
        | ApiStep::SetRole { .. }
        | ApiStep::SetAntiAffinityLabel { .. }
        | ApiStep::SetMetadata { .. } => return None,
    })
}

fn event_for_node_step(step: &NodeStep, proposal: &Proposal) -> Option<StepEvent> {
    let Proposal { why, note, .. } = proposal;
    let noted = |on: &Target| format!("{} ({note})", on.pod);
    Some(match step {
        NodeStep::Meet { on, with } => meet_event(on, with.len()),
        NodeStep::AssignSlots { on, slots } => {
            (3, event_reason::PRIMARY_CREATED, "Assigned slots:", format!("{slots} to {}", on.pod))
        }
        NodeStep::Replicate { on, .. } => {
            let subject = format!("{} in shard {}", on.pod, on.shard);
            (4, event_reason::REPLICA_CREATED, "Started replication:", subject)
        }
        NodeStep::SwitchTlsMode { on, to } if *why == Reason::Settings => tls_switch_event(on.len(), *to),
        NodeStep::Configure { on, settings, .. } if *why == Reason::Settings => {
            settings_event(on, &setting_names(settings))
        }
        NodeStep::AdjustMaxmemory { on, to, .. } if !to.is_lowered() => settings_event(on, "maxmemory"),
        NodeStep::SetUser { on, user, .. } => {
            (5, event_reason::USERS_APPLIED, "Configured users:", format!("{user} ({})", on.pod))
        }
        NodeStep::RemoveUser { on, user } => {
            (5, event_reason::USERS_REMOVED, "Removed users:", format!("{user} ({})", on.pod))
        }
        NodeStep::HandOver { on, from, .. } => {
            let subject = format!("{} to {}", from.pod, noted(on));
            (5, event_reason::HAND_OVER_STARTED, "Planned failover:", subject)
        }
        NodeStep::MarkStale { on, .. } => {
            (1, event_reason::REPLICA_STALE, "Replacing stale replicas:", noted(on))
        }
        NodeStep::Shutdown { id, .. } => {
            (6, event_reason::PODLESS_NODE_STOPPED, "Shut down", format!("node {id}"))
        }
        NodeStep::StopBusyPrimary { on, .. } => {
            (6, event_reason::BUSY_PRIMARY_STOPPED, "Shut down", noted(on))
        }
        NodeStep::AllowTermination { on, .. } => {
            (7, event_reason::POD_RELEASED, "Allowed termination of", on.pod.to_string())
        }
        // Omit the slot count. It is in the status, and every new value would create a separate event.
        NodeStep::MigrateSlots { on, to, .. } | NodeStep::MigrateSlotsByKey { on, to, .. } => {
            let subject = format!("from shard {} to shard {}", on.shard, to.shard);
            (5, event_reason::SLOTS_MIGRATING, "Migrating slots", subject)
        }
        NodeStep::RollBackSlots { on, to, .. } => {
            let subject = format!("from shard {} to shard {}", on.shard, to.shard);
            (5, event_reason::SLOTS_ROLLED_BACK, "Rolled back the stalled migration", subject)
        }
        NodeStep::Forget { id, .. } | NodeStep::ForgetLostPrimary { id, .. } => {
            (6, event_reason::STALE_NODE_FORGOTTEN, "Forgot", format!("node {id}"))
        }
        NodeStep::ForceFailover { on, .. } => {
            let subject = format!("{} in shard {} ({note})", on.pod, on.shard);
            (0, event_reason::FAILOVER_FORCED, "Forced failover:", subject)
        }
        NodeStep::ReassignLostSlots { .. }
        | NodeStep::CloseClients { .. }
        | NodeStep::AdmitClients { .. }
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
        | NodeStep::SetPingInterval { .. }
        | NodeStep::HoldWrites { .. }
        | NodeStep::EnableDefrag { .. }
        | NodeStep::PurgeMemory { .. }
        | NodeStep::AdjustMaxmemory { .. }
        | NodeStep::BumpEpoch { .. }
        | NodeStep::RaiseEpochs { .. }
        | NodeStep::GuardFork { .. }
        | NodeStep::AcceptStale { .. }
        | NodeStep::CompareCopies { .. }
        | NodeStep::Retire { .. }
        | NodeStep::CancelRetirement { .. } => return None,
    })
}

fn meet_event(on: &Target, nodes: usize) -> StepEvent {
    (2, event_reason::CLUSTER_MEET, "Introduced", format!("{} to {}", on.pod, format_count(nodes, "node")))
}

fn settings_event(on: &Target, names: &str) -> StepEvent {
    (5, event_reason::SETTINGS_APPLIED, "Applied without restart:", format!("{names} ({})", on.pod))
}

fn tls_switch_event(nodes: usize, to: TlsMode) -> StepEvent {
    let (reason, prefix) = match to {
        TlsMode::Tls => (event_reason::TLS_SWITCHED_ON, "Enabled TLS on"),
        TlsMode::Plain => (event_reason::TLS_SWITCHED_OFF, "Disabled TLS on"),
    };
    (5, reason, prefix, format_count(nodes, "node"))
}

fn event_reason_for_object(object: Object, is_new_cluster: bool) -> Option<&'static str> {
    Some(match (object, is_new_cluster) {
        // Disruption budgets only change along with the shards, which have their own events.
        (Object::Budget | Object::Endpoints, _) => return None,
        (Object::Secret, true) => event_reason::SECRET_CREATED,
        (Object::Secret, false) => event_reason::SECRET_UPDATED,
        (Object::ConfigMap, true) => event_reason::CONFIG_MAP_CREATED,
        (Object::ConfigMap, false) => event_reason::CONFIG_MAP_UPDATED,
        (Object::Service, true) => event_reason::SERVICE_CREATED,
        (Object::Service, false) => event_reason::SERVICE_UPDATED,
        (Object::Policy, true) => event_reason::NETWORK_POLICY_CREATED,
        (Object::Policy, false) => event_reason::NETWORK_POLICY_UPDATED,
    })
}

/// Returns the Pod that the step changes, if there is exactly one.
fn pod_of(step: &Step) -> Option<&PodName> {
    match step {
        Step::Api(
            ApiStep::CreatePod { name, .. }
            | ApiStep::DeletePod { pod: PodRef { name, .. }, .. }
            | ApiStep::CompleteResize { pod: PodRef { name, .. } }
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
            | NodeStep::StopBusyPrimary { on: Target { pod, .. }, .. }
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

/// Returns a warning for steps that Kubernetes rejects, and for settings and users that a node rejects.
/// Other failures are normal during changes and are only logged.
pub(super) fn failure_event(result: &StepResult) -> Option<EventWithPod> {
    let Outcome::Failed(error) = &result.outcome else { return None };
    let step = &result.proposal.step;
    let is_setting =
        matches!(step, Step::Node(NodeStep::Configure { .. })) && result.proposal.why == Reason::Settings;
    let is_user = matches!(step, Step::Node(NodeStep::SetUser { .. }));
    let node_rejection =
        is_setting.then_some(StatusReason::SettingFailed).or(is_user.then_some(StatusReason::UserFailed));
    let failure = StepFailure::new(step, error);
    let reason = actionable_reason(&failure).filter(|_| !step.creates_optional_pod()).or(node_rejection)?;
    Some((warning_event(&reason, failure.to_string()).0, pod_of(step).cloned()))
}
