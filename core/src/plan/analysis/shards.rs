//! Shards: which have slots, which should have slots, and how many there will be.

use crate::model::{BlockReason, Blocked, Memory, NodeReport, Role, Shard, Slots};
use crate::plan::placement::initial_primaries::initial_primaries;
use crate::view::{ClusterView, Member};

/// Returns the slot owners of a shard other than its primary.
pub(crate) fn others<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
) -> impl Iterator<Item = (&'v Member<'a>, &'a NodeReport)> {
    let leader = v.primary(shard).map(|(_, n)| &n.id);
    let owners = v.members(shard).iter().filter_map(|m| m.node().map(|n| (m, n)));
    owners.filter(move |(_, n)| !n.slots().is_empty() && Some(&n.id) != leader)
}

/// Whether this shard of the formed cluster has slots. If every slot has an owner that replies, a
/// shard without an owner has none.
pub(crate) fn has_slots(v: &ClusterView<'_>, shard: Shard) -> bool {
    let recorded = || {
        if v.snapshot.shards_with_slots.is_empty() {
            shard.0 < count_shards_with_slots(v)
        } else {
            v.snapshot.shards_with_slots.contains(&shard)
        }
    };
    v.primary(shard).is_some() || (!v.owned().is_all() && recorded())
}

/// Returns how many shards the formed cluster has. Recorded shards count, too, because a shard
/// stays even if its owner is unreachable or missing.
pub(crate) fn count_shards_with_slots(v: &ClusterView<'_>) -> u16 {
    let owners = v.responding().filter(|(_, n)| !n.slots().is_empty());
    let seen = owners.map(|(m, _)| m.pod.shard.0.saturating_add(1)).max().unwrap_or(0);
    // Nothing is observed and nothing is recorded: only the spec is left.
    match seen.max(v.snapshot.shards_with_slots.last().map_or(0, |s| s.0.saturating_add(1))) {
        0 => v.snapshot.desired.shards,
        have => have,
    }
}

/// Free memory that is needed for the data that moves in, in percent of its size. Buffers and
/// fragmentation need the rest.
const ROOM_PERCENT: u64 = 150;

/// Returns the free memory that shards need before data of this size moves to them, in bytes.
pub fn free_memory_for(bytes: u64) -> u64 {
    bytes / 100 * ROOM_PERCENT + bytes % 100 * ROOM_PERCENT / 100
}

/// Returns how many shards there should be: as many as the spec asks for, or as many as there are
/// while fewer could not hold the data.
pub(crate) fn wanted_shards(v: &ClusterView<'_>) -> u16 {
    match would_not_fit(v) {
        Some(_) => count_shards_with_slots(v).max(v.snapshot.desired.shards),
        None => v.snapshot.desired.shards,
    }
}

/// Whether a full node evicts keys of its own choice.
pub(crate) fn evicts(v: &ClusterView<'_>) -> bool {
    v.snapshot.desired.config.get("maxmemory-policy").is_some_and(|policy| policy.trim() != "noeviction")
}

/// Returns why the number of shards cannot be reduced: the free memory of the remaining shards is
/// less than one and a half times the data that must move.
pub(crate) fn would_not_fit(v: &ClusterView<'_>) -> Option<Blocked> {
    // No data has to be kept, or the cache makes room by itself.
    if v.snapshot.desired.purge || evicts(v) {
        return None;
    }
    let served = count_shards_with_slots(v);
    let (stay, leave) = (v.snapshot.desired.shards.min(served), served);
    let memory = |shard: u16| v.primary(Shard(shard)).and_then(|(_, n)| n.memory);
    let moves: u64 = (stay..leave).filter_map(memory).map(|m| m.data).sum();
    // A shard whose primary does not reply counts as full. A node without a limit accepts
    // everything.
    let rooms: Vec<Memory> = (0..v.snapshot.desired.shards).filter_map(memory).collect();
    if moves == 0 || rooms.iter().any(|m| m.limit == 0) {
        return None;
    }
    let free: u64 = rooms.iter().map(|m| m.limit.saturating_sub(m.used)).sum();
    let needed = free_memory_for(moves);
    (free < needed).then(|| Blocked::new(BlockReason::WouldNotFit, None, format!(
            "spec.shards {}: {moves} bytes would move and need {needed} bytes of free memory, and the remaining shards \
             have {free} bytes free under maxmemory; raise the memory limits, delete keys, or set spec.shards back to {served}",
            v.snapshot.desired.shards
        )))
}

/// Returns the slots that no node owns and for which none lists an owner.
pub(crate) fn orphaned_slots(v: &ClusterView<'_>) -> Slots {
    Slots::all().minus(v.owned()).minus(&v.lists().all_slots())
}

/// Whether the cluster is formed and should have this shard, which has no slots yet or no slots any
/// more.
pub(crate) fn is_new(v: &ClusterView<'_>, shard: Shard) -> bool {
    v.snapshot.formation_complete && v.snapshot.desired.wants(shard) && !has_slots(v, shard)
}

/// Returns the node that the members of the shard replicate from: its slot owner, or the node that
/// will own its slots.
pub(crate) fn primary_or_designated<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
) -> Option<(&'v Member<'a>, &'a NodeReport)> {
    v.primary(shard).or_else(|| {
        let member =
            if is_new(v, shard) || comes_late(v, shard) { designated_primary(v, shard) } else { None }?;
        Some((member, member.node()?))
    })
}

/// Whether other shards were given all slots during the formation. This shard gets its own slots
/// when the formation is complete.
///
/// Until then its members form a shard all the same: a replica of a primary that died would keep
/// the nodes from ever agreeing on the cluster.
pub(crate) fn comes_late(v: &ClusterView<'_>, shard: Shard) -> bool {
    !v.snapshot.formation_complete
        && v.snapshot.formation_started
        && v.snapshot.desired.wants(shard)
        && v.owned().is_all()
}

/// Returns the member that will own the slots of the shard: the one that already has replicas, or
/// else the one that spreads the primaries evenly over the workers.
pub(crate) fn designated_primary<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> Option<&'v Member<'a>> {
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
