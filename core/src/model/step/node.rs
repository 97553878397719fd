//! Steps that are commands to Valkey nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::preconditions::{DeletionPrecondition, FailoverBasis};
use super::target::{Clients, Target};
use crate::model::full_sync::SyncPermission;
use crate::model::functions::LibraryDigest;
use crate::model::ids::{NodeId, PodName, Shard};
use crate::model::memory_pressure::lowered_maxmemory::Maxmemory;
use crate::model::pacing::ForkLimits;
use crate::model::slots::Slots;
use crate::model::tls_mode::TlsMode;

/// A step that sends commands to Valkey nodes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum NodeStep {
    /// Starts an atomic slot migration, which needs Valkey 9.0 or later and a single database on both ends,
    /// and a target that cannot evict keys.
    MigrateSlots {
        /// The current owner.
        on: Target,
        /// The new owner.
        to: Target,
        /// The slots.
        slots: Slots,
    },
    /// Migrates slots key by key for a limited time, starting with partly migrated slots. Used when
    /// an atomic migration is unavailable or unsafe.
    MigrateSlotsByKey {
        /// The current owner.
        on: Target,
        /// The new owner.
        to: Target,
        /// The slots.
        slots: Slots,
    },
    /// Returns the keys of partly migrated slots to their owner, and ends their migration.
    RollBackSlots {
        /// The owner.
        on: Target,
        /// The target of the migration.
        to: Target,
        /// The slots.
        slots: Slots,
        /// A slot is not rolled back if the target already holds more than this many bytes of it.
        max_bytes: u64,
    },
    /// Assigns slots to the target of their key-by-key migration, because the source and all its
    /// replicas are dead.
    ///
    /// The keys that have already arrived are all that is left of these slots. If the source were
    /// forgotten first, Valkey would cancel the migration and leave the slots without an owner.
    ClaimImportedSlots {
        /// The target of the migration.
        on: Target,
        /// The dead source.
        from: NodeId,
        /// The last known address of the source.
        at: Option<IpAddr>,
        /// The slots.
        slots: Slots,
    },
    /// Clears key-by-key migration state that exists only on replicas, or on a primary that inherited it as a
    /// replica. Such state arises when the sender of a `CLUSTER SETSLOT` disconnects: the primary may then have
    /// replicated the command without executing it itself (measured on Valkey 8.0.1, 8.1.1 and 9.1.2).
    ClearMigrationState {
        /// The primary.
        on: Target,
        /// The slots.
        slots: Slots,
    },
    /// Switches nodes between plain text and TLS, all at the same time: nodes in different modes
    /// cannot connect to each other.
    SwitchTlsMode {
        /// The nodes.
        on: Vec<Target>,
        /// The new mode.
        to: TlsMode,
    },
    /// Changes settings of a running node and reads them back.
    Configure {
        /// The node.
        on: Target,
        /// Names and values of the settings.
        settings: BTreeMap<String, String>,
        /// Apply only while the node has no keys, because the values are suitable only for an empty
        /// cluster.
        only_empty: bool,
    },
    /// Enables the node's ACL user for replication, so that the node can take part in replication.
    EnableReplication {
        /// The node.
        on: Target,
    },
    /// Sets a user on a running node and reads it back. The rules replace all earlier ones; either
    /// all are accepted or none.
    SetUser {
        /// The node.
        on: Target,
        /// The user.
        user: String,
        /// The rules, with passwords as SHA-256 hashes.
        rules: Vec<String>,
    },
    /// Removes a user and closes its connections.
    RemoveUser {
        /// The node.
        on: Target,
        /// The user.
        user: String,
    },
    /// Updates the password that a replica sends to its primary. Open connections are kept.
    UpdateReplicationPassword {
        /// The node.
        on: Target,
    },
    /// Copies one function library from another slot owner to a node, or deletes it there.
    Library {
        /// The node.
        on: Target,
        /// The library.
        name: String,
        /// The library's digest on the node at planning time; `None` if it was not loaded.
        was: Option<LibraryDigest>,
        /// The node that has the desired version; `None` deletes the library.
        from: Option<Target>,
    },
    /// Assigns unowned slots to a node.
    AssignSlots {
        /// The node.
        on: Target,
        /// The slots.
        slots: Slots,
    },
    /// Sets the first config epoch of a node that has not joined the cluster.
    SetEpoch {
        /// The node.
        on: Target,
        /// The epoch, unique in the cluster.
        epoch: u64,
    },
    /// Lets a node keep accepting writes, by resetting its fence (`min-replicas-to-write`) or by suspending its
    /// node timeout while there is no majority of primaries. Also restores that timeout afterwards.
    KeepServing {
        /// The node.
        on: Target,
        /// The settings to apply.
        settings: BTreeMap<String, String>,
    },
    /// Sets `cluster-ping-interval`.
    SetPingInterval {
        /// The node.
        on: Target,
        /// The interval, in milliseconds.
        ms: u32,
    },
    /// Pauses writes on a replica, in case Valkey elects it before its primary has stopped accepting them, or on a
    /// stopping primary, so that its successor catches up.
    HoldWrites {
        /// The node.
        on: Target,
        /// The length of the pause, in milliseconds.
        ms: u64,
    },
    /// Enables active defragmentation. It also succeeds if the node's build does not support that.
    EnableDefrag {
        /// The node.
        on: Target,
    },
    /// Makes a node's allocator return its free pages to the kernel.
    PurgeMemory {
        /// The node.
        on: Target,
    },
    /// Lowers `maxmemory` under memory pressure, or raises it again afterwards.
    AdjustMaxmemory {
        /// The node.
        on: Target,
        /// The new value, and the one to restore later.
        to: Maxmemory,
        /// The step is skipped if the node has less resident memory than this many bytes by now.
        min_resident: u64,
    },
    /// Shuts down a terminating primary that is stuck in a script, so that a replica can take over.
    StopBusyPrimary {
        /// The primary. Its ID is the one that its peers list, because it answers no query.
        on: Target,
        /// A replica that has the data.
        replica: Target,
        /// The replica's offset at planning time. If it is lower by now, its data has been replaced.
        offset: u64,
    },
    /// Gives a primary a config epoch above all others.
    BumpEpoch {
        /// The primary.
        on: Target,
    },
    /// Raises the primaries' config epochs one by one until all exceed `above`.
    RaiseEpochs {
        /// The primaries.
        on: Vec<Target>,
        /// The highest epoch that an election on the other side of a partition could produce.
        above: u64,
    },
    /// Sends `CLUSTER MEET` to a node, so that it joins other nodes.
    Meet {
        /// The node that receives the command.
        on: Target,
        /// The nodes to join.
        with: Vec<Target>,
    },
    /// Makes a node replicate from a primary.
    Replicate {
        /// The node.
        on: Target,
        /// The primary's node ID.
        primary: NodeId,
    },
    /// Starts or renews a primary's fork guard. The guard stops by itself when the transfer finishes.
    GuardFork {
        /// The primary.
        on: Target,
        /// The memory limits that the fork must stay within.
        limits: ForkLimits,
        /// Whether the guard also allows a full sync.
        sync: SyncPermission,
    },
    /// Marks a replica as stale, so that it cannot be elected and requests no more syncs.
    MarkStale {
        /// The replica.
        on: Target,
        /// The replica's primary, which disconnects the replica if it is waiting for a fork.
        primary: Target,
        /// Whether the replica may have data that its primary lacks, as after a forced failover or a rewind. Such a
        /// node is stale regardless of its link state. Any other replica is only marked if it is still waiting for a fork.
        has_diverged: bool,
    },
    /// Removes the stale mark from a copy that has become a primary, accepting the loss of its missing
    /// writes.
    AcceptStale {
        /// The node.
        on: Target,
    },
    /// Compares the key counts of replicas with their primary's. Briefly pauses writes if the primary is busy.
    CompareCopies {
        /// The primary.
        on: Target,
        /// The replicas.
        replicas: Vec<Target>,
        /// The replicas without whose result the step is skipped.
        required: BTreeSet<NodeId>,
    },
    /// Shuts down a node whose Pod no longer exists.
    Shutdown {
        /// The node ID.
        id: NodeId,
        /// The node's address.
        at: IpAddr,
    },
    /// Retires a replica: it cannot be elected any more. Can be undone.
    Retire {
        /// The node.
        on: Target,
    },
    /// Undoes the retirement of a replica.
    CancelRetirement {
        /// The node.
        on: Target,
    },
    /// Performs a planned failover: promotes a replica while the current primary pauses writes, so that
    /// no write is lost.
    HandOver {
        /// The new primary.
        on: Target,
        /// The current primary.
        from: Target,
        /// The departing members that have too little memory to replicate from the new primary. They are marked as
        /// stale and disconnected before clients resume writing.
        detach: Vec<Target>,
    },
    /// Closes application connections.
    CloseClients {
        /// The node.
        on: Target,
        /// Which connections to close.
        which: Clients,
    },
    /// Re-enables the users that a planned failover temporarily disabled. A failover disables them if the clients
    /// are standalone, meaning not cluster-aware.
    AdmitClients {
        /// The node.
        on: Target,
    },
    /// Lets the node in a terminating Pod exit, by releasing its preStop hook. Cannot be undone.
    AllowTermination {
        /// The node.
        on: Target,
        /// Condition that must still hold; `None` if the whole cluster is deleted.
        only_if: Option<DeletionPrecondition>,
    },
    /// Promotes a replica to replace a dead primary, without waiting for Valkey's own election.
    ForceFailover {
        /// The replica.
        on: Target,
        /// The dead primary.
        dead: NodeId,
        /// Listed address of the primary.
        at: Option<IpAddr>,
        /// Why the failover may be forced.
        by: FailoverBasis,
        /// The replica's offset when it was last seen in sync. If the current offset is lower, its data
        /// has since been replaced.
        offset: u64,
        /// The nodes to query when rechecking the preconditions, including all of the primary's other
        /// replicas.
        witnesses: Vec<Target>,
    },
    /// Forgets a dead node that is still listed with slots. This is needed if no copy of its data is left, or if
    /// its claim to the slots keeps its successor from taking them over.
    ForgetLostPrimary {
        /// The dead node's ID.
        id: NodeId,
        /// Listed address of the dead node.
        at: Option<IpAddr>,
        /// The nodes that must forget it.
        on: Vec<Target>,
    },
    /// Assigns the slots of a lost shard to a member, and makes all other nodes accept it as the owner.
    ReassignLostSlots {
        /// The node.
        on: Target,
        /// The slots.
        slots: Slots,
    },
    /// Gives a primary back the slots that it has dropped but that its peers still attribute to it.
    RestoreSlots {
        /// The node.
        on: Target,
        /// The slots.
        slots: Slots,
    },
    /// Makes all nodes forget a dead node.
    Forget {
        /// The dead node's ID.
        id: NodeId,
        /// The nodes that must forget it. The list is shared between steps, because a large cluster may
        /// have many dead nodes.
        on: Arc<[Target]>,
    },
}

impl NodeStep {
    /// Returns the Pod on which the step acts, with its shard; `None` if there is not exactly one.
    pub(super) fn member(&self) -> Option<(&PodName, Shard)> {
        match self {
            Self::Configure { on, .. }
            | Self::SetUser { on, .. }
            | Self::RemoveUser { on, .. }
            | Self::UpdateReplicationPassword { on }
            | Self::Library { on, .. }
            | Self::MigrateSlots { on, .. }
            | Self::MigrateSlotsByKey { on, .. }
            | Self::RollBackSlots { on, .. }
            | Self::ClearMigrationState { on, .. }
            | Self::ClaimImportedSlots { on, .. }
            | Self::EnableReplication { on }
            | Self::AssignSlots { on, .. }
            | Self::ReassignLostSlots { on, .. }
            | Self::RestoreSlots { on, .. }
            | Self::SetEpoch { on, .. }
            | Self::KeepServing { on, .. }
            | Self::SetPingInterval { on, .. }
            | Self::HoldWrites { on, .. }
            | Self::EnableDefrag { on }
            | Self::PurgeMemory { on }
            | Self::AdjustMaxmemory { on, .. }
            | Self::StopBusyPrimary { on, .. }
            | Self::BumpEpoch { on }
            | Self::Meet { on, .. }
            | Self::Replicate { on, .. }
            | Self::GuardFork { on, .. }
            | Self::MarkStale { on, .. }
            | Self::AcceptStale { on }
            | Self::CompareCopies { on, .. }
            | Self::Retire { on }
            | Self::CancelRetirement { on }
            | Self::ForceFailover { on, .. }
            | Self::HandOver { on, .. }
            | Self::CloseClients { on, .. }
            | Self::AdmitClients { on }
            | Self::AllowTermination { on, .. } => Some((&on.pod, on.shard)),
            Self::SwitchTlsMode { .. }
            | Self::RaiseEpochs { .. }
            | Self::Shutdown { .. }
            | Self::Forget { .. }
            | Self::ForgetLostPrimary { .. } => None,
        }
    }

    /// Returns the part of [`super::Step::activity`] that precedes the Pod name.
    pub(super) fn activity(&self) -> &'static str {
        match self {
            Self::MigrateSlots { .. } | Self::MigrateSlotsByKey { .. } => "Migrating slots from",
            Self::RollBackSlots { .. } => "Rolling back a slot migration from",
            Self::ClearMigrationState { .. } | Self::ClaimImportedSlots { .. } => {
                "Finishing a slot migration on"
            }
            Self::SwitchTlsMode { .. } => "Switching between plain text and TLS",
            Self::Configure { .. }
            | Self::KeepServing { .. }
            | Self::SetPingInterval { .. }
            | Self::EnableDefrag { .. }
            | Self::AdjustMaxmemory { .. } => "Changing settings on",
            Self::PurgeMemory { .. } => "Freeing memory on",
            Self::StopBusyPrimary { .. } => "Shutting down",
            Self::SetUser { .. } | Self::RemoveUser { .. } | Self::UpdateReplicationPassword { .. } => {
                "Changing users on"
            }
            Self::Library { .. } => "Changing a function library on",
            Self::EnableReplication { .. } | Self::Replicate { .. } => "Starting replication on",
            Self::AssignSlots { .. } | Self::ReassignLostSlots { .. } | Self::RestoreSlots { .. } => {
                "Assigning slots to"
            }
            Self::SetEpoch { .. } | Self::BumpEpoch { .. } => "Setting the config epoch of",
            Self::HoldWrites { .. } => "Pausing writes on",
            Self::RaiseEpochs { .. } => "Raising the config epochs of the primaries",
            Self::Meet { .. } => "Introducing other nodes to",
            Self::GuardFork { .. } => "Preparing a fork on",
            Self::MarkStale { .. } | Self::Retire { .. } => "Retiring",
            Self::AcceptStale { .. } | Self::CancelRetirement { .. } => "Cancelling the retirement of",
            Self::CompareCopies { .. } => "Comparing the replicas of",
            Self::Shutdown { .. } => "Shutting down a node without a Pod",
            Self::HandOver { .. } | Self::ForceFailover { .. } => "Failing over to",
            Self::AdmitClients { .. } => "Enabling the users of",
            Self::CloseClients { .. } => "Closing client connections to",
            Self::AllowTermination { .. } => "Allowing the termination of",
            Self::Forget { .. } | Self::ForgetLostPrimary { .. } => "Forgetting a removed node",
        }
    }

    /// See [`super::Step::backoff_key`].
    pub(super) fn backoff_key(&self) -> String {
        match self {
            Self::Configure { on, settings, .. } | Self::KeepServing { on, settings } => {
                format!("configure {} {}", on.uid, settings_text(settings))
            }
            Self::SetUser { on, user, rules } => format!("user {} {user} {}", on.uid, rules.join(" ")),
            Self::Library { on, name, .. } => format!("library {name} on {}", on.uid),
            Self::RaiseEpochs { .. } => "raise epochs".to_owned(),
            Self::Meet { on, .. } => format!("meet {}", on.uid),
            Self::AdmitClients { on } => format!("admit clients of {}", on.uid),
            Self::CloseClients { on, .. } => format!("close clients of {}", on.uid),
            Self::Forget { id, .. } => format!("forget {id}"),
            Self::MigrateSlots { on, to, .. } => format!("migrate {} to {}", on.uid, to.uid),
            Self::MigrateSlotsByKey { on, to, .. } => format!("migrate keys {} to {}", on.uid, to.uid),
            Self::RollBackSlots { on, to, .. } => format!("roll back {} to {}", on.uid, to.uid),
            Self::ClearMigrationState { on, .. } => format!("close on {}", on.uid),
            Self::ClaimImportedSlots { on, from, .. } => format!("claim on {} from {from}", on.uid),
            Self::ForceFailover { dead, .. } => format!("promote for {dead}"),
            Self::ForgetLostPrimary { id, .. } => format!("forget lost {id}"),
            Self::ReassignLostSlots { on, .. } | Self::RestoreSlots { on, .. } => {
                format!("restore {}", on.uid)
            }
            Self::SwitchTlsMode { on, to } => {
                let uids: Vec<&str> = on.iter().map(|t| t.uid.as_str()).collect();
                format!("switch {} to {to}", uids.join(" "))
            }
            Self::RemoveUser { .. }
            | Self::UpdateReplicationPassword { .. }
            | Self::EnableReplication { .. }
            | Self::AssignSlots { .. }
            | Self::SetEpoch { .. }
            | Self::SetPingInterval { .. }
            | Self::HoldWrites { .. }
            | Self::EnableDefrag { .. }
            | Self::PurgeMemory { .. }
            | Self::AdjustMaxmemory { .. }
            | Self::StopBusyPrimary { .. }
            | Self::BumpEpoch { .. }
            | Self::Replicate { .. }
            | Self::GuardFork { .. }
            | Self::MarkStale { .. }
            | Self::AcceptStale { .. }
            | Self::CompareCopies { .. }
            | Self::Shutdown { .. }
            | Self::Retire { .. }
            | Self::CancelRetirement { .. }
            | Self::HandOver { .. }
            | Self::AllowTermination { .. } => self.to_string(),
        }
    }
}

pub(super) fn settings_text(settings: &BTreeMap<String, String>) -> String {
    let pairs: Vec<String> = settings.iter().map(|(key, value)| format!("{key}={value}")).collect();
    pairs.join(" ")
}
