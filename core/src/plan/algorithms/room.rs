//! Computes whether shards have room for the slots that move to them, by the eviction policy and
//! the TTLs that their nodes really have.

use std::collections::BTreeMap;

use super::slot_moves::SlotMove;
use crate::model::balance::Layout;
use crate::model::memory_budget::percent_of;
use crate::model::{Memory, Shard, Slots};

/// Free memory that is needed for data that moves in, in percent of its size. Slots differ in size,
/// and clients go on writing.
const ROOM_PERCENT: u64 = 150;

/// A shard without room for the data that would move to it. Sizes are in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shortage {
    /// The shard.
    pub shard: Shard,
    /// The room that the keys need which it may not evict.
    pub needed: u64,
    /// The room that it has under `maxmemory`, after evicting all that it may.
    pub free: u64,
}

/// Returns the first shard whose slots in this layout are larger than its capacity. Every change of
/// the slot layout goes through this check: scaling, balancing, restores and refills.
///
/// `size` returns the bytes in a set of slots. `capacity` returns the bytes that a shard may hold,
/// after any margin of the caller, or `None` if it has no limit. The shortage has these two figures.
pub fn first_shortage(
    layout: &Layout,
    size: impl Fn(&Slots) -> u64,
    capacity: impl Fn(Shard) -> Option<u64>,
) -> Option<Shortage> {
    layout.iter().find_map(|(shard, slots)| {
        let (free, needed) = (capacity(*shard)?, size(slots));
        (needed > free).then_some(Shortage { shard: *shard, needed, free })
    })
}

/// Returns the first shard without room for the data of these moves, each of which has so many
/// `bytes`. Shards whose memory is not known, and those without `maxmemory`, are not checked.
pub fn would_not_fit(
    moves: &[SlotMove],
    bytes: impl Fn(&SlotMove) -> u64,
    memory: impl Fn(Shard) -> Option<Memory>,
) -> Option<Shortage> {
    let mut arriving: BTreeMap<Shard, u64> = BTreeMap::new();
    for m in moves {
        let (Some(source), Some(target)) = (memory(m.from), memory(m.to)) else { continue };
        *arriving.entry(m.to).or_default() += unevictable_bytes(bytes(m), &source, &target);
    }
    arriving.into_iter().find_map(|(shard, bytes)| {
        let (needed, free) = (percent_of(bytes, ROOM_PERCENT), room_after_eviction(&memory(shard)?)?);
        (free < needed).then_some(Shortage { shard, needed, free })
    })
}

/// Returns how many bytes may move to a node, whatever their TTLs are.
pub fn bytes_that_fit(target: &Memory) -> u64 {
    room_after_eviction(target).map_or(u64::MAX, |free| free / ROOM_PERCENT * 100)
}

/// Returns the bytes in some slots of a node with this much data, by its average slot.
pub fn bytes_in_slots(data: u64, some: &Slots, all: &Slots) -> u64 {
    data.saturating_mul(u64::from(some.len())) / u64::from(all.len()).max(1)
}

/// Whether the target can take this many bytes of the source, evicting keys if it may.
pub fn can_take(target: &Memory, bytes: u64, source: &Memory) -> bool {
    room_after_eviction(target).is_none_or(|free| free >= unevictable_bytes(bytes, source, target))
}

/// Whether the target may have to evict keys while this many bytes arrive.
pub fn may_evict_for(target: &Memory, bytes: u64) -> bool {
    let is_cache = target.limit > 0 && (target.evicts || target.is_volatile);
    is_cache && target.used.saturating_add(percent_of(bytes, ROOM_PERCENT)) > percent_of(target.limit, 90)
}

/// Returns the part of these bytes of the source that the target may not evict.
fn unevictable_bytes(bytes: u64, source: &Memory, target: &Memory) -> u64 {
    match (target.is_volatile, target.evicts) {
        (true, _) => percent_of(bytes, 100 - u64::from(source.expiring_percent.min(100))),
        (false, true) => 0,
        (false, false) => bytes,
    }
}

/// Returns the room of a node after it has evicted all that it may; `None` without `maxmemory`.
fn room_after_eviction(node: &Memory) -> Option<u64> {
    let evictable = node.data - unevictable_bytes(node.data, node, node);
    (node.limit > 0).then(|| node.limit.saturating_sub(node.used.saturating_sub(evictable)))
}
