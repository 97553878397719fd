//! Shards: which have slots, which should have slots, and how many there will be.

use crate::model::balance::{BalanceRecord, Layout};
use crate::model::{NodeReport, Role, Shard, Slots};
use crate::plan::algorithms::slot_moves::{SlotMove, balancing_moves, moves_between};
use crate::plan::analysis::initial_primaries::initial_primaries;
use crate::view::{ClusterView, Member};

/// Returns the slot owners of a shard other than its primary.
pub(crate) fn duplicate_owners<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
) -> impl Iterator<Item = (&'v Member<'a>, &'a NodeReport)> {
    let leader = v.primary(shard).map(|(_, n)| &n.id);
    let owners = v.members(shard).iter().filter_map(|m| m.node().map(|n| (m, n)));
    owners.filter(move |(_, n)| !n.slots().is_empty() && Some(&n.id) != leader)
}

/// Whether another node claims some slots of this one, or is listed with them.
pub(crate) fn has_disputed_slots(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    v.responding_owners().any(|other| other.id != node.id && other.slots().overlaps(node.slots()))
        || v.peer_lists().lines().any(|(id, peer)| *id != node.id && peer.slots.overlaps(node.slots()))
}

/// Whether this shard of the formed cluster has slots. If every slot has an owner that replies, a
/// shard without an owner has none.
pub(crate) fn has_slots(v: &ClusterView<'_>, shard: Shard) -> bool {
    let recorded = || {
        if v.snapshot.recorded.shards_with_slots.is_empty() {
            shard.0 < count_shards_with_slots(v)
        } else {
            v.snapshot.recorded.shards_with_slots.contains(&shard)
        }
    };
    v.primary(shard).is_some() || (!v.owned_slots().is_all() && recorded())
}

/// Returns how many shards the formed cluster has. Recorded shards count, too, because a shard
/// stays even if its owner is unreachable or missing.
pub(crate) fn count_shards_with_slots(v: &ClusterView<'_>) -> u16 {
    let owners = v.responding().filter(|(_, n)| !n.slots().is_empty());
    let seen = owners.map(|(m, _)| m.pod.shard.0.saturating_add(1)).max().unwrap_or(0);
    // Nothing is observed and nothing is recorded: only the spec is left.
    match seen.max(v.snapshot.recorded.shards_with_slots.last().map_or(0, |s| s.0.saturating_add(1))) {
        0 => v.snapshot.desired.shards,
        have => have,
    }
}

/// Returns `status.balance`, unless `spec.balance` was removed.
pub(crate) fn balance_record<'a>(v: &ClusterView<'a>) -> Option<&'a BalanceRecord> {
    v.snapshot.desired.balance.and(v.snapshot.recorded.balance.as_ref())
}

/// Returns the recorded layout, if it is for this number of shards.
pub(crate) fn recorded_layout<'a>(v: &ClusterView<'a>, shards: u16) -> Option<&'a Layout> {
    balance_record(v).map(|record| &record.layout).filter(|layout| layout.len() == usize::from(shards))
}

/// Whether slots move to this number of shards only after the status has a layout for it.
pub(crate) fn awaits_layout_for(v: &ClusterView<'_>, shards: u16) -> bool {
    let keeps_layout = |is_automatic| is_automatic || balance_record(v).is_some();
    v.snapshot.desired.balance.is_some_and(|settings| keeps_layout(settings.is_automatic))
        && recorded_layout(v, shards).is_none()
}

/// Returns the moves from these owners to the recorded layout for this number of shards, or else to
/// even numbers of slots.
pub(crate) fn moves_for_shards(v: &ClusterView<'_>, owners: &Layout, shards: u16) -> Vec<SlotMove> {
    recorded_layout(v, shards)
        .map_or_else(|| balancing_moves(owners, shards), |layout| moves_between(owners, layout))
}

/// Returns the slots that no node owns and for which none lists an owner.
pub(crate) fn orphaned_slots(v: &ClusterView<'_>) -> Slots {
    Slots::all().minus(v.owned_slots()).minus(&v.peer_lists().all_slots())
}

/// Whether the cluster is formed and should have this shard, which has no slots yet or no slots any
/// more.
pub(crate) fn is_new_shard(v: &ClusterView<'_>, shard: Shard) -> bool {
    v.snapshot.recorded.formation_complete && v.snapshot.desired.wants(shard) && !has_slots(v, shard)
}

/// Returns the node that the members of the shard replicate from: its slot owner, or the node that
/// will own its slots.
pub(crate) fn primary_or_designated<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
) -> Option<(&'v Member<'a>, &'a NodeReport)> {
    v.primary(shard).or_else(|| {
        let member = if is_new_shard(v, shard) || is_late_shard(v, shard) {
            designated_primary(v, shard)
        } else {
            None
        }?;
        Some((member, member.node()?))
    })
}

/// Whether other shards were given all slots during the formation. This shard gets its own slots
/// when the formation is complete.
///
/// Until then its members form a shard all the same: a replica of a primary that died would keep
/// the nodes from ever agreeing on the cluster.
pub(crate) fn is_late_shard(v: &ClusterView<'_>, shard: Shard) -> bool {
    !v.snapshot.recorded.formation_complete
        && v.snapshot.recorded.formation_started
        && v.snapshot.desired.wants(shard)
        && v.owned_slots().is_all()
}

/// Returns the member that will own the slots of the shard: the one that already has replicas, or
/// else the one that spreads the primaries evenly over the workers.
pub(crate) fn designated_primary<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> Option<&'v Member<'a>> {
    // Otherwise a typo such as `shards: 1000` would slow down every pass, and failovers with it.
    if v.members(shard).is_empty() {
        return None;
    }
    let followers = |id: &crate::model::NodeId| {
        v.members(shard).iter().filter(|m| m.link().is_some_and(|(of, _)| of == id)).count()
    };
    let empty = |m: &&Member<'a>| m.node().is_some_and(|n| is_empty_primary(n) && followers(&n.id) > 0);
    let followed = v.staying(shard).filter(empty);
    followed
        .max_by_key(|m| (m.node().map_or(0, |n| followers(&n.id)), std::cmp::Reverse(m.pod.index)))
        .or_else(|| initial_primaries(v).remove(&shard))
}

/// Whether the node is a primary without slots and keys.
pub(crate) fn is_empty_primary(n: &NodeReport) -> bool {
    matches!(&n.role, Role::Primary { slots } if slots.is_empty()) && n.keys == 0
}
