//! Declares, for every step, when it runs and what its failure means. No match here has a catch-all arm, so a new
//! step does not compile until it has a policy.

#![deny(clippy::wildcard_enum_match_arm)]

use super::lane::ExecutionLane::{self, DeadNode, First, InSync, Independent, Urgent};
use super::{ApiStep, FailoverBasis, NodeStep, Object, Step};
use crate::model::full_sync::SyncPermission;
use crate::model::transfer::TransferKind;
use Importance::{Background, Optional, Required, Routine};
use OnFailure::{Continue, StopLane};
use Purpose::{
    Change, DisruptionBudget, Election, Failover, InSyncRecord, Journal, KeepServing, MemoryReturn,
    Protection, ProtectionIfUrgent, Termination,
};

/// How the planner's limits, the executor and the status treat a step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StepPolicy {
    /// The lane that the step runs in.
    pub lane: ExecutionLane,
    /// What happens to the rest of that lane if the step does not succeed.
    pub on_failure: OnFailure,
    /// Decides whether the step runs during a [`Halt`] or without the Lease.
    pub purpose: Purpose,
    /// Decides what waits for the step.
    pub importance: Importance,
}

/// What happens to the rest of a lane if a step does not succeed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnFailure {
    /// The later steps run.
    Continue,
    /// The later steps are skipped, because they may depend on this one.
    StopLane,
}

/// What a step is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// It changes the cluster, which can wait.
    Change,
    /// It is part of a failover that keeps the shard's data, and relies only on what the nodes report.
    Failover,
    /// Like `Failover`, but the other primaries vote, so it is safe even if several processes request it.
    Election,
    /// It keeps clients routed to serving nodes, role labels true, or a forking node within its memory limit. Valkey
    /// fails over and resyncs by itself at any time.
    Protection,
    /// It is a `Protection` if its proposal [is urgent](crate::model::Proposal::is_urgent), and a `Change` otherwise.
    ProtectionIfUrgent,
    /// It keeps a drain from evicting the last copy of a shard, once the cluster is formed.
    DisruptionBudget,
    /// It starts or stops the journal, which must not have a gap.
    Journal,
    /// It returns borrowed memory, which other workloads may need.
    MemoryReturn,
    /// It lets a terminating Pod exit. Otherwise the preStop hook would hold the Pod for its whole grace period.
    Termination,
    /// It records an in-sync set, which writes may be waiting for.
    InSyncRecord,
    /// It controls when a node accepts writes or notices a fault, or keeps it within its memory limit. It changes no
    /// members, roles or slots, and its rule takes into account whether this process is the leader.
    KeepServing,
}

/// A state in which the operator stops changing a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Halt {
    /// The user has paused the cluster.
    Paused,
    /// A Kubernetes object could not be read.
    Unreadable,
    /// The spec is only partly usable. It lacks the scheduling settings that a journal Pod needs.
    PartialSpec,
    /// The cluster is being deleted.
    Deleting,
    /// Another manager owns an object that a new cluster needs.
    ForeignOwner,
}

impl Purpose {
    /// Returns the halts during which the step still runs, provided that the condition in its description holds.
    pub fn continues_during(self) -> &'static [Halt] {
        use Halt::{Deleting, PartialSpec, Paused, Unreadable};
        match self {
            Failover | Election => &[Unreadable, PartialSpec],
            Protection | ProtectionIfUrgent | DisruptionBudget => &[Paused, Unreadable, PartialSpec],
            Journal => &[Paused, Unreadable],
            MemoryReturn => &[Paused],
            Termination => &[Deleting],
            // The last two bypass the limits instead, except after a failure.
            Change | InSyncRecord | KeepServing => &[],
        }
    }

    /// Whether no limit may hold the step back, unless it has recently failed.
    pub fn bypasses_limits(self) -> bool {
        matches!(self, InSyncRecord | KeepServing)
    }

    /// Whether the step may run without the Lease.
    pub fn needs_no_lease(self) -> bool {
        matches!(self, Election | KeepServing)
    }
}

/// What waits for a step, from the least important step to the most important.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Importance {
    /// Nothing waits for it, and the status does not say when a limit holds it back. It is an optimization, or
    /// has a condition of its own.
    Optional,
    /// Nothing waits for it.
    Background,
    /// The cluster does not match its spec until the step is done, but optional work does not wait for it.
    Routine,
    /// The cluster does not match its spec until the step is done, and optional work waits for it.
    Required,
}

/// The fields of a [`StepPolicy`], as a row of the tables below.
type Row = (ExecutionLane, OnFailure, Purpose, Importance);

impl Step {
    /// Returns the step's policy.
    pub fn policy(&self) -> StepPolicy {
        let own_lane = self.member().map_or(Independent, |(_, shard)| ExecutionLane::Shard(shard));
        let (lane, on_failure, purpose, importance) = match self {
            Self::Api(step) => api_row(step, own_lane),
            Self::Node(step) => node_row(step, own_lane),
        };
        let importance = if self.is_for_address() { Background } else { importance };
        StepPolicy { lane, on_failure, purpose, importance }
    }
}

fn api_row(step: &ApiStep, own_lane: ExecutionLane) -> Row {
    match step {
        ApiStep::MarkFormed | ApiStep::PublishCertificates(_) => (First, Continue, Change, Required),
        ApiStep::Apply(Object::Secret | Object::ConfigMap | Object::Service) => {
            (First, Continue, Change, Routine)
        }
        ApiStep::Apply(Object::Policy) => (Independent, Continue, Change, Routine),
        ApiStep::Apply(Object::Budget) => (Independent, Continue, DisruptionBudget, Routine),
        ApiStep::Apply(Object::Endpoints) => (Independent, Continue, Protection, Background),
        ApiStep::RecordInSync(_) => (InSync, StopLane, InSyncRecord, Required),
        ApiStep::BorrowMemory { .. } => (Independent, Continue, Change, Optional),
        ApiStep::ReturnMemory { .. } => (Independent, Continue, MemoryReturn, Background),
        ApiStep::PurgeKeys { .. } => (Independent, Continue, Change, Required),
        ApiStep::RotatePasswords | ApiStep::DropPreviousPassword => (Independent, StopLane, Change, Required),
        ApiStep::SetGate { .. } => (own_lane, Continue, Protection, Routine),
        ApiStep::PublishUnready { .. } => (own_lane, Continue, Protection, Background),
        ApiStep::RouteService { .. } => (own_lane, Continue, ProtectionIfUrgent, Required),
        ApiStep::SetRole { .. } => (own_lane, Continue, Protection, Required),
        ApiStep::SetMetadata { .. } => (own_lane, Continue, Change, Routine),
        ApiStep::StartTransfer(task) => transfer_row(task.work.kind(), own_lane),
        ApiStep::StopTransfer { kind, .. } => transfer_row(*kind, own_lane),
        ApiStep::SaveOriginalSetting { .. } | ApiStep::NotifyKubelet { .. } => {
            (own_lane, StopLane, Change, Required)
        }
        ApiStep::ApplyService { .. }
        | ApiStep::DeleteService { .. }
        | ApiStep::CreatePod { .. }
        | ApiStep::DeletePod { .. }
        | ApiStep::ResizePod { .. }
        | ApiStep::CompleteResize { .. }
        | ApiStep::SetAntiAffinityLabel { .. }
        | ApiStep::WriteUserSecret { .. }
        | ApiStep::CutOver { .. } => (own_lane, Continue, Change, Required),
    }
}

fn transfer_row(kind: TransferKind, own_lane: ExecutionLane) -> Row {
    match kind {
        TransferKind::Journal(_) => (own_lane, Continue, Journal, Optional),
        TransferKind::Backup => (own_lane, Continue, Change, Optional),
        TransferKind::Restore => (own_lane, Continue, Change, Required),
    }
}

fn node_row(step: &NodeStep, own_lane: ExecutionLane) -> Row {
    match step {
        NodeStep::ForceFailover { by: FailoverBasis::WithoutData(_), .. } => {
            (Urgent, StopLane, Change, Required)
        }
        NodeStep::ForceFailover { by, .. } if by.needs_votes() => (Urgent, StopLane, Election, Required),
        NodeStep::ForceFailover { .. } => (Urgent, StopLane, Failover, Required),
        NodeStep::RaiseEpochs { .. } | NodeStep::MarkStale { .. } => (own_lane, Continue, Failover, Required),
        NodeStep::Forget { id, .. }
        | NodeStep::ForgetLostPrimary { id, .. }
        | NodeStep::Shutdown { id, .. } => (DeadNode(id.clone()), StopLane, Change, Required),
        NodeStep::SwitchTlsMode { .. } => (Independent, StopLane, Change, Required),
        NodeStep::KeepServing { .. }
        | NodeStep::HoldWrites { .. }
        | NodeStep::PurgeMemory { .. }
        | NodeStep::AdjustMaxmemory { .. } => (own_lane, Continue, KeepServing, Background),
        NodeStep::SetPingInterval { .. } => (own_lane, Continue, KeepServing, Optional),
        NodeStep::EnableDefrag { .. } | NodeStep::CompareCopies { .. } => {
            (own_lane, Continue, Change, Optional)
        }
        NodeStep::CloseClients { .. } | NodeStep::AdmitClients { .. } => {
            (own_lane, Continue, Protection, Required)
        }
        // A full sync cannot start without its guard, but a slot migration later in the lane would fork unprotected.
        NodeStep::GuardFork { sync: SyncPermission::AllowOne { .. }, .. } => {
            (own_lane, Continue, ProtectionIfUrgent, Required)
        }
        NodeStep::GuardFork { sync: SyncPermission::GuardOnly, .. } => {
            (own_lane, StopLane, ProtectionIfUrgent, Required)
        }
        NodeStep::AllowTermination { .. } => (own_lane, StopLane, Termination, Required),
        NodeStep::Configure { .. }
        | NodeStep::SetUser { .. }
        | NodeStep::RemoveUser { .. }
        | NodeStep::UpdateReplicationPassword { .. }
        | NodeStep::Library { .. }
        | NodeStep::MigrateSlots { .. }
        | NodeStep::MigrateSlotsByKey { .. }
        | NodeStep::RollBackSlots { .. }
        | NodeStep::ClearMigrationState { .. } => (own_lane, Continue, Change, Required),
        NodeStep::ClaimImportedSlots { .. }
        | NodeStep::EnableReplication { .. }
        | NodeStep::AssignSlots { .. }
        | NodeStep::SetEpoch { .. }
        | NodeStep::StopBusyPrimary { .. }
        | NodeStep::BumpEpoch { .. }
        | NodeStep::Meet { .. }
        | NodeStep::Replicate { .. }
        | NodeStep::AcceptStale { .. }
        | NodeStep::Retire { .. }
        | NodeStep::CancelRetirement { .. }
        | NodeStep::HandOver { .. }
        | NodeStep::ReassignLostSlots { .. }
        | NodeStep::RestoreSlots { .. } => (own_lane, StopLane, Change, Required),
    }
}
