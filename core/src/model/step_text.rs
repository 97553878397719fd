//! Texts of steps for users, metrics, logs, records of failures and test cases.

use std::fmt;

use super::ids::{Fingerprint, PodRef};
use super::step::{Object, Step, Target};

impl Step {
    /// Returns the key under which failures of the step are recorded. It contains the kind of the
    /// step and its object, but no values that change from pass to pass.
    pub fn subject(&self) -> String {
        match self {
            Step::CreatePod { shard, .. } => format!("create in shard {shard}"),
            Step::Configure { on, settings, .. } => {
                let list: Vec<String> = settings.iter().map(|(k, v)| format!("{k}={v}")).collect();
                format!("configure {} {}", on.uid, list.join(" "))
            }
            Step::SaveOriginalSetting { pod: PodRef { uid, .. }, key, .. } => format!("note {uid} {key}"),
            Step::NotifyKubelet { pod: PodRef { uid, .. }, .. } => format!("notify {uid}"),
            Step::SetUser { on, user, rules } => format!("user {} {user} {}", on.uid, rules.join(" ")),
            Step::Library { on, name, .. } => format!("library {name} on {}", on.uid),
            Step::Meet { on, .. } => format!("meet {}", on.uid),
            Step::Forget { id, .. } => format!("forget {id}"),
            Step::MigrateSlots { on, to, .. } => format!("migrate {} to {}", on.uid, to.uid),
            Step::MigrateSlotsByKey { on, to, .. } => format!("migrate keys {} to {}", on.uid, to.uid),
            Step::ClearMigrationState { on, .. } => format!("close on {}", on.uid),
            Step::ClaimImportedSlots { on, from, .. } => format!("claim on {} from {from}", on.uid),
            Step::ForceFailover { dead, .. } => format!("promote for {dead}"),
            Step::ForgetLostPrimary { id, .. } => format!("forget lost {id}"),
            Step::ReassignLostSlots { on, .. } | Step::RestoreSlots { on, .. } => {
                format!("restore {}", on.uid)
            }
            Step::PublishCertificates(_) => "publish certificates".to_owned(),
            Step::PurgeKeys { shape, .. } => format!("purge for {shape}"),
            Step::SwitchTlsMode { on, to } => {
                let list: Vec<&str> = on.iter().map(|t| t.uid.as_str()).collect();
                format!("switch {} to {to}", list.join(" "))
            }
            Step::MarkFormed
            | Step::Apply(_)
            | Step::RotatePasswords
            | Step::DropPreviousPassword
            | Step::RemoveUser { .. }
            | Step::UpdateReplicationPassword { .. }
            | Step::DeletePod { .. }
            | Step::SetGate { .. }
            | Step::SetRole { .. }
            | Step::SetAntiAffinityLabel { .. }
            | Step::SetMetadata { .. }
            | Step::EnableReplication { .. }
            | Step::AssignSlots { .. }
            | Step::SetEpoch { .. }
            | Step::Replicate { .. }
            | Step::GuardFork { .. }
            | Step::MarkStale { .. }
            | Step::AcceptStale { .. }
            | Step::Shutdown { .. }
            | Step::Retire { .. }
            | Step::CancelRetirement { .. }
            | Step::HandOver { .. }
            | Step::AllowTermination { .. } => self.to_string(),
        }
    }

    /// Returns the short name for metrics and events. The set of names is fixed.
    pub fn kind(&self) -> &'static str {
        match self {
            Step::MarkFormed => "Latch",
            Step::Apply(_) => "Apply",
            Step::PublishCertificates(_) => "Certify",
            Step::CreatePod { .. } => "CreatePod",
            Step::DeletePod { .. } => "DeletePod",
            Step::SetGate { .. } => "SetGate",
            Step::SaveOriginalSetting { .. } => "Note",
            Step::NotifyKubelet { .. } => "Nudge",
            Step::SetRole { .. } => "SetRole",
            Step::SetAntiAffinityLabel { .. } => "SetApart",
            Step::SetMetadata { .. } => "SetMetadata",
            Step::MigrateSlots { .. } => "Migrate",
            Step::MigrateSlotsByKey { .. } => "Carry",
            Step::ClearMigrationState { .. } => "Close",
            Step::ClaimImportedSlots { .. } => "Inherit",
            Step::PurgeKeys { .. } => "Purge",
            Step::SwitchTlsMode { .. } => "Switch",
            Step::Configure { .. } => "Configure",
            Step::SetUser { .. } => "SetUser",
            Step::RemoveUser { .. } => "RemoveUser",
            Step::UpdateReplicationPassword { .. } => "LogIn",
            Step::Library { .. } => "Library",
            Step::RotatePasswords => "Renew",
            Step::DropPreviousPassword => "Settle",
            Step::EnableReplication { .. } => "Admit",
            Step::AssignSlots { .. } => "AssignSlots",
            Step::SetEpoch { .. } => "SetEpoch",
            Step::Meet { .. } => "Meet",
            Step::Replicate { .. } => "Replicate",
            Step::GuardFork { .. } => "GuardFork",
            Step::MarkStale { .. } => "MarkStale",
            Step::AcceptStale { .. } => "AcceptStale",
            Step::Shutdown { .. } => "Shutdown",
            Step::Retire { .. } => "Retire",
            Step::CancelRetirement { .. } => "Keep",
            Step::HandOver { .. } => "HandOver",
            Step::AllowTermination { .. } => "Release",
            Step::Forget { .. } => "Forget",
            Step::ForceFailover { .. } => "Promote",
            Step::ForgetLostPrimary { .. } => "Abandon",
            Step::ReassignLostSlots { .. } => "Restore",
            Step::RestoreSlots { .. } => "RestoreSlots",
        }
    }

    /// Returns what the step does, as the subject of a sentence for users. It has no values that
    /// change from pass to pass.
    pub fn activity(&self) -> String {
        let what = match self {
            Step::MarkFormed => "Recording the start of the formation",
            Step::Apply(Object::Secret) | Step::RotatePasswords | Step::DropPreviousPassword => {
                "Writing the Secret of the system users"
            }
            Step::Apply(Object::ConfigMap) => "Writing the ConfigMap",
            Step::Apply(Object::Service) => "Writing the Services",
            Step::Apply(Object::Policy) => "Writing the NetworkPolicy",
            Step::Apply(Object::Budget) => "Writing the PodDisruptionBudget",
            Step::PublishCertificates(_) => "Writing the Secret with the certificates of the nodes",
            Step::CreatePod { .. } => "Creating Pod",
            Step::DeletePod { .. } => "Deleting Pod",
            Step::SetGate { .. } => "Setting the readiness gate of",
            Step::SaveOriginalSetting { .. }
            | Step::NotifyKubelet { .. }
            | Step::SetRole { .. }
            | Step::SetAntiAffinityLabel { .. }
            | Step::SetMetadata { .. } => "Changing the labels or annotations of",
            Step::MigrateSlots { .. } | Step::MigrateSlotsByKey { .. } => "Migrating slots from",
            Step::ClearMigrationState { .. } | Step::ClaimImportedSlots { .. } => {
                "Ending a slot migration on"
            }
            Step::PurgeKeys { .. } => "Deleting all keys",
            Step::SwitchTlsMode { .. } => "Switching between plain text and TLS",
            Step::Configure { .. } => "Changing settings of",
            Step::SetUser { .. } | Step::RemoveUser { .. } | Step::UpdateReplicationPassword { .. } => {
                "Changing users of"
            }
            Step::Library { .. } => "Changing a function library of",
            Step::EnableReplication { .. } | Step::Replicate { .. } => "Starting replication on",
            Step::AssignSlots { .. } | Step::ReassignLostSlots { .. } | Step::RestoreSlots { .. } => {
                "Assigning slots to"
            }
            Step::SetEpoch { .. } => "Setting the config epoch of",
            Step::Meet { .. } => "Introducing other nodes to",
            Step::GuardFork { .. } => "Preparing a copy of",
            Step::MarkStale { .. } | Step::Retire { .. } => "Retiring",
            Step::AcceptStale { .. } | Step::CancelRetirement { .. } => "Ending the retirement of",
            Step::Shutdown { .. } => "Shutting down a node without a Pod",
            Step::HandOver { .. } | Step::ForceFailover { .. } => "Failing over to",
            Step::AllowTermination { .. } => "Allowing the termination of",
            Step::Forget { .. } | Step::ForgetLostPrimary { .. } => "Forgetting a removed node",
        };
        self.member().map_or_else(|| what.to_owned(), |(pod, _)| format!("{what} {pod}"))
    }
}

fn pods(of: &[Target]) -> String {
    of.iter().map(|t| t.pod.as_str()).collect::<Vec<_>>().join(" ")
}

fn library(name: &str, on: &Target, from: Option<&Target>) -> String {
    match from {
        Some(from) => format!("library {name} of {} to {}", from.pod, on.pod),
        None => format!("remove library {name} on {}", on.pod),
    }
}

fn guard(on: &Target, allows_sync: bool, is_cautious: bool) -> String {
    let purpose = if allows_sync { " for a full sync" } else { "" };
    let care = if is_cautious { ", cautiously" } else { "" };
    format!("guard the fork of {}{purpose}{care}", on.pod)
}

impl fmt::Display for Step {
    /// Writes the text that logs and test cases show.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::MarkFormed => write!(f, "mark formed"),
            Step::Apply(object) => write!(f, "apply {object:?}"),
            Step::PublishCertificates(given) => {
                let list: Vec<&str> = given.now.authorities.iter().map(Fingerprint::as_str).collect();
                let kept = if given.before.is_some() { ", former files stay" } else { "" };
                write!(f, "publish certificate {} by {}{kept}", given.now.leaf, list.join(" "))
            }
            Step::CreatePod { name, worker: Some(worker), demands, .. } => {
                write!(f, "create {name} on {worker}{demands}")
            }
            Step::CreatePod { name, demands, .. } => write!(f, "create {name}{demands}"),
            Step::DeletePod { pod: PodRef { name, .. }, only_if } => write!(f, "delete {name} ({only_if:?})"),
            Step::SetGate { pod: PodRef { name, .. }, ready } => write!(f, "gate {name} {ready}"),
            Step::SaveOriginalSetting { pod: PodRef { name, .. }, key, before } => match before {
                Some(value) => write!(f, "note {name} {key} was {value:?}"),
                None => write!(f, "note {name} {key} is as it was"),
            },
            Step::NotifyKubelet { pod: PodRef { name, .. }, of } => {
                write!(f, "notify the kubelet of {name} about {of}")
            }
            Step::SetRole { pod: PodRef { name, .. }, leads } => {
                write!(f, "role {name} {}", if *leads { "primary" } else { "none" })
            }
            Step::SetAntiAffinityLabel { pod: PodRef { name, .. }, counts } => {
                write!(f, "anti-affinity label {name} {counts}")
            }
            Step::SetMetadata { pod: PodRef { name, .. }, given } => {
                write!(f, "set metadata of {name} {given}")
            }
            Step::MigrateSlots { on, to, slots } => write!(f, "migrate {} to {} {slots}", on.pod, to.pod),
            Step::MigrateSlotsByKey { on, to, slots } => {
                write!(f, "migrate by key {} to {} {slots}", on.pod, to.pod)
            }
            Step::ClaimImportedSlots { on, from, slots, .. } => {
                write!(f, "claim imported {slots} on {} from {from}", on.pod)
            }
            Step::ClearMigrationState { on, slots } => {
                write!(f, "clear migration state of {slots} on {}", on.pod)
            }
            Step::PurgeKeys { on, shape } => write!(f, "purge {} primaries for {shape}", on.len()),
            Step::SwitchTlsMode { on, to } => write!(f, "switch {} to {to}", pods(on)),
            Step::Configure { on, settings, .. } => {
                let list: Vec<String> = settings.iter().map(|(k, v)| format!("{k}={v}")).collect();
                write!(f, "configure {} {}", on.pod, list.join(" "))
            }
            // Without the rules, because they contain password hashes.
            Step::SetUser { on, user, .. } => write!(f, "user {user} on {}", on.pod),
            Step::RemoveUser { on, user } => write!(f, "remove user {user} on {}", on.pod),
            Step::UpdateReplicationPassword { on } => write!(f, "update replication password on {}", on.pod),
            Step::Library { on, name, from, .. } => f.write_str(&library(name, on, from.as_ref())),
            Step::RotatePasswords => write!(f, "rotate passwords"),
            Step::DropPreviousPassword => write!(f, "drop previous password"),
            Step::EnableReplication { on } => write!(f, "enable replication on {}", on.pod),
            Step::AssignSlots { on, slots } => write!(f, "slots {} {slots}", on.pod),
            Step::SetEpoch { on, epoch } => write!(f, "epoch {} {epoch}", on.pod),
            Step::Meet { on, with } => write!(f, "meet {} with {}", on.pod, pods(with)),
            Step::Replicate { on, primary } => write!(f, "replicate {} of {primary}", on.pod),
            Step::GuardFork { on, limits, sync_except } => {
                f.write_str(&guard(on, sync_except.is_some(), limits.cautious))
            }
            Step::MarkStale { on, .. } => write!(f, "mark {} as stale", on.pod),
            Step::AcceptStale { on } => write!(f, "accept the stale copy {}", on.pod),
            Step::Shutdown { id, .. } => write!(f, "shut down {id}"),
            Step::Retire { on } => write!(f, "retire {}", on.pod),
            Step::CancelRetirement { on } => write!(f, "keep {}", on.pod),
            Step::HandOver { on, from } => write!(f, "hand over {} to {}", from.pod, on.pod),
            Step::AllowTermination { on, only_if: Some(only_if) } => {
                write!(f, "release {} ({only_if:?})", on.pod)
            }
            Step::AllowTermination { on, only_if: None } => write!(f, "release {}", on.pod),
            Step::Forget { id, on } => write!(f, "forget {id} on {} nodes", on.len()),
            Step::ForceFailover { on, dead, by, .. } => write!(f, "promote {} for {dead} ({by:?})", on.pod),
            Step::ForgetLostPrimary { id, on, .. } => {
                write!(f, "forget lost primary {id} on {} nodes", on.len())
            }
            Step::ReassignLostSlots { on, slots } => write!(f, "assign lost slots to {} {slots}", on.pod),
            Step::RestoreSlots { on, slots } => write!(f, "restore slots of {} {slots}", on.pod),
        }
    }
}
