//! Evidence about an unresponsive node that others list as a slot owner: how it fails to respond, which nodes
//! have lost contact with it, and what would prove it dead.
//!
//! Votes are not evidence: a replica that had never synced won an election against its live primary within
//! 2 ms and wiped its data (measured on Valkey 9.1.2, `CLUSTER FAILOVER FORCE`). Rules that act on a missing
//! primary must therefore check this evidence first.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::{declared_dead, given_up};
use crate::model::step::DeathEvidence;
use crate::model::{
    NodeId, NodeReport, Observed, Peer, Phase, PodUid, ProbeFailure, Role, Shard, Slots, WorkerName,
};
use crate::plan::analysis::declared_dead::unresponsive_member_at;
use crate::view::{ClusterView, Member};

/// The result of the operator's attempt to reach a missing node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reachability {
    /// The connection is refused, another process has its address, or its container has exited.
    Refused,
    /// The probe timed out: the process, its worker or the network is stuck.
    TimedOut,
    /// The node responds although it has no Pod.
    Responding,
    /// Any other failure, which proves nothing.
    Unknown,
}

/// An unresponsive node that its peers list as a slot owner. `evidence_about` also uses this type, with no slots,
/// for other unresponsive nodes such as replicas.
#[derive(Debug)]
pub(crate) struct MissingPrimary<'v, 'a> {
    pub id: &'a NodeId,
    /// The primary's address according to its peers.
    pub address: Option<IpAddr>,
    /// The primary's slots according to its peers.
    pub slots: Slots,
    pub reachability: Reachability,
    /// The Pod at the primary's address, if there is one.
    pub pod: Option<&'v Member<'a>>,
    /// The primary's responsive replicas.
    pub replicas: Vec<&'v Member<'a>>,
}

/// Returns the unresponsive slot owners, sorted by ID.
pub(crate) fn missing_primaries<'v, 'a>(v: &'v ClusterView<'a>) -> Vec<MissingPrimary<'v, 'a>> {
    v.missing_slot_owners().iter().map(|(id, slots)| evidence_about(v, id, slots.clone())).collect()
}

/// Returns the evidence about a node ID that does not belong to any responsive member.
pub(crate) fn evidence_about<'v, 'a>(
    v: &'v ClusterView<'a>,
    id: &'a NodeId,
    slots: Slots,
) -> MissingPrimary<'v, 'a> {
    let address = v.peer_lists().address(id);
    let pod = address.and_then(|ip| unresponsive_member_at(v, ip));
    let replicas = v.replicas_of(id).iter().collect();
    MissingPrimary { id, address, slots, reachability: reachability_of(v, id, address, pod), pod, replicas }
}

/// Returns the Pods to keep as evidence while slots have no responding owner. Only an exited Pod shows which
/// node is dead.
pub(crate) fn pods_needed_as_evidence<'a>(v: &ClusterView<'a>) -> BTreeSet<&'a PodUid> {
    if v.missing_slot_owners().is_empty()
        && (v.owned_slots().is_all() || !v.snapshot.recorded.formation_complete)
    {
        return BTreeSet::new();
    }
    let mut needed = BTreeSet::new();
    for id in v.listed_ids_without_reply() {
        if let Some(ip) = v.peer_lists().address(id)
            && let Some(member) = unresponsive_member_at(v, ip)
        {
            needed.insert(&member.pod.uid);
        }
    }
    // The nodes that list a dead member may themselves be briefly unresponsive.
    for (shard, members) in v.shards() {
        let has_unresponsive = members.iter().any(|m| m.pod.phase == Phase::Running && m.node().is_none());
        if has_unresponsive && v.primary(shard).is_none() {
            needed.extend(members.iter().map(|m| &m.pod.uid));
        }
    }
    needed
}

fn reachability_of(
    v: &ClusterView<'_>,
    id: &NodeId,
    address: Option<IpAddr>,
    pod: Option<&Member<'_>>,
) -> Reachability {
    let failure = match (pod, v.snapshot.valkey.podless_nodes.get(id)) {
        (Some(m), _) if matches!(m.pod.phase, Phase::Finished { .. }) => return Reachability::Refused,
        (Some(Member { observed: Observed::Unreachable(cause), .. }), _)
        | (None, Some(Observed::Unreachable(cause))) => *cause,
        (_, Some(Observed::Reported(_))) => return Reachability::Responding,
        // Peers clear a node's address when a different node responds there.
        (None, None) if address.is_none() => return Reachability::Refused,
        _ => return Reachability::Unknown,
    };
    match failure {
        ProbeFailure::Refused if pod.is_none() && has_unidentified_member(v) => Reachability::TimedOut,
        ProbeFailure::Refused if may_be_behind_firewall(v, id, pod) => Reachability::TimedOut,
        ProbeFailure::Refused => Reachability::Refused,
        // A deleted Pod's address may have been reused by another server, which rejects this cluster's
        // passwords.
        ProbeFailure::Timeout | ProbeFailure::Auth => Reachability::TimedOut,
        ProbeFailure::Reset | ProbeFailure::Busy | ProbeFailure::TooManyClients | ProbeFailure::Garbled => {
            Reachability::Unknown
        }
    }
}

/// Whether a refused connection must be treated as a timeout because a firewall may have refused it. Only the
/// `Safe` failover policy assumes that, and it waits for the Pod to report an exit instead. A deleted Pod never
/// reports one. So if the Pod is gone, the refusal is trusted once a partitioned primary would have stopped
/// accepting writes.
fn may_be_behind_firewall(v: &ClusterView<'_>, id: &NodeId, pod: Option<&Member<'_>>) -> bool {
    let s = v.snapshot;
    if !s.desired.failover.is_safe {
        return false;
    }
    let lost_ms = s.history.lost_primaries.get(id).map_or(0, |since| s.now.since(*since));
    let may_serve = lost_ms < s.desired.minority_stops_after_ms();
    pod.is_some() || (may_serve && !v.listed_slots(id).is_empty())
}

/// Whether an unresponsive member may hold a copy although no node lists its Pod IP. Peers may know it only by
/// a stable address whose Service was deleted before this process started. That address refuses connections
/// even if the node is alive.
fn has_unidentified_member(v: &ClusterView<'_>) -> bool {
    v.all_members().any(|member| may_hold_copy(v, member) && !is_listed(v, member))
}

/// Whether any responsive node lists a peer at this member's address.
pub(crate) fn is_listed(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    member.pod.ip.is_some_and(|ip| v.peer_lists().has_address(ip))
}

impl<'a> MissingPrimary<'_, 'a> {
    /// Whether a responsive node other than `except` is disconnected from this primary or does not list
    /// it.
    pub(crate) fn is_lost_by_a_peer(&self, v: &ClusterView<'_>, except: Option<&NodeId>) -> bool {
        for list in v.peer_lists().iter() {
            let has_lost_contact = list.line(self.id).is_none_or(Peer::is_unreachable);
            if has_lost_contact
                && list.reported_by.iter().any(|(_, node)| Some(&node.id) != except && !node.is_isolated())
            {
                return true;
            }
        }
        false
    }

    /// Whether any replica is still connected to this primary.
    pub(crate) fn has_connected_replica(&self) -> bool {
        self.replicas.iter().any(|m| m.link().is_some_and(|(_, link)| link.up))
    }

    /// Whether the majority of the slot owners flags this primary as suspected or failed.
    pub(crate) fn is_suspected(&self, v: &ClusterView<'_>) -> bool {
        let suspects = |p: Option<&Peer>| p.is_some_and(|p| p.suspected || p.failed);
        v.peer_lists().count_owners_if(self.id, suspects) >= election_quorum(v)
    }

    /// Whether this primary's host does not acknowledge the operator's packets, and neither its replicas nor
    /// a majority of the slot owners can reach it. Both are required: the operator itself may be partitioned,
    /// and peers also get no reply from a primary that is merely busy.
    pub(crate) fn is_host_unreachable(&self, v: &ClusterView<'_>) -> bool {
        let has_no_reply = |p: Option<&Peer>| p.is_some_and(|p| !p.is_reached());
        self.pod.is_some_and(|m| v.snapshot.is_unacknowledged(m.pod))
            && self.replicas.iter().filter_map(|m| m.node()).all(|n| has_no_reply(n.peers.get(self.id)))
            && v.peer_lists().count_owners_if(self.id, has_no_reply) >= election_quorum(v)
    }

    /// Returns the proof that this primary is dead, if there is one.
    pub(crate) fn proof_of_death(&self, v: &ClusterView<'_>) -> Option<DeathEvidence> {
        if let Some(proof) = self.external_proof(v) {
            return Some(proof);
        }
        let is_refused_and_lost = self.reachability == Reachability::Refused
            && !self.has_connected_replica()
            && self.is_lost_by_a_peer(v, None);
        if is_refused_and_lost { Some(DeathEvidence::Refused) } else { None }
    }

    /// Returns proof that is strong enough to give up this primary's data. With a journal, refused connections are
    /// not enough while its Pod exists. A firewall may be refusing them while the primary keeps running, and if it
    /// has no in-sync replica to wait for, the journal can still confirm its writes.
    pub(crate) fn proof_of_loss(&self, v: &ClusterView<'_>) -> Option<DeathEvidence> {
        if v.snapshot.desired.has_journal() && self.pod.is_some() {
            self.external_proof(v)
        } else {
            self.proof_of_death(v)
        }
    }

    /// Returns the proof that comes from Kubernetes, from a user or from `giveUpShardAfterSeconds`, not from a
    /// node.
    fn external_proof(&self, v: &ClusterView<'_>) -> Option<DeathEvidence> {
        let proof = match self.pod {
            Some(m) => proof_for_member(v, m),
            None => self.worker(v).and_then(|worker| self.proof_without_pod(v, worker)),
        };
        if proof.is_none() && declared_dead::is_confirmed_dead(v, self.id) {
            return Some(DeathEvidence::DeclaredByUser);
        }
        proof
    }

    fn proof_without_pod(&self, v: &ClusterView<'_>, worker: &WorkerName) -> Option<DeathEvidence> {
        if let Some(proof) = proof_for_worker(v, worker) {
            return Some(proof);
        }
        let worker_state = v.snapshot.kubernetes.workers.get(worker);
        let is_given_up = self.reachability == Reachability::TimedOut
            && self.replicas.iter().all(|m| has_no_data(m) || m.is_stale())
            && worker_state.is_some_and(|worker| given_up::is_given_up_with_worker(v.snapshot, worker));
        if is_given_up { Some(DeathEvidence::GivenUp) } else { None }
    }

    /// Returns the worker that runs this primary, if known. The Pod may be deleted, but a process never moves
    /// to another worker.
    pub(crate) fn worker(&self, v: &ClusterView<'a>) -> Option<&'a WorkerName> {
        match self.pod {
            Some(m) => m.pod.worker.as_ref(),
            None => v.snapshot.history.node_workers.get(self.id),
        }
    }

    /// Returns this primary's shard, taken from its Pod or else from its replicas.
    pub(crate) fn shard(&self) -> Option<Shard> {
        self.pod.or_else(|| self.replicas.first().copied()).map(|m| m.pod.shard)
    }
}

/// Returns evidence that this Pod's process is dead, from Kubernetes or because `giveUpShardAfterSeconds` has
/// elapsed.
pub(crate) fn proof_for_member(v: &ClusterView<'_>, m: &Member<'_>) -> Option<DeathEvidence> {
    if matches!(m.pod.phase, Phase::Finished { .. }) {
        return Some(DeathEvidence::ContainerExited);
    }
    let worker = m.pod.worker.as_ref()?;
    if let Some(proof) = proof_for_worker(v, worker) {
        return Some(proof);
    }
    if given_up::is_given_up(v, m) { Some(DeathEvidence::GivenUp) } else { None }
}

/// Returns evidence from Kubernetes that every process on this worker is dead.
pub(super) fn proof_for_worker(v: &ClusterView<'_>, worker: &WorkerName) -> Option<DeathEvidence> {
    match v.snapshot.kubernetes.workers.get(worker) {
        None => Some(DeathEvidence::WorkerRemoved),
        Some(w) if w.out_of_service => Some(DeathEvidence::OutOfService),
        Some(_) => None,
    }
}

/// Returns the number of votes that an election needs: more than half of all nodes that own slots
/// in any list.
pub(crate) fn election_quorum(v: &ClusterView<'_>) -> usize {
    v.peer_lists().voters() / 2 + 1
}

/// Counts the slot owners that can vote for this replica: they list it as a replica of that
/// primary.
pub(crate) fn count_votes(v: &ClusterView<'_>, replica: &NodeId, primary: &NodeId) -> usize {
    count_votes_if(v, replica, primary, |_| true)
}

/// Whether the replica would lose an election because it has an outdated config epoch for its primary.
///
/// Newer versions of Valkey correct the epoch when they refuse the vote. Older ones, 8.0.1 among
/// them, never do, and there is no other way to correct it (valkey-io/valkey#2178).
pub(crate) fn has_stale_epoch(v: &ClusterView<'_>, replica: &NodeReport, primary: &NodeId) -> bool {
    let Some(known_epoch) = replica.peers.get(primary).map(|p| p.epoch) else { return false };
    count_votes_if(v, &replica.id, primary, |p| p.epoch <= known_epoch) < election_quorum(v)
}

/// Like `count_votes`, but counts only the voters whose peer entry for the primary passes `grants_vote`.
fn count_votes_if(
    v: &ClusterView<'_>,
    replica: &NodeId,
    primary: &NodeId,
    grants_vote: impl Fn(&Peer) -> bool,
) -> usize {
    let mut votes = 0;
    // Neither the replica, which owns no slots, nor the unresponsive primary votes.
    for list in v.peer_lists().iter() {
        let Some(listed) = list.line(replica) else { continue };
        let knows_replica = !listed.handshake && listed.replica_of.as_ref() == Some(primary);
        if knows_replica && list.line(primary).is_some_and(&grants_vote) {
            votes += list.voters();
        }
    }
    votes
}

/// Whether the replica has none of its primary's data: it never completed a sync, or the shard was
/// empty.
pub(crate) fn has_no_data(m: &Member<'_>) -> bool {
    let Some(node) = m.node() else { return false };
    let is_disconnected = matches!(node.role, Role::Replica { link, .. } if !link.up && !link.syncing);
    is_disconnected && !node.loading && node.keys == 0
}

/// Returns the IDs of this primary's unresponsive replicas that are not proven dead. Each may hold a
/// copy.
pub(crate) fn possibly_alive_replicas<'v, 'a>(
    v: &'v ClusterView<'a>,
    primary: &'v MissingPrimary<'_, '_>,
) -> impl Iterator<Item = &'a NodeId> + use<'v, 'a> {
    v.unresponsive_copies(primary.id)
        .filter(|id| evidence_about(v, id, Slots::none()).proof_of_death(v).is_none())
}

/// Returns another member of the primary's shard that [may have the last copy](may_have_last_copy).
pub(crate) fn unresponsive_member_with_copy<'v, 'a>(
    v: &'v ClusterView<'a>,
    primary: &MissingPrimary<'_, '_>,
) -> Option<&'v Member<'a>> {
    let mut others = v.members(primary.shard()?).iter().filter(|m| m.pod.ip != primary.address);
    others.find(|m| may_have_last_copy(v, m))
}

/// Whether the member has been in service and [may still have data](may_have_data), so that its shard
/// must not be given up.
pub(crate) fn may_have_last_copy(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    has_served(m) && may_have_data(v, m)
}

fn has_served(m: &Member<'_>) -> bool {
    m.is_in_service() || m.pod.is_labelled_primary()
}

/// Whether the member has been in service (its readiness gate is true, or it is labelled as primary), is
/// unresponsive and is not proven dead. It may hold a copy regardless of the peer lists, because nodes that joined
/// after it stopped responding never learn its role or slots.
pub(crate) fn may_hold_copy(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    has_served(m) && may_still_be_running(v, m)
}

/// Whether the member is unresponsive but not proven dead.
pub(crate) fn may_still_be_running(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Observed::Unreachable(failure) = m.observed else { return false };
    (*failure != ProbeFailure::Refused || v.snapshot.desired.failover.is_safe)
        && proof_for_member(v, m).is_none()
}

/// Like [`may_still_be_running`], but with a backup journal, a refused connection never proves the member dead (see
/// [`MissingPrimary::proof_of_loss`]).
pub(crate) fn may_have_data(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    if v.snapshot.desired.has_journal() {
        matches!(m.observed, Observed::Unreachable(_)) && proof_for_member(v, m).is_none()
    } else {
        may_still_be_running(v, m)
    }
}
