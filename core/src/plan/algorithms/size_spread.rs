//! Divides slots among empty shards by size. It evens out the bytes that will be loaded into each shard, and then
//! uses slots that will get no keys to even out the slot counts. A slot's current owner is irrelevant, because no
//! data is loaded yet and moves cost nothing.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use crate::model::balance::PerSlot;
use crate::model::{SlotRange, Slots};

/// A slot is *heavy*, and may be placed individually, if it is larger than the mean shard size divided by this
/// number. Other slots are *light*, and are placed in consecutive runs.
const HEAVY_SLOT_DIVISOR: u64 = 200;

/// The shortest run of empty slots that is used to even out slot counts.
const MIN_EMPTY_RUN: u16 = 32;

/// One shard's part of the layout: its slots, and their size in bytes.
#[derive(Clone, Default)]
struct ShardPart {
    slots: Vec<u16>,
    bytes: u64,
}

/// Splits the slots into `count` consecutive parts of nearly equal length.
pub(super) fn spread_by_count(slots: &Slots, count: usize) -> Vec<Slots> {
    let (total, mut remaining) = (usize::from(slots.len()), slots.iter());
    let end = |part: usize| total * part / count;
    (0..count).map(|part| remaining.by_ref().take(end(part + 1) - end(part)).collect()).collect()
}

/// Returns `count` parts of about the same size, each with at least one slot if there are enough.
///
/// Up to `max_heavy` large slots are placed individually, which fragments the ranges. With 0, each
/// part is contiguous.
pub(super) fn spread_by_size(bytes: &PerSlot, slots: &Slots, count: usize, max_heavy: usize) -> Vec<Slots> {
    let threshold = bytes.sum(slots) / HEAVY_SLOT_DIVISOR / count.max(1) as u64;
    let heavy = bytes.ranked(slots).into_iter().take(max_heavy).filter(|(_, size)| *size > threshold);
    let heavy: Vec<u16> = heavy.map(|(slot, _)| slot).collect();
    let empty_slots = if heavy.is_empty() { Slots::none() } else { long_empty_runs(bytes, slots) };
    let light: Vec<u16> = slots.minus(&heavy.iter().copied().collect()).minus(&empty_slots).iter().collect();
    let mut parts = place_heavy_slots(bytes, &heavy, count);
    place_light_slots(bytes, &light, &mut parts);
    even_out_counts(&empty_slots, &mut parts);
    parts.into_iter().map(|part| part.slots.into_iter().collect()).collect()
}

fn long_empty_runs(bytes: &PerSlot, slots: &Slots) -> Slots {
    let empty: Slots = slots.iter().filter(|slot| bytes.of(*slot) == 0).collect();
    Slots::from_ranges(empty.ranges().iter().copied().filter(|gap: &SlotRange| gap.len() >= MIN_EMPTY_RUN))
}

/// Assigns each slot to the smallest part, largest slot first, then swaps slots as long as that shrinks
/// the largest part.
fn place_heavy_slots(bytes: &PerSlot, heavy: &[u16], count: usize) -> Vec<ShardPart> {
    let mut parts = vec![ShardPart::default(); count];
    for slot in heavy {
        if let Some(part) = parts.iter_mut().min_by_key(|part| part.bytes) {
            part.slots.push(*slot);
            part.bytes = part.bytes.saturating_add(bytes.of(*slot));
        }
    }
    for _ in heavy {
        parts.sort_by_key(|part| Reverse(part.bytes));
        if shrink_first_part(bytes, &mut parts).is_none() {
            break;
        }
    }
    parts
}

/// Swaps a slot between the first part and another part, choosing the swap that minimizes the larger of
/// the two. Returns `None` if no swap helps.
fn shrink_first_part(bytes: &PerSlot, parts: &mut [ShardPart]) -> Option<()> {
    let (first, others) = parts.split_first_mut()?;
    let (mut best_swap, mut lowest_peak) = (None, first.bytes);
    for (index, other) in others.iter().enumerate() {
        for (outgoing, incoming) in first.slots.iter().flat_map(|a| other.slots.iter().map(move |b| (*a, *b)))
        {
            let moved_bytes = bytes.of(outgoing).saturating_sub(bytes.of(incoming));
            let peak = (first.bytes - moved_bytes).max(other.bytes.saturating_add(moved_bytes));
            if peak < lowest_peak {
                (best_swap, lowest_peak) = (Some((index, outgoing, incoming, moved_bytes)), peak);
            }
        }
    }
    let (index, outgoing, incoming, moved_bytes) = best_swap?;
    let other = others.get_mut(index)?;
    *first.slots.iter_mut().find(|slot| **slot == outgoing)? = incoming;
    *other.slots.iter_mut().find(|slot| **slot == incoming)? = outgoing;
    (first.bytes, other.bytes) = (first.bytes - moved_bytes, other.bytes + moved_bytes);
    Some(())
}

/// Fills the parts in order with consecutive slots, using the lowest fill level at which all slots fit.
fn place_light_slots(bytes: &PerSlot, light: &[u16], parts: &mut [ShardPart]) {
    /// The binary search stops at a relative error of `1 / PRECISION`.
    const PRECISION: u64 = 1000;
    parts.sort_by_key(|part| part.slots.is_empty());
    let sizes: Vec<u64> = light.iter().map(|slot| bytes.of(*slot)).collect();
    let total = parts.iter().map(|part| part.bytes).chain(sizes.iter().copied()).fold(0, u64::saturating_add);
    let (mut low, mut high) = (0, total);
    while high - low > high / PRECISION {
        let level = low.midpoint(high);
        if run_lengths(&sizes, parts, level).is_some() { high = level } else { low = level + 1 }
    }
    let (lengths, mut remaining) = (run_lengths(&sizes, parts, high).unwrap_or_default(), light.iter());
    for (part, length) in parts.iter_mut().zip(lengths) {
        part.slots.extend(remaining.by_ref().take(length));
    }
}

/// Returns how many slots each part takes when filled to `level` bytes, or `None` if slots are left
/// over. One slot is reserved for each later part that is still empty.
fn run_lengths(sizes: &[u64], parts: &[ShardPart], level: u64) -> Option<Vec<usize>> {
    let mut without_slots = parts.iter().filter(|part| part.slots.is_empty()).count();
    let (mut remaining, mut lengths) = (sizes, Vec::with_capacity(parts.len()));
    for part in parts {
        without_slots -= usize::from(part.slots.is_empty());
        let mut free_bytes = level.saturating_sub(part.bytes);
        let fits = |size: &&u64| free_bytes.checked_sub(**size).inspect(|rest| free_bytes = *rest).is_some();
        let length =
            remaining.iter().take(remaining.len().saturating_sub(without_slots)).take_while(fits).count();
        if length == 0 && part.slots.is_empty() && remaining.len() > without_slots {
            return None;
        }
        lengths.push(length);
        remaining = remaining.get(length..)?;
    }
    remaining.is_empty().then_some(lengths)
}

/// Gives the empty slots to the parts with the fewest slots.
fn even_out_counts(empty_slots: &Slots, parts: &mut [ShardPart]) {
    let mut counts: BinaryHeap<_> = parts.iter().map(|part| part.slots.len()).zip(0..).map(Reverse).collect();
    for _ in empty_slots.iter() {
        if let Some(mut fewest) = counts.peek_mut() {
            // Each entry is `Reverse((slot count, part index))`.
            fewest.0.0 += 1;
        }
    }
    let mut remaining = empty_slots.iter();
    for Reverse((count, index)) in counts.into_sorted_vec() {
        if let Some(part) = parts.get_mut::<usize>(index) {
            part.slots.extend(remaining.by_ref().take(count - part.slots.len()));
        }
    }
}
