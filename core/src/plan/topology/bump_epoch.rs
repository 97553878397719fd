//! Bumps a primary's epoch when another node keeps listing one of its replicas as a primary.
//!
//! A replica advertises its primary's epoch. A node that receives the replica's first messages out of order
//! lists it as an empty primary with its previous epoch. If that epoch is higher, the node ignores all later
//! messages as stale and would never vote for the replica (measured on Valkey 9.1.2).

use crate::model::{NodeReport, NodeStep, Plan, Proposal, Reason};
use crate::view::member::is_working_replica_of;
use crate::view::{ClusterView, Member};

/// The uptime after which gossip should have propagated a node's role, in milliseconds.
const ROLE_PROPAGATION_MS: i64 = 10_000;

pub(crate) fn bump_outranked_epochs(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for (shard, members) in v.shards() {
        let Some((member, primary)) = v.primary(shard) else { continue };
        let Some(replica) = members.iter().find(|m| is_ignored_as_stale(v, m, primary)) else { continue };
        if let Some(on) = member.target().filter(|_| is_undisputed(v, primary)) {
            let note = format!("other nodes do not recognise {} as its replica", replica.pod.name);
            plan.steps.push(Proposal::new(NodeStep::BumpEpoch { on }, Reason::Repair, note));
        }
    }
    plan
}

/// Whether the member replicates from this primary, and is listed as an empty primary with a higher
/// epoch.
fn is_ignored_as_stale(v: &ClusterView<'_>, member: &Member<'_>, primary: &NodeReport) -> bool {
    let replica = member
        .node()
        .filter(|n| n.uptime_ms >= ROLE_PROPAGATION_MS && is_working_replica_of(member, primary));
    replica.is_some_and(|node| {
        let mut entries = v.peer_lists().entries_for(&node.id);
        entries.any(|p| p.replica_of.is_none() && p.slots.is_empty() && p.epoch > primary.epoch)
    })
}

/// Whether no other node is about to take over any of the primary's slots. An epoch bump needs no
/// votes, and would undo such a change.
fn is_undisputed(v: &ClusterView<'_>, primary: &NodeReport) -> bool {
    let mut entries = v.peer_lists().entries_for(&primary.id);
    v.snapshot.history.recent_planned_failovers(v.snapshot.now).next().is_none()
        && !primary.is_moving_slots()
        && entries.all(|p| p.is_reached() && p.slots == *primary.slots())
}
