//! The capacity check for every slot layout change: whether each shard can hold the slots that move to it,
//! given its nodes' actual eviction policy and TTLs.

use std::collections::BTreeMap;

use super::slot_moves::SlotMove;
use crate::model::balance::Layout;
use crate::model::memory_budget::percent_of;
use crate::model::{Memory, Shard, Slots};

/// The free memory required for incoming data, as a percentage of its size, during a scale-in, a balancing
/// round or after balancing is disabled. Sizes are estimates, and clients keep writing. A scale-out requires
/// no margin, because adding shards is the fix for full ones.
const HEADROOM_PERCENT: u64 = 150;

/// The percentage of all shards' combined `maxmemory` at which a cache counts as full.
const FULL_PERCENT: u64 = 95;

/// A shard without enough free memory for the data that would move to it. Sizes are in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shortage {
    /// The shard.
    pub shard: Shard,
    /// The memory that the incoming keys need.
    pub needed: u64,
    /// The shard's free memory under `maxmemory`.
    pub free: u64,
}

/// Returns the first shard whose slots in this layout are larger than its capacity. Every change of
/// the slot layout goes through this check: scaling, balancing, restores and refills.
///
/// `size` returns the bytes in a set of slots. `capacity` returns the bytes that a shard may hold after
/// the caller's safety margin, or `None` if it has no limit. The returned shortage contains both
/// values.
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

/// The memory available for a new layout in a running cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Headroom {
    /// The memory usage of each shard's primary. Shards without an entry or without `maxmemory` are not
    /// checked.
    pub memory: BTreeMap<Shard, Memory>,
    /// The new layout's shard count.
    pub shards: u16,
    /// Whether the shard count decreases.
    pub is_scale_in: bool,
    /// Whether slots move back to equal counts per shard only because `spec.balance` (load balancing) was removed.
    pub is_disabling_balance: bool,
    /// Whether the slots are already uneven, as during a scale-out, and `spec.balance` offers no other layout.
    pub is_finishing_scale_out: bool,
}

impl Headroom {
    /// Returns the first shard that cannot hold its incoming slots. `move_bytes` returns the size of a move.
    /// Outgoing slots do not count as free memory, so the moves fit in any order.
    pub fn shortage(&self, moves: &[SlotMove], move_bytes: impl Fn(&SlotMove) -> u64) -> Option<Shortage> {
        let may_evict = self.may_evict();
        let mut incoming = Layout::new();
        // The bytes needed by each move, keyed by its first slot.
        let mut bytes_by_move: BTreeMap<u16, u64> = BTreeMap::new();
        for m in moves {
            let memory_pair = self.memory.get(&m.from).zip(self.memory.get(&m.to));
            let Some(((source, target), first_slot)) = memory_pair.zip(m.slots.iter().next()) else {
                continue;
            };
            let migration_size = move_bytes(m);
            let unevictable = unevictable_bytes(migration_size, source, target);
            let retained_bytes = if may_evict { unevictable } else { migration_size };
            let bytes_needing_margin = match (self.is_disabling_balance, self.is_scale_in) {
                (true, _) => migration_size,
                (false, true) => unevictable,
                (false, false) => 0,
            };
            bytes_by_move.insert(
                first_slot,
                retained_bytes.saturating_add(percent_of(bytes_needing_margin, HEADROOM_PERCENT - 100)),
            );
            let slots = incoming.entry(m.to).or_default();
            *slots = slots.or(&m.slots);
        }
        let size = |slots: &Slots| {
            let move_sizes =
                slots.ranges().iter().flat_map(|range| bytes_by_move.range(range.first..=range.last));
            move_sizes.map(|(_, bytes)| *bytes).fold(0, u64::saturating_add)
        };
        first_shortage(&incoming, size, |shard| free_bytes(self.memory.get(&shard)?, may_evict))
    }

    /// Returns how many bytes may move to a shard, applying the full safety margin.
    pub fn bytes_that_fit(&self, shard: Shard) -> u64 {
        // A shard that has no node yet is assumed to be empty and to have the cluster's lowest
        // `maxmemory`.
        let lowest_limit =
            || self.memory.values().map(|memory| memory.limit).filter(|limit| *limit > 0).min();
        let assumed_memory = || Memory { limit: lowest_limit().unwrap_or(0), ..Memory::default() };
        let memory = self.memory.get(&shard).copied().unwrap_or_else(assumed_memory);
        free_bytes(&memory, self.may_evict()).map_or(u64::MAX, |free| free / HEADROOM_PERCENT * 100)
    }

    /// Whether keys may be evicted to reach the new layout. This is allowed if every remaining shard has an
    /// eviction policy, and keys are evicted anyway: the data would fill the shards in any layout, or stopping a
    /// scale-out would leave one of them full. It is never allowed when disabling balancing.
    pub fn may_evict(&self) -> bool {
        let (mut used, mut limit) = (0_u64, 0_u64);
        for shard in (0..self.shards).map(Shard) {
            let Some(memory) = self.memory.get(&shard).filter(|memory| is_cache(memory)) else {
                return false;
            };
            (used, limit) = (used.saturating_add(memory.used), limit.saturating_add(memory.limit));
        }
        let leaving = self.memory.range(Shard(self.shards)..).map(|(_, memory)| memory.data);
        let is_full = |used: u64, limit: u64| used >= percent_of(limit, FULL_PERCENT);
        let has_full_shard = self.memory.range(..Shard(self.shards)).any(|(_, m)| is_full(m.used, m.limit));
        !self.is_disabling_balance
            && (is_full(leaving.fold(used, u64::saturating_add), limit)
                || (self.is_finishing_scale_out && has_full_shard))
    }
}

/// Estimates the bytes in `subset`, assuming that a node's `data` bytes are spread evenly over its `owned` slots.
pub fn bytes_in_slots(data: u64, subset: &Slots, owned: &Slots) -> u64 {
    data.saturating_mul(u64::from(subset.len())) / u64::from(owned.len()).max(1)
}

/// Whether the target can accept this many bytes from the source, evicting keys if its policy allows.
pub fn can_accept_bytes(target: &Memory, bytes: u64, source: &Memory) -> bool {
    free_bytes(target, true).is_none_or(|free| free >= unevictable_bytes(bytes, source, target))
}

/// Returns how many of the incoming bytes the target's policy does not allow it to evict.
fn unevictable_bytes(bytes: u64, source: &Memory, target: &Memory) -> u64 {
    match (target.evicts_only_expiring, target.evicts) {
        (true, _) => percent_of(bytes, 100 - u64::from(source.expiring_percent.min(100))),
        (false, true) => 0,
        (false, false) => bytes,
    }
}

/// Whether the node has `maxmemory` and a policy that evicts keys.
fn is_cache(node: &Memory) -> bool {
    node.limit > 0 && node.has_eviction_policy()
}

/// Returns a node's free memory, including all evictable data if `may_evict`. Returns `None` without
/// `maxmemory`.
fn free_bytes(node: &Memory, may_evict: bool) -> Option<u64> {
    let evictable = if may_evict { node.data - unevictable_bytes(node.data, node, node) } else { 0 };
    (node.limit > 0).then(|| node.limit.saturating_sub(node.used.saturating_sub(evictable)))
}
