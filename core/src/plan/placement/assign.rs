//! Assigns a worker to each new member: hard constraints first, then separate workers for the
//! copies of a shard, then an even number of members per worker.
//!
//! All new Pods in a pass are placed together, after the limits are applied, so each placement accounts for
//! the previous ones. The field order of [`Score`](super::choice::Score) defines the policy. The scheduler
//! makes the final decision: the chosen worker is a preference, the hard constraints are scheduling terms on
//! the Pod, and `nodeName` is never set.

use std::collections::BTreeSet;

use super::occupancy::{Occupancy, actual_or_requested_worker};
use super::unschedulable::{no_worker_problem, violated_constraints};
use crate::model::{ApiStep, Blocked, PlacementConstraints, Plan, Pod, Reason, Shard, SpreadMode, Step};
use crate::plan::placement::choice::{best_worker, departed_pods, placement_constraints};
use crate::view::{ClusterView, Member};

/// Sets the worker and constraints for every new Pod in the plan. Drops Pods that must wait for another
/// Pod to be scheduled.
pub(crate) fn assign_workers(v: &ClusterView<'_>, plan: &mut Plan) {
    plan.blocked.extend(violated_constraints(v));
    let creates_pods =
        plan.steps.iter().any(|proposal| matches!(proposal.step, Step::Api(ApiStep::CreatePod { .. })));
    if !creates_pods && v.all_members().all(|m| m.pod.worker.is_some()) {
        plan.blocked.sort();
        return;
    }
    let mut occupancy = Occupancy::new(v);
    plan.blocked.extend(
        v.snapshot.desired.shards().filter_map(|shard| unplaceable_replacement(v, &occupancy, shard)),
    );
    leave_out_deleted_prestarts(v, plan, &mut occupancy);
    let mut shards_with_unlabelled_pod = BTreeSet::new();
    let mut placed_steps = Vec::with_capacity(plan.steps.len());
    for mut proposal in std::mem::take(&mut plan.steps) {
        if let Step::Api(ApiStep::CreatePod { shard, worker, constraints, .. }) = &mut proposal.step {
            let prestarted = constraints.prestarted;
            *constraints =
                PlacementConstraints { prestarted, ..placement_constraints(v, &occupancy, *shard) };
            // The scheduler cannot keep two Pods without the anti-affinity label apart, so create only one per
            // shard at a time.
            if constraints.skips_anti_affinity
                && (!shards_with_unlabelled_pod.insert(*shard) || has_unplaced_copy(v, *shard))
            {
                continue;
            }
            *worker = best_worker(v, &occupancy, *shard, constraints);
            if prestarted && worker.is_none() {
                continue;
            }
            occupancy.add(*shard, worker.as_ref(), constraints.zone.as_ref());
            // This Pod relocates a misplaced member, so it goes to the worker already chosen for that move.
            if proposal.why == Reason::Placement {
                let relocation = v.misplaced.as_ref();
                constraints.replaces = relocation.map(|m| m.uid.clone());
                *worker = relocation.map(|m| m.to.clone());
            } else if worker.is_none() && proposal.why.is_planned_replacement() {
                plan.blocked.push(no_worker_problem(v, *shard, constraints));
            }
            constraints.departed = worker
                .iter()
                .flat_map(|worker| departed_pods(v, *shard, worker))
                .map(Pod::reference)
                .collect();
        }
        placed_steps.push(proposal);
    }
    plan.steps = placed_steps;
    plan.blocked.sort();
}

/// Subtracts from `occupancy` the prestarted Pods that this plan deletes. They would otherwise make their workers look
/// occupied to a Pod that replaces a lost member.
fn leave_out_deleted_prestarts(v: &ClusterView<'_>, plan: &Plan, occupancy: &mut Occupancy<'_>) {
    let is_deleted = |m: &Member<'_>| {
        let mut steps = plan.steps.iter().map(|p| &p.step);
        steps.any(|step| matches!(step, Step::Api(ApiStep::DeletePod { pod, .. }) if pod.uid == m.pod.uid))
    };
    for m in v.all_members().filter(|m| m.is_prestarted() && v.replacement_reason(m).is_none()) {
        if let Some(worker) = actual_or_requested_worker(m).filter(|_| is_deleted(m)) {
            occupancy.remove(m.pod.shard, worker);
        }
    }
}

/// Returns a problem for an existing replacement Pod that no worker can accept. The scheduler also
/// reports this, but without a remedy.
fn unplaceable_replacement(v: &ClusterView<'_>, occupancy: &Occupancy<'_>, shard: Shard) -> Option<Blocked> {
    let replacement = v.staying(shard).find(|m| actual_or_requested_worker(m).is_none())?;
    if v.snapshot.desired.deleting || !v.staying(shard).any(|m| must_leave(v, m)) {
        return None;
    }
    let constraints = PlacementConstraints {
        zone: replacement.pod.placement.pinned.clone(),
        ..placement_constraints(v, occupancy, shard)
    };
    best_worker(v, occupancy, shard, &constraints)
        .is_none()
        .then(|| no_worker_problem(v, shard, &constraints))
}

/// Whether the member is outdated, fragmented, on a draining worker or different from its primary.
fn must_leave(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    matches!(
        v.replacement_reason(m),
        Some(Reason::Upgrade | Reason::Evacuate | Reason::Compact | Reason::Diverged)
    )
}

/// Whether the scheduler could put a new Pod without the anti-affinity label next to one of the shard's
/// remaining copies, because that copy is not scheduled yet or is missing the label that the new Pod avoids.
fn has_unplaced_copy(v: &ClusterView<'_>, shard: Shard) -> bool {
    let spreads_by_label = v.snapshot.desired.template.scheduling.node.shard == SpreadMode::Required;
    let unlabelled =
        |m: &Member<'_>| !m.pod.placement.has_anti_affinity_label && v.replacement_reason(m).is_none();
    let mut staying = v.members(shard).iter().filter(|m| m.is_staying());
    staying.any(|m| m.pod.worker.is_none() || (spreads_by_label && unlabelled(m)))
}
