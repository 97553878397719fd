//! How node steps appear in logs and test cases.

use std::fmt;

use super::node::{NodeStep, settings_text};
use super::target::{Clients, Target};
use crate::model::quantity::format_count;

impl fmt::Display for NodeStep {
    /// Omits ACL rules, because they contain password hashes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MigrateSlots { on, to, slots } => write!(f, "migrate {} to {} {slots}", on.pod, to.pod),
            Self::MigrateSlotsByKey { on, to, slots } => {
                write!(f, "migrate by key {} to {} {slots}", on.pod, to.pod)
            }
            Self::RollBackSlots { on, to, slots, .. } => {
                write!(f, "roll back {} to {} {slots}", on.pod, to.pod)
            }
            Self::ClaimImportedSlots { on, from, slots, .. } => {
                write!(f, "claim imported {slots} on {} from {from}", on.pod)
            }
            Self::ClearMigrationState { on, slots } => {
                write!(f, "clear migration state of {slots} on {}", on.pod)
            }
            Self::SwitchTlsMode { on, to } => write!(f, "switch {} to {to}", pod_names(on)),
            Self::Configure { on, settings, .. } | Self::KeepServing { on, settings } => {
                write!(f, "configure {} {}", on.pod, settings_text(settings))
            }
            Self::SetUser { on, user, .. } => write!(f, "user {user} on {}", on.pod),
            Self::RemoveUser { on, user } => write!(f, "remove user {user} on {}", on.pod),
            Self::UpdateReplicationPassword { on } => write!(f, "update replication password on {}", on.pod),
            Self::Library { on, name, from, .. } => f.write_str(&library_text(name, on, from.as_ref())),
            Self::EnableReplication { on } => write!(f, "enable replication on {}", on.pod),
            Self::AssignSlots { on, slots } => write!(f, "slots {} {slots}", on.pod),
            Self::SetEpoch { on, epoch } => write!(f, "epoch {} {epoch}", on.pod),
            Self::RaiseEpochs { on, above } => write!(f, "raise epochs of {} above {above}", pod_names(on)),
            Self::BumpEpoch { on } => write!(f, "bump epoch of {}", on.pod),
            Self::Meet { on, with } => write!(f, "meet {} with {}", on.pod, pod_names(with)),
            Self::Replicate { on, primary } => write!(f, "replicate {} of {primary}", on.pod),
            Self::GuardFork { on, limits, sync } => {
                f.write_str(&fork_guard_text(on, sync.allows_one(), limits.after_fork_failure))
            }
            Self::MarkStale { on, .. } => write!(f, "mark {} as stale", on.pod),
            Self::AcceptStale { on } => write!(f, "accept the stale copy {}", on.pod),
            Self::CompareCopies { on, replicas, .. } => {
                write!(f, "compare {} with {}", pod_names(replicas), on.pod)
            }
            Self::Shutdown { id, .. } => write!(f, "shut down {id}"),
            Self::SetPingInterval { on, ms } => write!(f, "ping every {ms} ms on {}", on.pod),
            Self::HoldWrites { on, .. } => write!(f, "hold writes on {}", on.pod),
            Self::EnableDefrag { on } => write!(f, "enable defragmentation on {}", on.pod),
            Self::PurgeMemory { on } => write!(f, "purge memory of {}", on.pod),
            Self::AdjustMaxmemory { on, to, .. } => {
                write!(f, "maxmemory of {} to {} of {}", on.pod, to.current, to.usual)
            }
            Self::StopBusyPrimary { on, .. } => write!(f, "shut down busy {}", on.pod),
            Self::Retire { on } => write!(f, "retire {}", on.pod),
            Self::CancelRetirement { on } => write!(f, "keep {}", on.pod),
            Self::HandOver { on, from, detach } => f.write_str(&hand_over_text(on, from, detach)),
            Self::AdmitClients { on } => write!(f, "admit clients of {}", on.pod),
            Self::CloseClients { on, which: Clients::All } => write!(f, "close clients of {}", on.pod),
            Self::CloseClients { on, which } => write!(f, "close clients of {} ({which:?})", on.pod),
            Self::AllowTermination { on, only_if: Some(only_if) } => {
                write!(f, "release {} ({only_if:?})", on.pod)
            }
            Self::AllowTermination { on, only_if: None } => write!(f, "release {}", on.pod),
            Self::Forget { id, on } => write!(f, "forget {id} on {}", format_count(on.len(), "node")),
            Self::ForceFailover { on, dead, by, .. } => write!(f, "promote {} for {dead} ({by:?})", on.pod),
            Self::ForgetLostPrimary { id, on, .. } => {
                write!(f, "forget lost primary {id} on {}", format_count(on.len(), "node"))
            }
            Self::ReassignLostSlots { on, slots } => write!(f, "assign lost slots to {} {slots}", on.pod),
            Self::RestoreSlots { on, slots } => write!(f, "restore slots of {} {slots}", on.pod),
        }
    }
}

fn pod_names(targets: &[Target]) -> String {
    targets.iter().map(|t| t.pod.as_str()).collect::<Vec<_>>().join(" ")
}

fn library_text(name: &str, on: &Target, from: Option<&Target>) -> String {
    match from {
        Some(from) => format!("library {name} of {} to {}", from.pod, on.pod),
        None => format!("remove library {name} on {}", on.pod),
    }
}

fn hand_over_text(on: &Target, from: &Target, detach: &[Target]) -> String {
    let detached =
        if detach.is_empty() { String::new() } else { format!(" and detach {}", pod_names(detach)) };
    format!("hand over {} to {}{detached}", from.pod, on.pod)
}

fn fork_guard_text(on: &Target, allows_sync: bool, is_cautious: bool) -> String {
    let purpose = if allows_sync { " for a full sync" } else { "" };
    let caution = if is_cautious { ", cautiously" } else { "" };
    format!("guard the fork of {}{purpose}{caution}", on.pod)
}
