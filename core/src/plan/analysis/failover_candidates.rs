//! Replicas that can take over a shard in a planned failover.
//!
//! `CLUSTER FAILOVER` replies OK even if the failover is going to fail, and a failed one blocks the
//! writes for its whole timeout (measured on Valkey 8.0.1, 8.1.1 and 9.1.2). It is therefore sent
//! only to a replica that will win:
//!
//! - It has caught up, and has the same migrating and importing slots as the primary.
//! - A majority of the slot owners, including every responsive one, lists it as a replica of this
//!   primary.
//! - It has working links to and from a majority of the slot owners, because it requests each vote
//!   only once.
//!
//! After a network partition, links appear open before they carry data, because TCP may wait as long as the
//! partition lasted before it retransmits. A replica on a worker that was partitioned for 17 s missed its
//! primary's writes for another 3 to 4 s (measured).
//!
//! A replica is not a candidate while another replica in the shard has no link to it. The other replica would
//! learn of the failover only from the previous primary and might stop replicating forever (seen once on
//! Valkey 9.1.2, with a replica attached 0.2 s earlier).
//!
//! Nor is it a candidate while its hostname is unknown to a node that redirects clients by hostname, while
//! clients cannot reach its address, while it is missing users that the other members have, while it is
//! building its search indexes, or while its data differs from the primary's.

use super::addresses;
use super::addresses::host_names;
use super::addresses::reach;
use super::copy_comparison::is_distrusted;
use super::modules::is_indexing;
use super::slot_ownership::is_migrating_slots;
use super::users::admits_clients;
use crate::model::{NodeReport, Peer, Role, Shard};
use crate::view::{ClusterView, Member};

/// Returns the shard's replicas that would win an election and can serve clients, best first (see
/// [`CandidateRank`]).
pub(crate) fn failover_candidates<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> Vec<&'v Member<'a>> {
    let mut candidates = last_resort_candidates(v, shard);
    candidates.retain(|m| {
        m.is_caught_up() && reach::can_take_clients(v, m) && !is_indexing(m) && !is_distrusted(v, m)
    });
    candidates
}

/// Returns the [`failover_candidates`], followed by replicas that are behind, that clients cannot reach yet, whose
/// search indexes are incomplete or whose data differs. If the primary is about to exit, such a replica is better
/// than none.
pub(crate) fn last_resort_candidates<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> Vec<&'v Member<'a>> {
    let Some((_, primary)) = v.primary(shard) else { return Vec::new() };
    // A planned failover would cancel a running slot migration, which would have to start over.
    if is_migrating_slots(v, shard) {
        return Vec::new();
    }
    electable_replicas(v, v.connected_replicas(shard), primary)
}

/// Filters the given connected replicas down to those that can take over from this primary, best first.
pub(crate) fn electable_replicas<'v, 'a>(
    v: &'v ClusterView<'a>,
    replicas: impl IntoIterator<Item = &'v Member<'a>>,
    primary: &NodeReport,
) -> Vec<&'v Member<'a>> {
    let mut candidates: Vec<_> = replicas.into_iter().filter(|m| can_take_over(v, m, primary)).collect();
    candidates.sort_by_key(|m| CandidateRank {
        is_distrusted: is_distrusted(v, m),
        lag_ms: (!m.is_caught_up()).then(|| m.lag().ms),
        is_unreachable_for_clients: !reach::can_take_clients(v, m),
        is_indexing: is_indexing(m),
        needs_replacement: v.replacement_reason(m).is_some(),
        is_on_unreliable_worker: v.snapshot.has_unreliable_worker(m.pod),
        is_at_spare_address: addresses::uses_spare_address(v, m),
        primaries_on_worker: m.pod.worker.as_ref().map_or(0, |worker| v.primaries_on(worker)),
        index: m.pod.index,
    });
    candidates
}

/// A candidate's drawbacks, worst first. Fields are compared in order, and the lowest rank wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "independent sort criteria")]
struct CandidateRank {
    /// The replica's data differs from the primary's.
    is_distrusted: bool,
    /// The replica's lag in milliseconds, unless it has caught up.
    lag_ms: Option<i64>,
    is_unreachable_for_clients: bool,
    /// The replica's search indexes are incomplete.
    is_indexing: bool,
    needs_replacement: bool,
    is_on_unreliable_worker: bool,
    /// The replica announces an address that it cannot keep, and that most clients do not know.
    is_at_spare_address: bool,
    primaries_on_worker: usize,
    index: u16,
}

fn can_take_over<'a>(v: &ClusterView<'a>, replica: &Member<'a>, primary: &NodeReport) -> bool {
    let Some(node) = replica.node() else { return false };
    !has_stalled_link(replica)
        && node.open_slots.all() == primary.open_slots.all()
        && can_win_election(v, node, primary)
        && knows_sibling_replicas(v.members(replica.pod.shard), node, primary)
        && host_names::is_known_by_name(v, node)
        && admits_clients(v, replica)
}

/// Whether the replication link is up but receives nothing from the primary.
pub(crate) fn has_stalled_link(m: &Member<'_>) -> bool {
    m.link().is_some_and(|(_, link)| link.is_stalled())
}

/// Whether the candidate can win an election to replace this primary.
///
/// A majority of the slot owners, including every responsive one, must list it as a replica of this
/// primary. The candidate and the primary must be connected to each other.
///
/// It must also be connected to a majority of the slot owners in both directions. Vote requests and
/// votes use the sender's outbound link, and are dropped if that link does not exist yet. A link to a
/// node discovered through gossip is opened after 0.1 s (`clusterSendFailoverAuth`, `clusterCron`).
fn can_win_election(v: &ClusterView<'_>, candidate: &NodeReport, primary: &NodeReport) -> bool {
    let connected = is_reached_replica_of(primary.peers.get(&candidate.id), primary)
        && candidate.peers.get(&primary.id).is_some_and(Peer::is_reached);
    if !connected {
        return false;
    }
    let (lists, id) = (v.peer_lists(), &candidate.id);
    // `None` if a responsive slot owner does not list it as a replica of this primary.
    let Some(listed_by) = lists.count_if_all_owners(id, |entry| is_replica_of(entry, primary)) else {
        return false;
    };
    let voters = 1 + lists.listed_owners(primary);
    let majority = voters / 2 + 1;
    // The primary votes too. If its Pod is gone but its node still runs, the peer lists do not count its vote, so
    // add it here.
    let podless_vote = usize::from(v.by_id(&primary.id).is_none());
    let reachable_voters = lists.reached_owners(candidate);
    let deliverable_votes = lists.count_owners_if(id, |entry| is_reached_replica_of(entry, primary));
    listed_by + podless_vote >= majority
        && reachable_voters >= majority
        && deliverable_votes + podless_vote >= majority
}

/// Whether the peer entry is a replica of this primary and is not marked as failed.
fn is_replica_of(entry: Option<&Peer>, primary: &NodeReport) -> bool {
    entry.is_some_and(|peer| !peer.failed && peer.replica_of.as_ref() == Some(&primary.id))
}

fn is_reached_replica_of(entry: Option<&Peer>, primary: &NodeReport) -> bool {
    is_replica_of(entry, primary) && entry.is_some_and(Peer::is_reached)
}

/// Whether the candidate and all other replicas of this primary in the shard list each other.
fn knows_sibling_replicas(shard: &[Member<'_>], candidate: &NodeReport, primary: &NodeReport) -> bool {
    for other in shard.iter().filter_map(Member::node) {
        let follows_primary = matches!(&other.role, Role::Replica { of, .. } if *of == primary.id);
        if follows_primary && other.id != candidate.id && !ClusterView::know_each_other(candidate, other) {
            return false;
        }
    }
    true
}
