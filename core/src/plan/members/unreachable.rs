//! Unreachable members: another copy is created elsewhere, because no data is on a disk. The
//! unreachable member is deleted when it has not replied for long and its shard is complete without
//! it.
//!
//! Creating a copy destroys nothing, so that it does not wait until Kubernetes gives up the worker
//! (40 s and more). A member that comes back meanwhile is one copy more than wanted.
//!
//! Nothing happens here while a shard has no primary, which is the task of the forced failover. The
//! same applies while the operator reaches only a minority of the slot owners: then the operator
//! may be the one that is cut off.

use crate::model::history::UNREACHABLE_MS;
use crate::model::step::DeletionPrecondition;
use crate::model::{ApiStep, Phase, Plan, Proposal, Reason, Worker};
use crate::plan::analysis::members::{is_missing, is_silent};
use crate::plan::analysis::missing_primaries::{election_quorum, missing_primaries};
use crate::plan::analysis::rival_epochs::epoch_to_exceed;
use crate::view::{ClusterView, Member};

pub(crate) fn delete_unreachable_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    // An operator that reaches only a minority of the slot owners may itself be cut off.
    let has_majority = v.responding_owners().count() >= election_quorum(v);
    // A node with a new epoch from behind a cut would take the slots on its return, and then be ended.
    let may_be_outranked = epoch_to_exceed(v).is_some();
    if v.snapshot.recorded.formation_complete && has_majority && !may_be_outranked {
        let owners: Vec<_> = missing_primaries(v).into_iter().filter_map(|primary| primary.address).collect();
        let others = v.all_members().filter(|m| m.pod.ip.is_none_or(|ip| !owners.contains(&ip)));
        plan.steps.extend(others.filter_map(|m| delete_if_unreachable(v, m)));
    }
    plan
}

fn delete_if_unreachable(v: &ClusterView<'_>, m: &Member<'_>) -> Option<Proposal> {
    let worker = v.snapshot.worker_of(m.pod);
    let lost = worker.and_then(|w| w.unreachable_since);
    let (only_if, note) = match m.pod.phase {
        Phase::Running
            if worker.is_some_and(Worker::is_given_up) && is_silent(v, m) && has_lasting_copy(v, m) =>
        {
            (DeletionPrecondition::Unreachable, "its worker is unreachable, and other nodes have its data")
        }
        Phase::Running if m.is_staying() && is_silent(v, m) && is_missing(v, m) && is_whole_without(v, m) => {
            (DeletionPrecondition::Unresponsive, "no node reaches it, and its shard is complete without it")
        }
        Phase::Pending
            if m.is_staying() && lost.is_some_and(|since| v.snapshot.now.since(since) >= UNREACHABLE_MS) =>
        {
            (DeletionPrecondition::NotRunning, "its worker is unreachable")
        }
        Phase::Running | Phase::Pending | Phase::Finished { .. } => return None,
    };
    Some(Proposal::new(ApiStep::DeletePod { pod: m.pod.reference(), only_if }, Reason::Repair, note))
}

/// Whether its shard has a primary for a new copy to sync from, and a copy that is not about to end.
fn has_lasting_copy(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Some((primary, _)) = v.primary(m.pod.shard) else { return false };
    !primary.is_stopping() || !v.synced_replicas(m.pod.shard).is_empty()
}

fn is_whole_without(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    v.synced_replicas(m.pod.shard).len() >= usize::from(v.snapshot.desired.replicas)
}
