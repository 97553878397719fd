//! Forgets missing nodes: removes a node ID that has no Pod from every node's list.
//!
//! Some nodes are not forgotten:
//!
//! - a slot owner before its replica is promoted: its slots would vanish everywhere, and no
//!   election could start (measured);
//! - a node that still responds: Valkey 8.1 and newer meet it again every few seconds;
//! - a node that a running replica still follows;
//! - a node that may hold the last copy of an unreachable primary's data.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::ids::short_id;
use crate::model::{
    NodeId, NodeReport, NodeStep, Peer, Plan, ProbeFailure, Proposal, Reason, Role, Stage, Target,
};
use crate::plan::analysis::liveness::{Liveness, UnresponsiveNode};
use crate::plan::analysis::shards::orphaned_slots;
use crate::view::{ClusterView, Member};

/// The maximum number of nodes forgotten per pass. Each needs a command on every node, and the next
/// pass follows immediately.
const IDS_PER_PASS: usize = 64;

pub(crate) fn forget_removed_nodes(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let mut targets = TargetCache::default();
    for id in v.listed_ids_without_reply() {
        let obstacle = match reason_to_keep_listed(v, id) {
            None if plan.steps.len() < IDS_PER_PASS => None,
            None => Some("other nodes are being forgotten first".to_owned()),
            Some(reason) => Some(reason),
        };
        match obstacle {
            // Nothing to do: the ID is listed only by members that are leaving or cannot forget it yet.
            _ if !has_member_to_forget_it(v, id) => {}
            None if is_tied_with_successor(v, id) => {
                let (at, on) = (v.peer_lists().address(id), targets.of(v, id).to_vec());
                let note = "its successor has the same epoch, so other nodes still list it as the slot owner";
                let step = NodeStep::ForgetLostPrimary { id: (*id).clone(), at, on };
                plan.steps.push(Proposal::new(step, Reason::Repair, note));
            }
            None => plan.steps.push(Proposal::new(
                NodeStep::Forget { id: (*id).clone(), on: targets.of(v, id) },
                Reason::Repair,
                "its Pod no longer exists",
            )),
            Some(reason) => {
                let message = format!("Node {} stays in the cluster for now: {reason}", short_id(id));
                plan.wait(None, Stage::Agreeing, message);
            }
        }
    }
    plan
}

/// Returns the members that should forget this ID. A replica cannot forget its own primary until it is
/// attached to another.
fn members_listing<'v, 'a>(v: &'v ClusterView<'a>, id: &'v NodeId) -> impl Iterator<Item = &'v Member<'a>> {
    let lists =
        v.peer_lists().iter().filter(move |list| list.line(id).is_some()).flat_map(|list| &list.reported_by);
    let can_forget = move |(m, n): &&'v (Member<'a>, &'a NodeReport)| {
        m.takes_part() && n.id != *id && !is_replica_of(n, id)
    };
    lists.filter(can_forget).map(|(m, _)| m).filter(|m| m.pod.ip.is_some())
}

/// Caches the members that should forget a node ID. The key is the indexes of the distinct peer lists that
/// contain the ID. Most removed IDs appear in the same lists, so they share one entry.
#[derive(Default)]
struct TargetCache(BTreeMap<Vec<usize>, Arc<[Target]>>);

impl TargetCache {
    fn of(&mut self, v: &ClusterView<'_>, id: &NodeId) -> Arc<[Target]> {
        let collect = || members_listing(v, id).filter_map(Member::target).collect();
        // The node's own replicas cannot forget it, so the result is specific to this ID and cannot be cached.
        if !v.replicas_of(id).is_empty() {
            return collect();
        }
        let lists = v.peer_lists().iter().enumerate().filter(|(_, list)| list.line(id).is_some());
        Arc::clone(self.0.entry(lists.map(|(index, _)| index).collect()).or_insert_with(collect))
    }
}

fn has_member_to_forget_it(v: &ClusterView<'_>, id: &NodeId) -> bool {
    members_listing(v, id).next().is_some()
}

fn is_replica_of(node: &NodeReport, id: &NodeId) -> bool {
    matches!(&node.role, Role::Replica { of, .. } if of == id)
}

/// Returns why the node must not be forgotten yet.
fn reason_to_keep_listed<'a>(v: &ClusterView<'a>, id: &'a NodeId) -> Option<String> {
    if let Some(pod) = pod_at_its_address(v, id) {
        return Some(format!("Pod {pod} at its address is not responding"));
    }
    match v.snapshot.valkey.podless_nodes.get(id) {
        Some(crate::model::Observed::Reported(_)) => {
            return Some("its process is still responding".to_owned());
        }
        // `Auth` means that the address now belongs to another server, which rejects this cluster's
        // passwords.
        Some(crate::model::Observed::Unreachable(
            ProbeFailure::Refused | ProbeFailure::Timeout | ProbeFailure::Auth,
        )) => {}
        Some(_) => return Some("its process has not exited".to_owned()),
        None if v.peer_lists().address(id).is_some() => {
            return Some("its address has not been checked yet".to_owned());
        }
        None => {}
    }
    // Forgetting a slot owner would leave its slots unassigned, and its replicas could not be elected.
    if !v.listed_slots(id).is_empty() && !has_nothing_to_lose(v) && !is_tied_with_successor(v, id) {
        return Some("it owns slots until a replica is promoted".to_owned());
    }
    if has_unknown_owners(v) {
        return Some("it may own slots, and no primary is responding that would know".to_owned());
    }
    if let Some(owner) = primary_if_last_copy(v, id) {
        return Some(format!("it may hold the last copy of the slots owned by node {}", short_id(owner)));
    }
    // A node normally stays listed while it has a replica (see the last line). That could deadlock if a slot
    // owner dies during formation and a new node is given its slots:
    //
    // - The operator does not introduce the new owner (`CLUSTER MEET`) to nodes that still list the dead owner,
    //   because both claim the same slots.
    // - The dead owner's replica cannot be attached to the new owner (`CLUSTER REPLICATE`) until it knows it.
    //
    // So if no data can be lost, all nodes except that replica forget the dead owner without waiting.
    let is_listed_by_others =
        || v.responding().any(|(_, n)| n.peers.contains_key(id) && !is_replica_of(n, id));
    if has_nothing_to_lose(v) && is_listed_by_others() {
        return None;
    }
    v.replicas_of(id).first().map(|m| format!("{} still replicates from it", m.pod.name))
}

/// Whether some slots may have an owner that the operator cannot see: no slot owner responds, some slots have
/// no known owner, and an unreachable member may still be running.
///
/// The node to be forgotten could be that owner. Gossip would also pass the `CLUSTER FORGET` on to the
/// unreachable nodes, so they would forget it too.
fn has_unknown_owners(v: &ClusterView<'_>) -> bool {
    v.snapshot.recorded.formation_complete
        && v.responding_owners().next().is_none()
        && v.all_members().any(|member| Liveness::of(v, member).may_be_running())
        && !orphaned_slots(v).is_empty()
}

/// Whether other nodes still list this node as the owner of slots that a member (its successor) now owns at the
/// same config epoch.
///
/// That happens when a replica takes over without votes after missing its primary's latest epoch. Only
/// a higher epoch replaces a claim, and Valkey resolves collisions only between running nodes, so the
/// other nodes would redirect clients to the dead node forever (measured on Valkey 8.0.1).
fn is_tied_with_successor(v: &ClusterView<'_>, id: &NodeId) -> bool {
    let mut claims = v.peer_lists().entries_for(id).filter(|claim| !claim.slots.is_empty()).peekable();
    let is_tied = |claim: &Peer| {
        v.responding().any(|(_, node)| node.epoch == claim.epoch && claim.slots.is_subset(node.slots()))
    };
    v.snapshot.recorded.formation_complete && claims.peek().is_some() && claims.all(is_tied)
}

/// Returns the ID of this node's primary if this node may hold the last copy of that primary's data, because
/// neither the primary nor any of its replicas responds. Forgetting the node would give up data that may only
/// be behind a network partition.
fn primary_if_last_copy<'a>(v: &ClusterView<'a>, id: &'a NodeId) -> Option<&'a NodeId> {
    let owner = v.peer_lists().entries_for(id).find_map(|p| p.replica_of.as_ref())?;
    let has_unserved_slots = || !v.listed_slots(owner).minus(v.owned_slots()).is_empty();
    let has_no_responsive_copy =
        v.snapshot.recorded.formation_complete && v.by_id(owner).is_none() && v.replicas_of(owner).is_empty();
    let is_proven_dead = || UnresponsiveNode::of(v, id).proof_of_death(v).is_some();
    (has_no_responsive_copy && has_unserved_slots() && !is_proven_dead()).then_some(owner)
}

/// Whether no data can be lost: the formation is not complete, and no node holds a key. Even a slot
/// owner can be forgotten then.
fn has_nothing_to_lose(v: &ClusterView<'_>) -> bool {
    !v.snapshot.recorded.formation_complete && v.responding().all(|(_, n)| n.keys == 0)
}

/// Returns the name of an unresponsive Pod whose IP is the address that peers list for node `id`. That Pod may
/// still be running the node, because a missing reply does not prove that it has exited.
fn pod_at_its_address<'a>(v: &ClusterView<'a>, id: &NodeId) -> Option<&'a str> {
    let ip = v.peer_lists().address(id)?;
    v.members_at(ip)
        .iter()
        .filter(|m| m.node().is_none())
        .find(|m| !m.has_ended() && !matches!(m.pod.phase, crate::model::Phase::Finished { .. }))
        .map(|m| m.pod.name.as_str())
}
