//! The config epochs that nodes on the other side of a partition may reach after the operator has
//! replaced their primaries.
//!
//! A node that is cut off from the operator can gain an epoch in two ways. If its side has a majority of the
//! primaries, it can be elected in place of a primary on the operator's side. If it is the target of an atomic
//! slot migration, it takes a new epoch without a vote.
//!
//! When the partition heals, such a node wins if its epoch is higher, discarding all writes since the
//! partition started. It also wins if any primary has the same epoch, because Valkey resolves the collision by
//! giving one of the two a new highest epoch (measured on 9.1.2).

use super::liveness::may_gain_epoch_unseen;
use super::quorum::election_quorum;
use crate::model::Shard;
use crate::view::{ClusterView, Member};

/// Extra epochs that the other side may use beyond one per primary, for example in failed elections.
const SPARE_EPOCHS: u64 = 4;

/// Returns the highest epoch that a partitioned node may reach. Returns `None` if no lost primary has been
/// replaced, the other side cannot gain an epoch, or all current primaries already exceed it.
pub(crate) fn epoch_to_exceed(v: &ClusterView<'_>) -> Option<u64> {
    let epoch_before_loss = v.snapshot.history.epoch_before_loss?;
    successors_of_lost_primaries(v).next()?;
    let lost: Vec<Shard> = shards_with_lost_primary(v).collect();
    let is_replica = |m: &Member<'_>| !lost.contains(&m.pod.shard) || is_listed_as_replica(v, m);
    let has_partitioned_replica = v.all_members().any(|m| may_gain_epoch_unseen(v, m) && is_replica(m));
    let may_elect = lost.len() >= election_quorum(v) && has_partitioned_replica;
    // The operator raises epochs by bumping the primaries past each other, which takes at least two of them.
    let may_migrate = v.snapshot.history.was_migrating_at_loss && v.responding_owners().count() >= 2;
    if !may_elect && !may_migrate {
        return None;
    }
    let highest = epoch_before_loss + v.peer_lists().voters() as u64 + SPARE_EPOCHS;
    let is_too_low =
        v.shards().filter_map(|(shard, _)| v.primary(shard)).any(|(_, node)| node.epoch <= highest);
    if is_too_low { Some(highest) } else { None }
}

/// Returns the responsive primaries whose predecessors are unresponsive and may still be running.
pub(crate) fn successors_of_lost_primaries<'v, 'a>(
    v: &'v ClusterView<'a>,
) -> impl Iterator<Item = &'v Member<'a>> {
    shards_with_lost_primary(v).filter_map(|shard| Some(v.primary(shard)?.0))
}

/// Returns the shards whose current or previous primary is unresponsive and may still be running.
fn shards_with_lost_primary(v: &ClusterView<'_>) -> impl Iterator<Item = Shard> {
    let is_lost = |m: &Member<'_>| may_gain_epoch_unseen(v, m) && has_been_primary(v, m);
    v.shards().filter(move |(_, members)| members.iter().any(is_lost)).map(|(shard, _)| shard)
}

/// Whether the member has a role label (primary or deposed), or stopped responding while it owned slots.
fn has_been_primary(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    if member.pod.role_label.is_some() {
        return true;
    }
    let Some(ip) = member.pod.ip else { return false };
    v.snapshot.history.copies.unresponsive_owners.iter().any(|id| v.peer_lists().address(id) == Some(ip))
}

/// Whether the shard's primary lists the member as its replica. The operator may have last seen that member as the
/// primary, if the partition came right after a planned failover.
fn is_listed_as_replica(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let Some((_, primary)) = v.primary(member.pod.shard) else { return false };
    primary
        .peers
        .values()
        .any(|peer| peer.ip == member.pod.ip && peer.replica_of.as_ref() == Some(&primary.id))
}
