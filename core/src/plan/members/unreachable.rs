//! Unreachable members: because no data is stored on disk, another copy is created elsewhere. The unreachable
//! member is deleted once it has been unresponsive for a long time and its shard is fully replicated without
//! it.
//!
//! Creating a copy is harmless, so the rule does not wait for Kubernetes to give up on the worker (40 s or
//! more). A member that comes back in the meantime is a surplus copy.
//!
//! The rule does nothing while a shard has no primary; forced failover handles that. It also does nothing
//! while the operator can reach only a minority of slot owners, because the operator itself may be
//! partitioned.

use crate::model::history::UNREACHABLE;
use crate::model::step::DeletionPrecondition;
use crate::model::{ApiStep, Phase, Plan, Proposal, Reason, Worker};
use crate::plan::analysis::liveness::missing_primaries;
use crate::plan::analysis::members::{is_long_unresponsive, is_missing};
use crate::plan::analysis::quorum::has_responding_majority;
use crate::plan::analysis::rival_epochs::epoch_to_exceed;
use crate::view::{ClusterView, Member};

pub(crate) fn delete_unreachable_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    // Such a Pod never joined, and may be the only member of a shard that needs a new one.
    for member in v.all_members().filter(|member| is_pending_on_lost_worker(v, member)) {
        let step =
            ApiStep::DeletePod { pod: member.pod.reference(), only_if: DeletionPrecondition::NotRunning };
        plan.steps.push(Proposal::new(step, Reason::Repair, "its worker is unreachable"));
    }
    // An operator that reaches only a minority of the slot owners may itself be partitioned.
    if !has_responding_majority(v) {
        return plan;
    }
    // An unreachable node may have got a higher epoch during the partition. Wait until the current primaries'
    // epochs exceed it. Otherwise the node would take the slots when it returns, and then exit with their data
    // because its Pod was deleted.
    if epoch_to_exceed(v).is_some() {
        return plan;
    }
    let mut missing_owner_ips: Vec<_> =
        missing_primaries(v).iter().filter_map(|primary| primary.address).collect();
    // Keep the Pods of unreachable slot owners. That includes a replica that the operator told to take over: it
    // may own the slots now, even if its former primary is back and still lists it as a replica.
    let successors = v.snapshot.history.safety.unrecorded_successors.values();
    missing_owner_ips.extend(successors.filter_map(|id| v.peer_lists().address(id)));
    for member in v.all_members() {
        let owns_slots = member.pod.ip.is_some_and(|ip| missing_owner_ips.contains(&ip));
        if !owns_slots {
            plan.steps.extend(delete_if_unreachable(v, member));
        }
    }
    plan
}

fn delete_if_unreachable(v: &ClusterView<'_>, m: &Member<'_>) -> Option<Proposal> {
    let (only_if, note) = if is_lost_with_worker(v, m) && has_lasting_copy(v, m) {
        (DeletionPrecondition::Unreachable, "its worker is unreachable, and other nodes have its data")
    } else if is_lost_to_cluster(v, m) && is_fully_replicated_without(v, m) {
        (
            DeletionPrecondition::Unresponsive,
            "no node can reach it, and its shard is fully replicated without it",
        )
    } else {
        return None;
    };
    Some(Proposal::new(ApiStep::DeletePod { pod: m.pod.reference(), only_if }, Reason::Repair, note))
}

/// Whether the member has long been unresponsive, and Kubernetes has given up on its worker.
fn is_lost_with_worker(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.pod.phase == Phase::Running
        && v.snapshot.worker_of(m.pod).is_some_and(Worker::is_given_up)
        && is_long_unresponsive(v, m)
}

/// Whether the member has long been unresponsive, and most slot owners have lost it, too.
fn is_lost_to_cluster(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.pod.phase == Phase::Running && m.is_staying() && is_long_unresponsive(v, m) && is_missing(v, m)
}

fn is_pending_on_lost_worker(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Some(worker) = v.snapshot.worker_of(m.pod) else { return false };
    let Some(since) = worker.unreachable_since else { return false };
    m.pod.phase == Phase::Pending && m.is_staying() && v.snapshot.now.duration_since(since) >= UNREACHABLE
}

/// Whether the member's shard has a primary for a new copy to sync from, and a copy that is not
/// terminating.
fn has_lasting_copy(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Some((primary, _)) = v.primary(m.pod.shard) else { return false };
    !primary.is_stopping() || !v.connected_replicas(m.pod.shard).is_empty()
}

fn is_fully_replicated_without(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    v.connected_replicas(m.pod.shard).len() >= usize::from(v.snapshot.desired.replicas)
}
