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
    let primary_id = v.primary(shard).map(|(_, n)| &n.id);
    let owners = v.members(shard).iter().filter_map(|m| m.node().map(|n| (m, n)));
    owners.filter(move |(_, n)| !n.slots().is_empty() && Some(&n.id) != primary_id)
}

/// Whether another node claims or is listed with any of this node's slots.
pub(crate) fn has_disputed_slots(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    v.responding_owners().any(|other| other.id != node.id && other.slots().overlaps(node.slots()))
        || v.peer_lists().lines().any(|(id, peer)| *id != node.id && peer.slots.overlaps(node.slots()))
}

/// Whether the shard has slots in a formed cluster. The status is only consulted while some slots have
/// no responsive owner.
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

/// Returns the highest ordinal of a shard with slots, plus one. Shards recorded in the status count too,
/// because a shard still exists while its primary is unreachable or missing.
pub(crate) fn count_shards_with_slots(v: &ClusterView<'_>) -> u16 {
    let owners = v.responding().filter(|(_, n)| !n.slots().is_empty());
    let observed = owners.map(|(m, _)| m.pod.shard.0.saturating_add(1)).max().unwrap_or(0);
    // Fall back to the spec if no shards are observed or recorded.
    match observed.max(v.snapshot.recorded.shards_with_slots.last().map_or(0, |s| s.0.saturating_add(1))) {
        0 => v.snapshot.desired.shards,
        count => count,
    }
}

/// Returns `status.balance`, unless `spec.balance` was removed.
pub(crate) fn balance_record<'a>(v: &ClusterView<'a>) -> Option<&'a BalanceRecord> {
    v.snapshot.desired.balance.and(v.snapshot.recorded.balance.as_ref())
}

/// Returns the layout (each shard's slots) from `status.balance`, if it is for this number of shards.
pub(crate) fn recorded_layout<'a>(v: &ClusterView<'a>, shards: u16) -> Option<&'a Layout> {
    balance_record(v).map(|record| &record.layout).filter(|layout| layout.len() == usize::from(shards))
}

/// Whether slot migration must wait until the status has a layout for this shard count. This only applies with
/// `spec.balance`, if balancing is automatic or `status.balance` already exists.
pub(crate) fn awaits_layout_for(v: &ClusterView<'_>, shards: u16) -> bool {
    let keeps_layout = |is_automatic| is_automatic || balance_record(v).is_some();
    v.snapshot.desired.balance.is_some_and(|settings| keeps_layout(settings.is_automatic))
        && recorded_layout(v, shards).is_none()
}

/// Returns the moves from `owners` to the recorded layout for this shard count, or else to equal slot
/// counts.
pub(crate) fn moves_for_shards(v: &ClusterView<'_>, owners: &Layout, shards: u16) -> Vec<SlotMove> {
    recorded_layout(v, shards)
        .map_or_else(|| balancing_moves(owners, shards), |layout| moves_between(owners, layout))
}

/// Returns the slots that no node claims and no peer list assigns.
pub(crate) fn orphaned_slots(v: &ClusterView<'_>) -> Slots {
    Slots::all().minus(v.owned_slots()).minus(&v.peer_lists().all_slots())
}

/// Whether the cluster is formed and this shard is in the spec but currently has no slots.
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

/// For a shard without a primary, whether it came too late for cluster formation, which is still running but has
/// already assigned all slots. It gets its slots once formation completes.
///
/// Its members are still attached to a primary in the meantime, because a replica of a dead primary
/// would prevent the nodes from ever agreeing on the topology.
pub(crate) fn is_late_shard(v: &ClusterView<'_>, shard: Shard) -> bool {
    !v.snapshot.recorded.formation_complete
        && v.snapshot.recorded.formation_started
        && v.snapshot.desired.wants(shard)
        && v.owned_slots().is_all()
}

/// Returns the member that will own the shard's slots: the member that already has replicas, or else
/// the choice that spreads primaries evenly across workers.
pub(crate) fn designated_primary<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> Option<&'v Member<'a>> {
    // Return early, or a typo such as `shards: 1000` would slow down every reconciliation and delay
    // failovers.
    if v.members(shard).is_empty() {
        return None;
    }
    let replica_count = |id: &crate::model::NodeId| {
        v.members(shard).iter().filter(|m| m.link().is_some_and(|(of, _)| of == id)).count()
    };
    let is_empty_with_replicas =
        |m: &&Member<'a>| m.node().is_some_and(|n| is_empty_primary(n) && replica_count(&n.id) > 0);
    let with_replicas = v.staying(shard).filter(is_empty_with_replicas);
    with_replicas
        .max_by_key(|m| (m.node().map_or(0, |n| replica_count(&n.id)), std::cmp::Reverse(m.pod.index)))
        .or_else(|| initial_primaries(v).remove(&shard))
}

/// Whether the node is a primary without slots and keys.
pub(crate) fn is_empty_primary(n: &NodeReport) -> bool {
    matches!(&n.role, Role::Primary { slots } if slots.is_empty()) && n.keys == 0
}
