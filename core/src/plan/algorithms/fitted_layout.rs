//! Computes a layout for a new shard count when equal slot counts would not fit in memory.

use std::collections::BTreeMap;

use super::headroom::Headroom;
use super::slot_moves::{SlotMove, balancing_moves, layout_after};
use crate::model::balance::Layout;
use crate::model::{Shard, Slots};

/// Returns a layout for the shards of `headroom` with slot counts as equal as their memory allows. `bytes`
/// returns a slot's size.
///
/// Removed shards give up all their slots, and each new shard gets at least one. The result may
/// therefore still not fit, so check it with [`Headroom::shortage`].
pub fn fitted_layout(owners: &Layout, headroom: &Headroom, bytes: impl Fn(u16) -> u64) -> Layout {
    let mut free_bytes: BTreeMap<Shard, u64> =
        (0..headroom.shards).map(Shard).map(|s| (s, headroom.bytes_that_fit(s))).collect();
    let mut even_moves = balancing_moves(owners, headroom.shards);
    even_moves.sort_by_key(|m| m.from.0 < headroom.shards);
    let mut moves: Vec<SlotMove> = Vec::new();
    for SlotMove { from, mut to, mut slots } in even_moves {
        let must_leave = from.0 >= headroom.shards;
        let mut min_slots = usize::from(!owners.contains_key(&to) && moves.iter().all(|m| m.to != to));
        while !slots.is_empty() {
            let run = take_run(&slots, min_slots, free_bytes.entry(to).or_default(), &bytes);
            slots = slots.minus(&run);
            moves.extend((!run.is_empty()).then_some(SlotMove { from, to, slots: run }));
            let emptiest = free_bytes.iter().rev().max_by_key(|(_, bytes)| **bytes).filter(|_| must_leave);
            let Some((next, _)) = emptiest else { break };
            // Once every shard is full, the remaining slots all go to one shard.
            min_slots = if free_bytes.values().all(|bytes| *bytes == 0) { usize::MAX } else { 1 };
            to = *next;
        }
    }
    layout_after(owners, &moves)
}

/// Returns the leading slots that fit into `free_bytes`, but no fewer than `min_slots`, and deducts their
/// size from `free_bytes`.
fn take_run(slots: &Slots, min_slots: usize, free_bytes: &mut u64, slot_bytes: impl Fn(u16) -> u64) -> Slots {
    let fits = |(taken_count, slot): &(usize, u16)| {
        let size = slot_bytes(*slot);
        let is_taken = size <= *free_bytes || *taken_count < min_slots;
        if is_taken {
            *free_bytes = free_bytes.saturating_sub(size);
        }
        is_taken
    };
    slots.iter().enumerate().take_while(fits).map(|(_, slot)| slot).collect()
}
