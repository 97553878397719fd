//! Checks for cluster formation: whether every node responds, and whether all agree on the topology.

use std::time::Duration;

use crate::model::{NodeReport, Observed, Peer, Phase, Role, valkey_config};
use crate::view::peer_lists::PeerList;
use crate::view::{ClusterView, Member};

/// How long formation waits for a Pod to start before continuing without it.
pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the nodes that take part in formation: responsive nodes that are not being removed.
pub(crate) fn forming_nodes<'a, 'v>(
    v: &'v ClusterView<'a>,
) -> impl Iterator<Item = (&'v Member<'a>, &'a NodeReport)> {
    v.responding().filter(|(m, _)| m.is_staying() && v.snapshot.desired.wants(m.pod.shard))
}

/// Whether formation has the nodes that it needs: every shard has all its Pods and at least one responsive node,
/// and each Pod either responds or has failed to start in time. Always false once formation is complete.
pub(crate) fn all_nodes_respond(v: &ClusterView<'_>) -> bool {
    if v.snapshot.recorded.formation_complete {
        return false;
    }
    let has_started_or_is_stuck = |m: &Member<'_>| {
        let cannot_start = m.pod.phase == Phase::Pending
            && (m.pod.problem.is_some() || v.snapshot.now.duration_since(m.pod.created) > START_TIMEOUT);
        // A loading node normally does not count as started, but a replica that is loading a full sync does.
        m.node().is_some_and(|n| !n.loading || m.link().is_some()) || cannot_start
    };
    // A shard removed from the spec may already have slots, and an unreachable member may own them.
    let unreachable = |m: &Member<'_>| m.pod.phase == Phase::Running && m.node().is_none();
    if v.all_members().any(|m| m.is_staying() && !v.snapshot.desired.wants(m.pod.shard) && unreachable(m)) {
        return false;
    }
    if unresponsive_stopping_member(v).is_some() {
        return false;
    }
    v.snapshot.desired.shards().all(|shard| {
        let members: Vec<_> = v.staying(shard).collect();
        members.len() >= v.snapshot.desired.copies()
            && members.iter().all(|m| has_started_or_is_stuck(m))
            && members.iter().any(|m| m.node().is_some())
    })
}

/// If some slots have no known owner, returns an unresponsive, stopping member that may own them: one that is still
/// running on a worker that is neither unreachable nor out of service.
pub(crate) fn unresponsive_stopping_member<'a, 'v>(v: &'v ClusterView<'a>) -> Option<&'v Member<'a>> {
    if !v.snapshot.recorded.formation_started || v.owned_slots().is_all() {
        return None;
    }
    v.all_members().find(|m| {
        let is_running = m.pod.phase == Phase::Running && !m.has_ended();
        let has_worker = v.snapshot.worker_of(m.pod).is_some_and(|worker| !worker.is_given_up());
        m.is_stopping() && m.node().is_none() && is_running && has_worker
    })
}

/// Whether the nodes may be introduced with `CLUSTER MEET`: they respond, all slots are assigned, replication is
/// enabled, and each node that has yet to join its peers has a config epoch.
pub(crate) fn may_meet(v: &ClusterView<'_>) -> bool {
    v.snapshot.recorded.formation_started
        && all_nodes_respond(v)
        && v.owned_slots().is_all()
        && forming_nodes(v).all(|(_, n)| {
            n.replication_enabled && (!n.is_isolated() || v.snapshot.desired.members() == 1 || n.epoch > 0)
        })
}

/// Whether formation is complete: all slots are owned, every node's list matches what its peers report about
/// themselves, and all nodes report the cluster as ok and are back on the final node timeout.
pub fn is_complete(v: &ClusterView<'_>) -> bool {
    let members: Vec<_> = v.responding().filter(|(m, _)| m.is_staying() && !m.is_prestarted()).collect();
    // An unresponsive member may still have the short node timeout used during formation.
    let unreachable = |m: &Member<'_>| m.is_staying() && m.pod.phase == Phase::Running && m.node().is_none();
    v.snapshot.recorded.formation_started
        && (v.snapshot.recorded.formation_complete || !v.all_members().any(unreachable))
        && v.owned_slots().is_all()
        && !v.snapshot.valkey.podless_nodes.values().filter_map(Observed::reported).any(|n| !has_final_timeout(v, n))
        && members.iter().all(|(_, n)| n.state_ok)
        // This includes departing members, which still act as primaries and replicas.
        && v.responding().all(|(_, n)| has_final_timeout(v, n))
        && members.iter().all(|(_, n)| is_listed_by_all(v, n))
}

/// Whether every staying member lists this node with the role and slots that it reports.
pub(crate) fn is_listed_by_all(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let is_from_staying_member =
        |list: &&PeerList<'_>| list.reported_by.iter().any(|(m, _)| m.is_staying() && !m.is_prestarted());
    // Nodes with the same view of the cluster share one peer list. A list that only one node
    // reports has no entry for that node, so skip it. A shared list has an entry for every node.
    let is_own_list =
        |list: &PeerList<'_>| matches!(list.reported_by.as_slice(), [(_, only)] if only.id == node.id);
    v.peer_lists()
        .iter()
        .filter(is_from_staying_member)
        .all(|list| is_own_list(list) || lists_as_reported(list, node))
}

/// Whether the peer list's entry for the node matches the slots or the primary that the node reports.
pub(crate) fn lists_as_reported(list: &PeerList<'_>, node: &NodeReport) -> bool {
    let role_matches = |p: &Peer| match &node.role {
        Role::Primary { slots } => p.replica_of.is_none() && p.slots == *slots,
        Role::Replica { of, .. } => p.replica_of.as_ref() == Some(of),
    };
    list.line(&node.id).is_some_and(|p| !p.handshake && role_matches(p))
}

/// Whether the node uses the regular `cluster-node-timeout` rather than the short one for formation.
pub(crate) fn has_final_timeout(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let final_timeout = v.snapshot.desired.node_timeout_ms().to_string();
    valkey_config::is_in_effect(node, "cluster-node-timeout", &final_timeout, &v.snapshot.valkey.applied)
}

/// Whether formation has ever completed. If so, anything missing was lost rather than not yet created.
pub(crate) fn was_formed(v: &ClusterView<'_>) -> bool {
    v.snapshot.recorded.formation_complete || is_complete(v)
}
