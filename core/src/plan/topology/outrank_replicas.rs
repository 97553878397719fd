//! Raises the epochs of all primaries after a majority of the primaries was replaced.
//!
//! That majority may still run behind a cut, and elect the replicas of the remaining primaries
//! there. When the cut ends, such a replica wins if its epoch is higher, and discards all writes since
//! the cut began. It also wins if any primary has the same epoch, because Valkey resolves that by
//! giving one of the two a new highest one (measured on 9.1.2).

use crate::model::{NodeReport, NodeStep, Plan, Proposal, Reason, Shard};
use crate::plan::analysis::missing_primaries::{election_quorum, may_hold_copy};
use crate::view::{ClusterView, Member};

/// The epochs that the other side may use besides one for each primary, as for elections that fail.
const SPARE_EPOCHS: u64 = 4;

pub(crate) fn outrank_cut_off_replicas(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let Some(before) = v.snapshot.history.epoch_before_loss else { return plan };
    let (lost, kept): (Vec<Shard>, Vec<Shard>) =
        v.shards().map(|(shard, _)| shard).partition(|shard| has_lost_primary(v, *shard));
    let was_replaced =
        lost.len() >= election_quorum(v) && lost.iter().any(|shard| v.primary(*shard).is_some());
    let has_cut_off_replica = kept.iter().flat_map(|shard| v.members(*shard)).any(|m| may_hold_copy(v, m));
    if !was_replaced || !has_cut_off_replica {
        return plan;
    }
    let above = before + v.peer_lists().voters() as u64 + SPARE_EPOCHS;
    let primaries = || v.shards().filter_map(|(shard, _)| v.primary(shard));
    if primaries().any(|(_, node)| node.epoch <= above) && primaries().all(|(_, node)| is_undisputed(v, node))
    {
        let on = primaries().filter_map(|(member, _)| member.target()).collect();
        let note = "a replica may be elected behind a cut";
        plan.steps.push(Proposal::new(NodeStep::RaiseEpochs { on, above }, Reason::Repair, note));
    }
    plan
}

/// Whether the present or former primary of the shard is silent, and may still run.
fn has_lost_primary(v: &ClusterView<'_>, shard: Shard) -> bool {
    let has_led = |m: &Member<'_>| {
        let is_listed_at = |id| v.peer_lists().address(id).is_some_and(|ip| m.pod.ip == Some(ip));
        m.pod.role_label.is_some() || v.snapshot.history.copies.silent_owners.iter().any(is_listed_at)
    };
    v.members(shard).iter().any(|m| may_hold_copy(v, m) && has_led(m))
}

/// Whether the nodes that reply agree about the slots of the primary.
fn is_undisputed(v: &ClusterView<'_>, primary: &NodeReport) -> bool {
    !primary.runs_slot_migration()
        && v.peer_lists().lines_about(&primary.id).all(|p| p.slots == *primary.slots())
}
