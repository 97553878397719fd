//! A paused cluster's members are left alone. Only steps that protect data or clients continue: the
//! steps listed below, and steps that keep a node serving, which [`Review::judge_steps`] exempts.
//! Fences are not steps, so the fence rule handles the pause itself.

use super::review::Review;
use crate::model::transfer::TransferKind;
use crate::model::{ApiStep, BlockReason, NodeStep, Object, Proposal, Reason, Step, StepKind};
use crate::view::ClusterView;

pub(super) fn stop_changes(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let desired = &v.snapshot.desired;
    if desired.paused {
        review.block_all_except(BlockReason::Paused, desired.pause_message(), |proposal| {
            // Borrowed memory is returned, because other workloads may need it.
            let returns_memory = proposal.step.kind() == StepKind::ReturnMemory;
            protects_clients(proposal) || protects_data(v, proposal) || returns_memory
        });
    }
}

/// Whether the step keeps clients routed to serving nodes. Valkey can still fail over during a pause.
pub(super) fn protects_clients(proposal: &Proposal) -> bool {
    match &proposal.step {
        Step::Api(
            ApiStep::SetGate { .. } | ApiStep::PublishUnready { .. } | ApiStep::Apply(Object::Endpoints),
        )
        | Step::Node(NodeStep::CloseClients { .. } | NodeStep::AdmitClients { .. }) => true,
        Step::Api(ApiStep::RouteService { .. }) => proposal.why == Reason::Repair,
        _ => false,
    }
}

/// Whether the step is needed to avoid losing data.
pub(super) fn protects_data(v: &ClusterView<'_>, proposal: &Proposal) -> bool {
    match &proposal.step {
        // The PodDisruptionBudgets keep a drain from evicting the last copy of a shard.
        Step::Api(ApiStep::Apply(Object::Budget)) => v.snapshot.recorded.formation_complete,
        // A full sync waits for its fork guard, so a replica could not resync without this step.
        Step::Node(NodeStep::GuardFork { .. }) => proposal.why == Reason::Repair,
        // The continuous backup must not have a gap.
        step => matches!(step.transfer_kind(), Some(TransferKind::Journal(_))),
    }
}
