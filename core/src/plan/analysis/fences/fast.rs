//! Fencing in `Fast` mode: which nodes need a fence, how many replicas it requires, and whether a lost primary's
//! fence will trip.

use super::is_synced_copy_of;
use crate::model::fence::{RENEW_WITHOUT_LEASE_MS, RENEWAL_MS, WriteCondition};
use crate::model::step::StopEvidence;
use crate::model::{LeadershipState, NodeId, NodeReport, Observed, Peer, Shard, Snapshot, Worker, minority};
use crate::plan::analysis::failure_domains::{FailureDomains, Spread};
use crate::plan::analysis::liveness::{
    UnresponsiveNode, may_replicate_unseen, may_serve_unseen, possibly_alive_replicas,
};
use crate::view::{ClusterView, Member};

/// The other copies of a member's shard.
pub(crate) struct OtherCopies {
    /// The number of responsive, in-sync copies.
    pub synced: u64,
    /// The number of unresponsive copies that may be promoted on the other side of a partition. It is 1 if the only
    /// such nodes are replicas that peers list but that no longer count as copies.
    pub unresponsive: u64,
    /// The number of `synced` copies in the member's failure domain.
    synced_in_domain: u64,
    /// For a replica, the number of members in its failure domain that are not in sync yet. They would sync from
    /// this replica if it were elected on the other side of a partition.
    pub joining: u64,
    /// Whether any copy is on another worker, so that a partition could separate it from the member.
    spans_workers: bool,
}

impl OtherCopies {
    /// Counts the other copies of the member's shard. All counts are 0 without a responsive primary.
    pub(crate) fn of<'a>(v: &ClusterView<'a>, domains: &FailureDomains<'_, 'a>, member: &Member<'a>) -> Self {
        let mut copies =
            Self { synced: 0, unresponsive: 0, synced_in_domain: 0, joining: 0, spans_workers: false };
        let Some((primary_member, primary)) = v.primary(member.pod.shard) else { return copies };
        let is_replica = primary_member.pod.uid != member.pod.uid;
        for other in v.members(member.pod.shard).iter().filter(|other| other.pod.uid != member.pod.uid) {
            let shares_domain = domains.of(other) == domains.of(member);
            if is_synced_copy_of(other, primary) {
                copies.synced += 1;
                if shares_domain {
                    copies.synced_in_domain += 1;
                }
            } else if may_serve_unseen(v, other) {
                copies.unresponsive += 1;
            } else {
                if is_replica && shares_domain && other.node().is_some() {
                    copies.joining += 1;
                }
                continue;
            }
            copies.spans_workers |= other.pod.worker != member.pod.worker;
        }
        if copies.unresponsive == 0
            && v.unresponsive_copies(&primary.id).any(|id| may_be_promoted(v, id, primary))
        {
            copies.unresponsive = 1;
            copies.spans_workers = true;
        }
        copies
    }

    /// Returns how many replicas the fence requires: one more than the in-sync copies in the member's failure
    /// domain, so that at least one is outside it, but no more than there are other copies. Returns `None` if no
    /// fence is needed because all copies share a worker.
    pub(crate) fn needed_replicas(&self) -> Option<u64> {
        if !self.spans_workers {
            return None;
        }
        Some((self.synced_in_domain + 1).min(self.synced + self.unresponsive))
    }
}

/// Whether an unresponsive replica could be promoted even though it does not count as one of the shard's copies.
/// That is the case if it is not proven dead and was seen in sync with this primary. A process that is not the
/// leader or cannot reach the API server may not have seen the replica's Pod, so it assumes that the replica was in
/// sync.
fn may_be_promoted<'a>(v: &ClusterView<'a>, replica: &'a NodeId, primary: &NodeReport) -> bool {
    let was_in_sync = v.snapshot.history.synced_with(replica, &primary.id).is_some();
    (was_in_sync || !may_renew_fences(v.snapshot))
        && UnresponsiveNode::of(v, replica).proof_of_death(v).is_none()
}

/// Whether all in-sync replicas also reach the shard's primary on the cluster bus. Replication links
/// are not enough, because they appear up for many seconds into a partition.
pub(crate) fn is_reached_by_all_replicas(v: &ClusterView<'_>, shard: Shard) -> bool {
    let Some((_, primary)) = v.primary(shard) else { return false };
    let synced = v.replicas_of(&primary.id).iter().filter(|replica| is_synced_copy_of(replica, primary));
    synced
        .filter_map(Member::node)
        .all(|replica| replica.peers.get(&primary.id).is_some_and(Peer::is_reached))
}

/// Whether this process may renew the fence of a node whose other copies are unreachable. Renewing keeps a fence
/// from tripping for a short time. That time must end before another process could acquire the Lease, so this
/// process must be the leader and must have heard from the API server recently.
pub fn may_renew_fences(s: &Snapshot) -> bool {
    s.leadership == LeadershipState::Leader && s.api_silence_ms <= RENEW_WITHOUT_LEASE_MS
}

/// Whether the node has a tripped fence's settings instead of the spec's.
pub(crate) fn is_tripped(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    shows_tripped_fence(v.snapshot, node)
}

/// Whether any responsive node has a tripped fence.
pub fn has_tripped_fence(s: &Snapshot) -> bool {
    s.valkey.nodes.values().filter_map(Observed::reported).any(|node| shows_tripped_fence(s, node))
}

fn shows_tripped_fence(s: &Snapshot, node: &NodeReport) -> bool {
    let Some(write_condition) = WriteCondition::in_settings(&node.config) else { return false };
    let baseline = WriteCondition::from_spec(&s.desired);
    write_condition != baseline && write_condition == baseline.tripped(write_condition.replicas.max(1))
}

/// Returns why a lost primary is expected to reject writes, and how many milliseconds after its loss `successor`
/// may take over.
pub(crate) fn expected_stop<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &UnresponsiveNode<'_, 'a>,
    successor: &NodeId,
) -> Option<(StopEvidence, i64)> {
    let s = v.snapshot;
    let is_fenced = will_be_fenced(v, domains, primary, successor)
        && (!domains.is_majority_missing() || will_lost_majority_trip(v, domains));
    if is_fenced {
        return Some((StopEvidence::Fence, 0));
    }
    if !domains.is_majority_missing() {
        return Some((StopEvidence::Minority, minority::stops_after_ms(s)));
    }
    let worker = primary.worker(v).and_then(|name| s.kubernetes.workers.get(name));
    if worker.is_some_and(Worker::is_given_up) {
        return Some((StopEvidence::WorkerNotReady, 0));
    }
    None
}

/// Whether a lost primary's fence will reject writes within
/// [`FENCED_AFTER_MS`](crate::model::fence::FENCED_AFTER_MS): it was armed, and it requires more
/// replicas than can still be connected to that primary. `successor` is the replica to promote.
fn will_be_fenced<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &UnresponsiveNode<'_, 'a>,
    successor: &NodeId,
) -> bool {
    was_synced_copy_of(v, successor, primary.id) && has_effective_fence(v, domains, primary)
}

/// Whether a lost primary's fence was armed, and requires more replicas than may still be connected to that
/// primary.
fn has_effective_fence<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &UnresponsiveNode<'_, 'a>,
) -> bool {
    let Some(member) = primary.pod.filter(|member| was_armed(v, member)) else { return false };
    // The fence requires one more replica than were in sync in the primary's failure domain. Any other replica that
    // is still connected could therefore satisfy it.
    let mut accounted_for = Vec::new();
    for replica in possibly_alive_replicas(v, primary) {
        let unresponsive = UnresponsiveNode::of(v, replica);
        if !was_counted_by_fence(v, replica, primary.id)
            || domains.of_missing(&unresponsive) != domains.of(member)
        {
            return false;
        }
        accounted_for.push(unresponsive.address);
    }
    for other in v.members(member.pod.shard).iter().filter(|other| other.pod.uid != member.pod.uid) {
        if may_replicate_unseen(v, other) && !accounted_for.contains(&other.pod.ip) {
            return false;
        }
    }
    true
}

/// Whether the replica was in sync for long enough before its primary was lost that a renewal has added it to the
/// fence.
fn was_counted_by_fence(v: &ClusterView<'_>, replica: &NodeId, primary: &NodeId) -> bool {
    let history = &v.snapshot.history;
    let lost_at = history.lost_primaries.get(primary).copied().unwrap_or(v.snapshot.now);
    let synced_ms = history.synced.get(replica).map_or(0, |record| lost_at.since(record.since));
    was_synced_copy_of(v, replica, primary) && synced_ms >= RENEWAL_MS.cast_signed()
}

/// Whether the replica was seen in sync with this primary, and has not since lost its link while the primary kept
/// running.
fn was_synced_copy_of(v: &ClusterView<'_>, replica: &NodeId, primary: &NodeId) -> bool {
    let history = &v.snapshot.history;
    history.synced_with(replica, primary).is_some() && !history.copies.unlinked_since.contains_key(replica)
}

/// Whether every node in an unreachable majority is fenced if it could accept writes concurrently with
/// a reachable primary.
///
/// All of them must be checked, because a single takeover may restore the majority on the operator's side, after
/// which Valkey replaces the other lost primaries automatically. A node can be unprotected because its fence is
/// briefly missing after a role change, or requires too few replicas while a replica joins.
fn will_lost_majority_trip<'a>(v: &ClusterView<'a>, domains: &FailureDomains<'_, 'a>) -> bool {
    for primary in domains.missing() {
        let has_successor = primary.replicas.iter().any(|replica| may_replace_primary(v, replica, primary));
        // Until a replica has been seen in sync with a new primary, its fence may be the one that it had as a replica.
        let has_own_fence = primary.replicas.iter().any(|replica| was_seen_in_sync(v, replica, primary));
        if has_successor && !(has_own_fence && has_effective_fence(v, domains, primary)) {
            return false;
        }
    }
    !v.shards().any(|(shard, _)| v.primary(shard).is_some() && may_elect_unfenced_copy(v, domains, shard))
}

/// Whether the other side of a partition could elect a copy of this shard that has no fence. With a wide spread,
/// fences expire, and those of replicas are removed.
pub(crate) fn may_elect_unfenced_copy<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    shard: Shard,
) -> bool {
    let may_be_unfenced = |m: &Member<'_>| !was_armed(v, m) || domains.spread() == Spread::Wide;
    domains.can_elect_across_partition()
        && v.members(shard).iter().any(|m| may_replicate_unseen(v, m) && may_be_unfenced(m))
}

/// Whether Valkey or the operator could promote this replica of a lost primary.
fn may_replace_primary(
    v: &ClusterView<'_>,
    replica: &Member<'_>,
    primary: &UnresponsiveNode<'_, '_>,
) -> bool {
    let has_keys = replica.node().is_some_and(|node| node.keys > 0);
    (replica.is_in_service() || has_keys || was_seen_in_sync(v, replica, primary)) && !replica.is_stale()
}

fn was_seen_in_sync(v: &ClusterView<'_>, replica: &Member<'_>, primary: &UnresponsiveNode<'_, '_>) -> bool {
    replica.node().is_some_and(|node| v.snapshot.history.synced_with(&node.id, primary.id).is_some())
}

/// Whether a lost member's fence was being renewed when the member last responded, and cannot have been reset since.
fn was_armed(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    v.snapshot.monitors.last_contacts.get(&member.pod.uid).is_some_and(|contact| contact.was_armed)
        && !v.snapshot.history.outlived_contact.contains(&member.pod.uid)
}
