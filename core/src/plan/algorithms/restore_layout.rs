//! Chooses the slot layout of closed shards based on the size of the data to load. Only the restore, refill or import
//! Pod knows the sizes, so it runs this before loading its first key.

use std::fmt;

use super::headroom::first_shortage;
use super::size_spread::{spread_by_count, spread_by_size};
use crate::model::advice::Remedy;
use crate::model::balance::{Layout, PerSlot};
use crate::model::memory_budget::{MemoryBudget, percent_of};
use crate::model::transfer::{EncodedLayout, NodeMemory, Task};
use crate::model::{Shard, Slots};

/// The fill level, in percent, above which it is worth moving slots and restarting the loading Pod. It leaves
/// headroom because sizes are estimates. Suggested remedies target the same level.
const TARGET_FILL_PERCENT: u64 = 75;

/// A layout counts as no worse than another if its fullest shard is at most this percentage of the size of the
/// other's fullest shard.
const EQUIVALENT_PERCENT: u64 = 105;

/// How many large slots to place individually. The counts are tried in order until the layout can be encoded
/// as an [`EncodedLayout`], which always works with the last count.
const HEAVY_SLOT_COUNTS: [usize; 3] = [256, 64, 0];

/// The maximum value of `spec.shards`.
const MAX_SHARDS: usize = 1000;

const MIB: u64 = 1 << 20;

/// The data sizes in a backup or import source.
#[derive(Clone, Debug, Default)]
pub struct SourceData {
    /// The memory that the keys of each slot need, in bytes.
    pub bytes: PerSlot,
    /// The slots of each source shard.
    pub shards: Vec<Slots>,
    /// The size of the largest value, in bytes; 0 if it is not known.
    pub largest_value: u64,
    /// The slots that each source node had in the end, with its highest memory usage in bytes, counted up to its
    /// `maxmemory`. Empty if that is not known.
    pub peaks: Vec<(Slots, u64)>,
    /// Whether a journal is replayed, after which `bytes` is out of date.
    pub has_later_writes: bool,
}

impl SourceData {
    /// Whether a node certainly has room for these slots, because all the source nodes that had any of them would fit
    /// into it together. `maxmemory` is the node's setting in bytes, or 0 if it has no limit.
    pub fn is_sure_to_fit(&self, slots: &Slots, memory: Option<NodeMemory>, maxmemory: u64) -> bool {
        let peaks = self.peaks.iter().filter(|(own, _)| own.overlaps(slots)).map(|(_, bytes)| *bytes);
        let needed = peaks.reduce(u64::saturating_add).unwrap_or(u64::MAX);
        open_maxmemory(memory, maxmemory).is_none_or(|room| needed <= room)
    }
}

/// Returns the effective `maxmemory` of a shard once it is open to clients, in bytes; `None` without a limit.
fn open_maxmemory(memory: Option<NodeMemory>, maxmemory: u64) -> Option<u64> {
    memory.map(|memory| memory.data).into_iter().chain([maxmemory]).filter(|bytes| *bytes > 0).min()
}

/// The loading Pod's decision about the layout.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutChoice {
    /// Load the data into the current layout.
    Keep,
    /// Empty the shards and exit, so that the operator can move the slots.
    Change(EncodedLayout),
    /// Fail without modifying any keys.
    TooLarge(TooLarge),
}

/// Describes data that does not fit in any layout, with two alternative remedies. Sizes are in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooLarge {
    /// The size of the fullest shard in the best layout.
    pub needed: u64,
    /// The effective `maxmemory` of a shard.
    pub room: u64,
    /// The size of the largest value, if loading it is what exceeds the memory limit.
    pub large_value: Option<u64>,
    /// The first remedy: a higher memory limit, or `None` if the current limit is enough.
    pub limit: Option<u64>,
    /// Part of the first remedy: the new `maxmemory`, if `spec.config` sets one that is too low.
    pub maxmemory: Option<u64>,
    /// The second remedy: the number of shards to add. `None` if a single slot is too large.
    pub more_shards: Option<usize>,
}

/// Chooses the layout for the task's slots. `current` lists those slots by owning primary. `maxmemory`
/// is the lowest setting among these primaries, or 0 if none has a limit.
///
/// The new layout does not depend on the current layout, so the loading Pod that starts after the slots have
/// moved computes the same layout and keeps it.
pub fn choose_layout(task: &Task, current: &[Slots], maxmemory: u64, data: &SourceData) -> LayoutChoice {
    let check = CapacityCheck { slots: &task.slots, memory: task.memory, maxmemory, data };
    let by_size = check.choose_by_size(current, task.reshard_to);
    if !data.has_later_writes && !matches!(by_size, LayoutChoice::TooLarge(_)) {
        return by_size;
    }
    // The sizes of the slots are out of date, or say that a source node held more than its own `maxmemory`. Either
    // way, it is better to rely on what the source nodes have actually held.
    if task.reshard_to.is_none() && check.is_sure_to_fit(current) {
        return LayoutChoice::Keep;
    }
    let source = data.peaks.iter().map(|(slots, _)| slots.and(&task.slots)).filter(|slots| !slots.is_empty());
    let source: Vec<Slots> = source.collect();
    let is_usable =
        source.len() == task.reshard_to.map_or(current.len(), usize::from) && check.is_sure_to_fit(&source);
    EncodedLayout::of(&source).filter(|_| is_usable).map_or(by_size, LayoutChoice::Change)
}

/// The source data and the per-shard memory that it must fit into.
struct CapacityCheck<'a> {
    slots: &'a Slots,
    memory: Option<NodeMemory>,
    maxmemory: u64,
    data: &'a SourceData,
}

impl CapacityCheck<'_> {
    /// Chooses a layout from the sizes of the slots.
    fn choose_by_size(&self, current: &[Slots], reshard_to: Option<u16>) -> LayoutChoice {
        let can_keep_layout = reshard_to.is_none() && self.fits(current, 100);
        if can_keep_layout && self.fits(current, TARGET_FILL_PERCENT) {
            return LayoutChoice::Keep;
        }
        let best = self.best_layout(reshard_to.map_or(current.len(), usize::from));
        if can_keep_layout && self.is_no_fuller_than(current, &best) {
            return LayoutChoice::Keep;
        }
        let encoded_layout = EncodedLayout::of(&best).filter(|_| self.fits(&best, 100));
        encoded_layout.map_or_else(|| LayoutChoice::TooLarge(self.remedies(&best)), LayoutChoice::Change)
    }

    /// Whether every shard [has room](SourceData::is_sure_to_fit) for its slots, and for loading the largest value.
    fn is_sure_to_fit(&self, layout: &[Slots]) -> bool {
        let while_loading = self.fullest_shard_bytes(layout).saturating_add(self.loading_bytes());
        self.memory.is_none_or(|memory| while_loading <= memory.limit)
            && layout.iter().all(|slots| self.data.is_sure_to_fit(slots, self.memory, self.maxmemory))
    }

    fn room(&self) -> Option<u64> {
        open_maxmemory(self.memory, self.maxmemory)
    }

    /// Returns the extra bytes needed during loading: a value is also buffered as input and for the replicas.
    fn loading_bytes(&self) -> u64 {
        self.data.largest_value.saturating_mul(2)
    }

    /// Returns the bytes that a shard can hold both during loading and afterwards; `None` without a limit.
    fn capacity(&self) -> Option<u64> {
        let while_loading = self.memory.map(|memory| memory.limit.saturating_sub(self.loading_bytes()));
        self.room().into_iter().chain(while_loading).min()
    }

    /// Whether every shard stays within this percentage of its capacity.
    fn fits(&self, layout: &[Slots], percent: u64) -> bool {
        let by_shard: Layout = (0..).map(Shard).zip(layout.iter().cloned()).collect();
        let capacity = self.capacity().map(|capacity| percent_of(capacity, percent));
        first_shortage(&by_shard, |slots| self.data.bytes.sum(slots), |_| capacity).is_none()
    }

    fn fullest_shard_bytes(&self, layout: &[Slots]) -> u64 {
        layout.iter().map(|slots| self.data.bytes.sum(slots)).max().unwrap_or(0)
    }

    fn is_no_fuller_than(&self, layout: &[Slots], other: &[Slots]) -> bool {
        self.fullest_shard_bytes(layout) <= percent_of(self.fullest_shard_bytes(other), EQUIVALENT_PERCENT)
    }

    /// Returns a layout for this shard count. Equal slot counts are preferred, because no slots have to move
    /// afterwards. The second choice is the source's layout, whose sizes were measured. If neither is good enough,
    /// the slots are spread by size.
    fn best_layout(&self, shard_count: usize) -> Vec<Slots> {
        let even = spread_by_count(self.slots, shard_count);
        if self.fits(&even, TARGET_FILL_PERCENT) {
            return even;
        }
        let is_encodable =
            |layout: &Vec<Slots>| layout.len() == shard_count && EncodedLayout::of(layout).is_some();
        let size_layouts = HEAVY_SLOT_COUNTS
            .map(|heavy| move || spread_by_size(&self.data.bytes, self.slots, shard_count, heavy));
        let spread = size_layouts.into_iter().map(|spread| spread()).find(is_encodable).unwrap_or_default();
        let source_layout = self.data.shards.iter().map(|slots| slots.and(self.slots));
        let source_layout: Vec<Slots> = source_layout.filter(|slots| !slots.is_empty()).collect();
        let is_acceptable =
            |layout: &Vec<Slots>| self.fits(layout, 100) && self.is_no_fuller_than(layout, &spread);
        [even, source_layout].into_iter().filter(is_encodable).find(is_acceptable).unwrap_or(spread)
    }

    /// Describes why even the `best` layout does not fit, and how much memory or how many shards would be enough.
    fn remedies(&self, best: &[Slots]) -> TooLarge {
        let (needed, effective_maxmemory) = (self.fullest_shard_bytes(best), self.room().unwrap_or(0));
        let needed_maxmemory = needed.saturating_mul(100) / TARGET_FILL_PERCENT;
        let limit = MemoryBudget::limit_for(needed_maxmemory)
            .max(needed_maxmemory.saturating_add(self.loading_bytes()));
        // Unless the spec sets `maxmemory`, the operator raises it above the default (`memory.data`) while the
        // shard is closed. So a value at or below the default comes from the spec.
        let is_from_spec =
            self.maxmemory > 0 && self.memory.is_none_or(|memory| self.maxmemory <= memory.data);
        TooLarge {
            needed,
            room: effective_maxmemory,
            large_value: (needed <= effective_maxmemory).then_some(self.data.largest_value),
            limit: self.memory.filter(|memory| memory.limit < limit).map(|_| limit.next_multiple_of(MIB)),
            maxmemory: (is_from_spec && effective_maxmemory < needed_maxmemory)
                .then(|| needed_maxmemory.next_multiple_of(MIB)),
            more_shards: self.enough_shards(best.len()).map(|enough| enough - best.len()),
        }
    }

    /// Returns a higher shard count that would fit the data, if there is one.
    fn enough_shards(&self, current: usize) -> Option<usize> {
        let (capacity, bytes) = (self.capacity()?, &self.data.bytes);
        let largest_slot =
            self.slots.iter().map(|slot| bytes.of(slot)).max().filter(|size| *size <= capacity)?;
        let bytes_per_shard = percent_of(capacity, TARGET_FILL_PERCENT).max(largest_slot).max(1);
        let min_count =
            usize::try_from(bytes.sum(self.slots).div_ceil(bytes_per_shard)).ok()?.max(current + 1);
        let counts = std::iter::successors(Some(min_count), |count| Some(count + count.div_ceil(8)));
        let max_count = MAX_SHARDS.min(self.slots.len().into());
        counts.take_while(|count| *count <= max_count).find(|count| self.fits(&self.best_layout(*count), 100))
    }
}

impl TooLarge {
    /// Returns the fixes that the message suggests.
    pub fn remedies(&self) -> Vec<Remedy> {
        let shards = self.more_shards.and_then(|more| more.try_into().ok()).map(Remedy::RaiseShardsBy);
        self.limit.map(Remedy::RaiseMemoryLimitTo).into_iter().chain(shards).collect()
    }
}

impl fmt::Display for TooLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "even with the best slot layout, one shard's keys need about {} MiB",
            self.needed.div_ceil(MIB)
        )?;
        match self.large_value {
            Some(size) => {
                write!(f, ", and loading a value of {} MiB exceeds the memory limit", size.div_ceil(MIB))?;
            }
            None => write!(f, ", and maxmemory is {} MiB", self.room / MIB)?,
        }
        let limit = self.limit.map(|limit| format!("spec.resources.limits.memory to {}Mi", limit / MIB));
        let maxmemory = self.maxmemory.map(|size| format!("maxmemory in spec.config to {}mb", size / MIB));
        write!(f, "; raise {}", limit.into_iter().chain(maxmemory).collect::<Vec<_>>().join(" and "))?;
        match self.more_shards {
            Some(more) => write!(f, ", or raise spec.shards by {more}"),
            None => write!(f, " (more shards would not help, since a slot cannot be split)"),
        }
    }
}
