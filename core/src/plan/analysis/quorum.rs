//! Valkey's elections: who votes, and how many votes a replica needs.

use crate::model::{NodeId, NodeReport, Peer};
use crate::view::ClusterView;

/// Returns the number of votes that an election needs: more than half of all nodes that own slots
/// in any list.
pub(crate) fn election_quorum(v: &ClusterView<'_>) -> usize {
    v.peer_lists().voters() / 2 + 1
}

/// Whether the responsive slot owners are a majority.
pub(crate) fn has_responding_majority(v: &ClusterView<'_>) -> bool {
    v.responding_owners().count() >= election_quorum(v)
}

/// Whether Valkey can replace a failed primary by itself. With fewer than three, no majority is left to vote.
pub(crate) fn can_elect_after_failure(v: &ClusterView<'_>) -> bool {
    v.peer_lists().voters() >= 3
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
