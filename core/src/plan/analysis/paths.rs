//! Members that are cut off from some workers, but not from the cluster.

use std::collections::BTreeSet;

use super::quorum::election_quorum;
use crate::model::follower::Standing;
use crate::model::{NodeId, Observed, Peer, ProbeFailure, WorkerName};
use crate::view::{ClusterView, Member};

/// Whether the network keeps the operator from a member that the cluster still reaches: a majority of the slot owners,
/// or one of its replicas while no majority suspects it.
pub(crate) fn serves_elsewhere(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let (s, lists) = (v.snapshot, v.peer_lists());
    let is_on_live_worker = s.worker_of(member.pod).is_some_and(|worker| !worker.out_of_service);
    if *member.observed != Observed::Unreachable(ProbeFailure::Timeout) || !is_on_live_worker {
        return false;
    }
    let Some(id) = listed_id(v, member) else { return false };
    // A node that accepts the monitor's packets and answers only its peers has paused its clients.
    let has_paused_clients = s.monitors.last_contacts.contains_key(&member.pod.uid)
        && !s.monitors.unacknowledged.contains(&member.pod.uid)
        && lists.entries_for(id).all(Peer::is_reached);
    if has_paused_clients {
        return false;
    }
    let reaching_owners = lists.count_owners_if(id, |entry| entry.is_some_and(Peer::is_reached));
    let own_vote = usize::from(!v.listed_slots(id).is_empty());
    if reaching_owners > 0 && reaching_owners + own_vote >= election_quorum(v) {
        return true;
    }
    let suspecting_owners =
        lists.count_owners_if(id, |entry| entry.is_some_and(|peer| peer.suspected || peer.failed));
    // A replica keeps the `fail` flag for two node timeouts after its primary has answered again.
    let answers = |peer: &Peer| peer.connected && peer.answers && !peer.suspected;
    let is_receiving = |replica: &Member<'_>| {
        replica.link().is_some_and(|(_, link)| link.in_sync() && !link.is_stalled())
            && replica.node().and_then(|node| node.peers.get(id)).is_some_and(answers)
    };
    suspecting_owners < election_quorum(v) && v.replicas_of(id).iter().any(is_receiving)
}

/// Returns the workers from which the operator or a responsive node cannot reach this unresponsive member.
pub(crate) fn workers_without_path<'a>(v: &ClusterView<'a>, member: &Member<'_>) -> BTreeSet<&'a WorkerName> {
    let id = listed_id(v, member);
    let cut_off = v
        .responding()
        .filter(|(_, node)| id.and_then(|id| node.peers.get(id)).is_some_and(|peer| !peer.is_reached()));
    cut_off.filter_map(|(m, _)| m.pod.worker.as_ref()).chain(&v.snapshot.monitors.own_worker).collect()
}

/// Returns the workers with a bad path from some primary: a replica there is far behind, or a node there cannot reach
/// a slot owner that another node reaches.
pub(crate) fn workers_with_bad_path<'a>(v: &ClusterView<'a>) -> BTreeSet<&'a WorkerName> {
    let is_cut_off = |(id, peer): (&NodeId, &Peer)| {
        let is_running =
            || v.by_id(id).is_some() || v.peer_lists().reached().any(|(reached, _)| reached == id);
        !peer.slots.is_empty() && !peer.is_reached() && is_running()
    };
    v.responding()
        .filter(|(member, node)| member.standing() >= Standing::Lagging || node.peers.iter().any(is_cut_off))
        .filter_map(|(member, _)| member.pod.worker.as_ref())
        .collect()
}

/// Returns two workers whose nodes respond to the operator, although one of them has timed out on the other.
pub(crate) fn separated_workers<'a>(v: &ClusterView<'a>) -> Option<(&'a WorkerName, &'a WorkerName)> {
    let timed_out = v.responding().flat_map(|(member, node)| {
        let lost = node.peers.iter().filter(|(_, peer)| peer.suspected || peer.failed);
        lost.filter_map(|(id, _)| member.pod.worker.as_ref().zip(v.by_id(id)?.pod.worker.as_ref()))
    });
    timed_out.filter(|(from, to)| from != to).min()
}

/// Returns the unresponsive node that peers list at this member's address.
fn listed_id<'a>(v: &ClusterView<'a>, member: &Member<'_>) -> Option<&'a NodeId> {
    let ip = member.pod.ip?;
    v.listed_ids_without_reply().iter().copied().find(|id| v.peer_lists().address(id) == Some(ip))
}
