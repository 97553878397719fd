//! Enables the replication user on new nodes, which lets them act as a replica or a replication source.
//!
//! A node starts with this user disabled. A new Pod may reuse the IP address of a dead primary that other nodes
//! still list. That primary's replica could then reconnect to the address and sync the new node's empty dataset.
//! With the user disabled, the replica keeps its data (measured on Valkey 8.0.1 and 9.1.2).

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::model::ids::short_id;
use crate::model::{BlockReason, NodeId, NodeReport, Plan, Reason};
use crate::plan::steps::join::plan_join;
use crate::view::{ClusterView, Member};

pub(crate) fn enable_replication(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    // Skip prestarted Pods: the rule for outdated members decides when they join.
    let is_due = |m: &Member<'_>| m.is_staying() && !m.is_prestarted();
    let new_members: Vec<_> =
        v.responding().filter(|(m, n)| is_due(m) && !n.replication_enabled && !n.loading).collect();
    if new_members.is_empty() {
        return plan;
    }
    let listed = ids_by_address(v);
    for (member, node) in new_members {
        if let Some(other) = former_id_at_address(&listed, member, node) {
            plan.block(
                BlockReason::AddressInUse,
                Some(member.pod.shard),
                format!(
                    "{} is waiting: other nodes still list its IP address for the removed node {}",
                    member.pod.name,
                    short_id(other)
                ),
            );
        } else {
            let reason = if v.snapshot.recorded.formation_complete { Reason::Capacity } else { Reason::Form };
            plan_join(v, member, reason, "no other node is listed under its address", &mut plan);
        }
    }
    plan
}

/// Returns the node IDs listed at each address.
fn ids_by_address<'a>(v: &ClusterView<'a>) -> BTreeMap<IpAddr, Vec<&'a NodeId>> {
    let mut ids: BTreeMap<IpAddr, Vec<&NodeId>> = BTreeMap::new();
    for (id, peer) in v.peer_lists().lines().filter(|(_, p)| !p.handshake) {
        if let Some(ip) = peer.ip {
            ids.entry(ip).or_default().push(id);
        }
    }
    ids
}

/// Returns a different node ID that is still listed at this member's address.
fn former_id_at_address<'a>(
    listed: &BTreeMap<IpAddr, Vec<&'a NodeId>>,
    member: &Member<'_>,
    node: &NodeReport,
) -> Option<&'a NodeId> {
    listed.get(&member.pod.ip?)?.iter().copied().find(|id| **id != node.id)
}
