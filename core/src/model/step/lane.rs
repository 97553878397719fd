//! The order in which the steps of a plan are executed.

use super::{ApiStep, NodeStep, Object, Step};
use crate::model::addresses::announcement::ENDPOINT_TYPE;
use crate::model::full_sync::SyncPermission;
use crate::model::ids::{NodeId, Shard};

/// A group of steps that run sequentially. Different lanes run concurrently.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ExecutionLane {
    /// Forced failovers. They run before all other lanes, because replacing a dead primary must not wait. The other
    /// lanes run even if one fails.
    Urgent,
    /// Runs before the remaining lanes. If a step fails, those that [need it](Step::is_needed_by) are skipped.
    First,
    /// Updates to the in-sync sets, which writes may be waiting for.
    InSync,
    /// Steps that concern one dead node.
    DeadNode(NodeId),
    /// Steps that concern one shard.
    Shard(Shard),
    /// Steps that no other step depends on.
    Independent,
}

impl Step {
    /// Returns the lane that the step runs in.
    pub fn lane(&self) -> ExecutionLane {
        match self {
            Step::Api(
                ApiStep::Apply(Object::Budget | Object::Policy | Object::Endpoints)
                | ApiStep::BorrowMemory { .. }
                | ApiStep::ReturnMemory { .. }
                | ApiStep::PurgeKeys { .. }
                | ApiStep::RotatePasswords
                | ApiStep::DropPreviousPassword,
            )
            | Step::Node(NodeStep::SwitchTlsMode { .. }) => ExecutionLane::Independent,
            Step::Api(ApiStep::MarkFormed | ApiStep::Apply(_) | ApiStep::PublishCertificates(_)) => {
                ExecutionLane::First
            }
            Step::Api(ApiStep::RecordInSync(_)) => ExecutionLane::InSync,
            Step::Node(NodeStep::ForceFailover { .. }) => ExecutionLane::Urgent,
            Step::Node(
                NodeStep::Forget { id, .. }
                | NodeStep::ForgetLostPrimary { id, .. }
                | NodeStep::Shutdown { id, .. },
            ) => ExecutionLane::DeadNode(id.clone()),
            _ => self.member().map_or(ExecutionLane::Independent, |(_, shard)| ExecutionLane::Shard(shard)),
        }
    }

    /// Whether `later` must be skipped if this step in the `First` lane does not succeed. Failing to write an
    /// object only skips the steps that use that object, so it never blocks the recovery of running nodes.
    pub fn is_needed_by(&self, later: &Step) -> bool {
        match self {
            Step::Api(ApiStep::MarkFormed) => {
                !matches!(later.lane(), ExecutionLane::First | ExecutionLane::Urgent)
            }
            // Pods mount these.
            Step::Api(
                ApiStep::Apply(Object::Secret | Object::ConfigMap) | ApiStep::PublishCertificates(_),
            ) => {
                matches!(later, Step::Api(ApiStep::CreatePod { .. }))
            }
            // Hostnames resolve through a Service.
            Step::Api(ApiStep::Apply(Object::Service)) => match later {
                Step::Node(NodeStep::Configure { settings, .. }) => settings.contains_key(ENDPOINT_TYPE),
                _ => false,
            },
            _ => false,
        }
    }

    /// Whether the rest of the lane continues if this step does not succeed.
    ///
    /// `GuardFork` starts a guard that keeps a forking node within its memory limit. If it fails, the lane stops
    /// unless the guard was for a full sync. A full sync cannot start without a guard, but a slot migration later
    /// in the lane would fork unprotected.
    pub fn lane_continues_on_failure(&self) -> bool {
        matches!(
            self,
            Step::Api(
                ApiStep::SetGate { .. }
                    | ApiStep::SetRole { .. }
                    | ApiStep::SetAntiAffinityLabel { .. }
                    | ApiStep::SetMetadata { .. }
                    | ApiStep::CreatePod { .. }
                    | ApiStep::DeletePod { .. }
                    | ApiStep::ResizePod { .. }
                    | ApiStep::CompleteResize { .. }
                    | ApiStep::BorrowMemory { .. }
                    | ApiStep::ReturnMemory { .. }
                    | ApiStep::PurgeKeys { .. }
                    | ApiStep::Apply(_)
                    | ApiStep::PublishCertificates(_)
                    | ApiStep::MarkFormed
                    | ApiStep::ApplyService { .. }
                    | ApiStep::RouteService { .. }
                    | ApiStep::PublishUnready { .. }
                    | ApiStep::DeleteService { .. }
                    | ApiStep::StartTransfer(_)
                    | ApiStep::StopTransfer { .. }
                    | ApiStep::WriteUserSecret { .. }
                    | ApiStep::CutOver { .. }
            ) | Step::Node(
                NodeStep::Configure { .. }
                    | NodeStep::KeepServing { .. }
                    | NodeStep::HoldWrites { .. }
                    | NodeStep::EnableDefrag { .. }
                    | NodeStep::PurgeMemory { .. }
                    | NodeStep::AdjustMaxmemory { .. }
                    | NodeStep::RaiseEpochs { .. }
                    | NodeStep::SetUser { .. }
                    | NodeStep::RemoveUser { .. }
                    | NodeStep::UpdateReplicationPassword { .. }
                    | NodeStep::Library { .. }
                    | NodeStep::MarkStale { .. }
                    | NodeStep::CloseClients { .. }
                    | NodeStep::AdmitClients { .. }
                    | NodeStep::GuardFork { sync: SyncPermission::AllowOne { .. }, .. }
                    | NodeStep::MigrateSlots { .. }
                    | NodeStep::MigrateSlotsByKey { .. }
                    | NodeStep::RollBackSlots { .. }
                    | NodeStep::ClearMigrationState { .. }
            )
        )
    }
}
