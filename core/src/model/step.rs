//! A step is one effect on the cluster. It can be repeated safely, and it contains the
//! preconditions that are checked again when it is executed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::certificates::PublishedCertificates;
use super::data_layout::DataLayout;
use super::functions::LibraryDigest;
use super::ids::{Fingerprint, NodeId, PodName, PodRef, Shard, WorkerName};
use super::pacing::ForkLimits;
use super::placement::PlacementConstraints;
use super::slots::Slots;
use super::tls_mode::TlsMode;

pub use super::preconditions::{DeathEvidence, DeletionPrecondition, FailoverBasis};
pub use super::target::{Object, Target};

/// One effect on the cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Step {
    /// Writes `status.formed` (with a copy on the Secret) before the first slot is assigned.
    MarkFormed,
    /// Creates or updates one object as the spec requires.
    Apply(Object),
    /// Writes the certificates that the nodes have to load into the Secret that their Pods mount.
    PublishCertificates(PublishedCertificates),
    /// Creates the Pod of a member.
    CreatePod {
        /// Its name.
        name: PodName,
        /// Its shard.
        shard: Shard,
        /// Its number in the shard.
        index: u16,
        /// The worker that was chosen for it. The scheduler makes the final decision.
        worker: Option<WorkerName>,
        /// Its placement constraints.
        demands: PlacementConstraints,
        /// How many Pods before it failed quickly in a row.
        failures: u16,
    },
    /// Deletes a Pod with this UID.
    DeletePod {
        /// The Pod.
        pod: PodRef,
        /// Condition of its node that must still hold.
        only_if: DeletionPrecondition,
    },
    /// Sets the readiness gate of a Pod.
    SetGate {
        /// The Pod.
        pod: PodRef,
        /// The new value.
        ready: bool,
    },
    /// Records on a Pod the value of a setting before `spec.config` first changed it on the running
    /// node, or removes the record.
    SaveOriginalSetting {
        /// The Pod.
        pod: PodRef,
        /// The setting.
        key: String,
        /// The earlier value; `None` removes the record. An existing record is not changed.
        before: Option<String>,
    },
    /// Changes an annotation of a Pod, so that its kubelet updates the mounted certificates
    /// immediately. After a change of the Secret alone, that takes a minute or more.
    NotifyKubelet {
        /// The Pod.
        pod: PodRef,
        /// The new certificates.
        of: Fingerprint,
    },
    /// Sets or removes the label that marks a Pod as the primary of its shard.
    SetRole {
        /// The Pod.
        pod: PodRef,
        /// Whether it is the primary.
        leads: bool,
    },
    /// Sets or removes the label that includes a Pod in the anti-affinity of its shard.
    SetAntiAffinityLabel {
        /// The Pod.
        pod: PodRef,
        /// Whether it is included.
        counts: bool,
    },
    /// Sets the spec's labels and annotations on a Pod, and removes those that are no longer in the
    /// spec.
    SetMetadata {
        /// The Pod.
        pod: PodRef,
        /// Record of the labels and annotations that are set.
        given: String,
    },
    /// Starts a slot migration (source and target have Valkey 9.0 or later). If several databases
    /// have keys, the slots migrate key by key instead.
    MigrateSlots {
        /// The present owner.
        on: Target,
        /// The new owner.
        to: Target,
        /// The slots.
        slots: Slots,
    },
    /// Migrates slots key by key for a limited time: first those already in migration, then further
    /// ones (source or target is older than Valkey 9.0).
    MigrateSlotsByKey {
        /// The present owner.
        on: Target,
        /// The new owner.
        to: Target,
        /// The slots.
        slots: Slots,
    },
    /// Assigns slots to the target of their key-by-key migration, because the source and all its
    /// replicas are dead.
    ///
    /// The keys that have arrived are all that is left of these slots. If the source were removed
    /// from the lists first, Valkey would end the migration and the slots would have no owner.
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
    /// Ends key-by-key migrations that only the replicas of a primary list. If the client
    /// disconnects, a primary can pass the command on to its replicas without executing it itself
    /// (measured on Valkey 8.0.1, 8.1.1 and 9.1.2).
    ClearMigrationState {
        /// The primary.
        on: Target,
        /// The slots.
        slots: Slots,
    },
    /// Deletes all keys of the cluster, as the spec requests, and records for which layout it was
    /// done.
    PurgeKeys {
        /// All primaries.
        on: Vec<Target>,
        /// The layout that the data is distributed for from then on.
        shape: DataLayout,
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
    /// Enables the replication user. The operator adopts the process with it: from then on the node
    /// can replicate and be replicated.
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
    /// Sets the present password that a replica uses for its primary. Open connections are kept.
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
        /// Digest of the node's library of this name at the time of planning; `None` if there was
        /// none.
        was: Option<LibraryDigest>,
        /// The node that has the wanted version; `None` deletes the library.
        from: Option<Target>,
    },
    /// Writes new passwords of the system users into the Secret, or adds what is missing there.
    RotatePasswords,
    /// Removes the operator's previous password from the Secret.
    DropPreviousPassword,
    /// Assigns slots without an owner to a node.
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
    /// Sends `CLUSTER MEET` to a node, so that it joins other nodes.
    Meet {
        /// The node that receives the command.
        on: Target,
        /// The nodes that it joins.
        with: Vec<Target>,
    },
    /// Makes a node replicate from a primary.
    Replicate {
        /// The node.
        on: Target,
        /// Its primary.
        primary: NodeId,
    },
    /// Starts or renews the guard that paces the writers of a primary, so that its forks fit into
    /// its memory limit. The guard ends by itself after the copy.
    GuardFork {
        /// The primary.
        on: Target,
        /// What a fork has to fit into.
        limits: ForkLimits,
        /// Allows one full sync, unless a replica at one of these addresses asks for it, too.
        /// `None` allows none.
        sync_except: Option<BTreeSet<IpAddr>>,
    },
    /// Marks a replica as stale: it is not elected, and asks for no further sync.
    MarkStale {
        /// The replica.
        on: Target,
        /// Its primary, which disconnects it if it waits for a fork.
        primary: Target,
        /// Whether it is stale whatever its link does. Otherwise it must still wait for a fork.
        deposed: bool,
    },
    /// Removes the mark from a stale copy that has become a primary. The writes that it lacks are
    /// lost.
    AcceptStale {
        /// The node.
        on: Target,
    },
    /// Ends the process of a podless node.
    Shutdown {
        /// Id of the node.
        id: NodeId,
        /// Its address.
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
    /// Makes a replica the primary of its shard while the present primary pauses writes, so that no
    /// write is lost.
    HandOver {
        /// The new primary.
        on: Target,
        /// The present primary.
        from: Target,
    },
    /// Lets the process of a terminating Pod end; its preStop hook waits for this. Cannot be
    /// undone.
    AllowTermination {
        /// The node.
        on: Target,
        /// Condition that must still hold; `None` if the whole cluster is deleted.
        only_if: Option<DeletionPrecondition>,
    },
    /// Makes a replica the primary in place of a dead one, without waiting for Valkey's own
    /// election.
    ForceFailover {
        /// The replica.
        on: Target,
        /// The dead primary.
        dead: NodeId,
        /// Listed address of the primary.
        at: Option<IpAddr>,
        /// Why the failover may be forced.
        by: FailoverBasis,
        /// Replication offset of the replica when it was last seen in sync. A lower one now means
        /// that its data was replaced since.
        offset: u64,
        /// Other nodes that the guard asks again. They include all other replicas of the primary.
        witnesses: Vec<Target>,
    },
    /// Removes a dead node that is still listed with slots, because no copy of their data is left.
    ForgetLostPrimary {
        /// Id of the dead node.
        id: NodeId,
        /// Listed address of the dead node.
        at: Option<IpAddr>,
        /// The nodes that remove it from their lists.
        on: Vec<Target>,
    },
    /// Assigns orphaned slots to a member, and makes all other nodes accept it as the owner.
    ReassignLostSlots {
        /// The node.
        on: Target,
        /// The slots.
        slots: Slots,
    },
    /// Gives a primary the slots back that it has given up, and that others still list for it.
    RestoreSlots {
        /// The node.
        on: Target,
        /// The slots.
        slots: Slots,
    },
    /// Removes a dead node from the lists of all nodes.
    Forget {
        /// Id of the dead node.
        id: NodeId,
        /// The nodes that remove it. Shared, because in a large cluster the same nodes may have to
        /// remove many dead ones.
        on: Arc<[Target]>,
    },
}

/// Order of execution: the steps of one lane run one after another, different lanes run in
/// parallel.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ExecutionLane {
    /// Runs before all other lanes, and the pass continues even if it fails: replacing a dead
    /// primary must not wait.
    Urgent,
    /// Runs before the remaining lanes. If a step fails, the pass ends.
    First,
    /// Steps about one dead node.
    Gone(NodeId),
    /// Steps of one shard.
    Shard(Shard),
    /// Steps that no other step depends on.
    Aside,
}

impl Step {
    /// Returns the lane that the step runs in.
    pub fn lane(&self) -> ExecutionLane {
        match self {
            Step::Apply(Object::Budget | Object::Policy)
            | Step::PurgeKeys { .. }
            | Step::SwitchTlsMode { .. }
            | Step::RotatePasswords
            | Step::DropPreviousPassword => ExecutionLane::Aside,
            Step::MarkFormed | Step::Apply(_) | Step::PublishCertificates(_) => ExecutionLane::First,
            Step::ForceFailover { .. } => ExecutionLane::Urgent,
            Step::Forget { id, .. } | Step::ForgetLostPrimary { id, .. } | Step::Shutdown { id, .. } => {
                ExecutionLane::Gone(id.clone())
            }
            _ => self.member().map_or(ExecutionLane::Aside, |(_, shard)| ExecutionLane::Shard(shard)),
        }
    }

    /// Returns the Pod on which the step acts, with its shard; `None` if there is not exactly one.
    pub fn member(&self) -> Option<(&PodName, Shard)> {
        match self {
            Step::CreatePod { name, shard, .. } => Some((name, *shard)),
            Step::DeletePod { pod, .. }
            | Step::SetGate { pod, .. }
            | Step::SaveOriginalSetting { pod, .. }
            | Step::NotifyKubelet { pod, .. }
            | Step::SetRole { pod, .. }
            | Step::SetMetadata { pod, .. }
            | Step::SetAntiAffinityLabel { pod, .. } => Some((&pod.name, pod.shard)),
            Step::Configure { on, .. }
            | Step::SetUser { on, .. }
            | Step::RemoveUser { on, .. }
            | Step::UpdateReplicationPassword { on }
            | Step::Library { on, .. }
            | Step::MigrateSlots { on, .. }
            | Step::MigrateSlotsByKey { on, .. }
            | Step::ClearMigrationState { on, .. }
            | Step::ClaimImportedSlots { on, .. }
            | Step::EnableReplication { on }
            | Step::AssignSlots { on, .. }
            | Step::ReassignLostSlots { on, .. }
            | Step::RestoreSlots { on, .. }
            | Step::SetEpoch { on, .. }
            | Step::Meet { on, .. }
            | Step::Replicate { on, .. }
            | Step::GuardFork { on, .. }
            | Step::MarkStale { on, .. }
            | Step::AcceptStale { on }
            | Step::Retire { on }
            | Step::CancelRetirement { on }
            | Step::ForceFailover { on, .. }
            | Step::HandOver { on, .. }
            | Step::AllowTermination { on, .. } => Some((&on.pod, on.shard)),
            Step::MarkFormed
            | Step::Apply(_)
            | Step::PublishCertificates(_)
            | Step::PurgeKeys { .. }
            | Step::SwitchTlsMode { .. }
            | Step::RotatePasswords
            | Step::DropPreviousPassword
            | Step::Shutdown { .. }
            | Step::Forget { .. }
            | Step::ForgetLostPrimary { .. } => None,
        }
    }

    /// Whether the step is sent to the Kubernetes API. All others are commands to Valkey nodes.
    pub fn is_of_kubernetes(&self) -> bool {
        matches!(
            self,
            Step::MarkFormed
                | Step::Apply(_)
                | Step::PublishCertificates(_)
                | Step::RotatePasswords
                | Step::DropPreviousPassword
                | Step::CreatePod { .. }
                | Step::DeletePod { .. }
                | Step::SetGate { .. }
                | Step::SaveOriginalSetting { .. }
                | Step::NotifyKubelet { .. }
                | Step::SetRole { .. }
                | Step::PurgeKeys { .. }
                | Step::SetAntiAffinityLabel { .. }
                | Step::SetMetadata { .. }
        )
    }
}

/// Whether the step depends only on reports of the nodes and succeeds only with the votes of other
/// primaries. Such a step is safe even without a valid leader election lease.
pub fn votes_decide(step: &Step) -> bool {
    matches!(
        step,
        Step::ForceFailover { by: FailoverBasis::ConnectionRefused | FailoverBasis::MajoritySuspects, .. }
    )
}
