//! Evaluates a cluster's load and computes the slot layout for a new shard count or a balancing round. The *tolerance*
//! is how far a shard's load may exceed the mean, and the *window* is the last `SAMPLES_PER_WINDOW` load samples.

use std::collections::BTreeMap;

use super::slot_moves::{SlotMove, balancing_moves, layout_after};
use super::weighted_layout::{DraftLayout, even_out_load};
use crate::model::Shard;
use crate::model::balance::{Layout, LoadFacts, SAMPLES_PER_WINDOW};
use crate::model::memory_budget::percent_of;

/// The busiest shard's maximum load after a round, as a percentage of its load before. A smaller gain is not
/// worth the moves.
const WORTHWHILE_PERCENT: u64 = 90;

/// A stricter [`WORTHWHILE_PERCENT`] that prevents flapping. The two differ by more than the measurement noise.
const CLEARLY_WORTHWHILE_PERCENT: u64 = 85;

/// A shard that has been above the load tolerance for a whole measurement window.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Imbalance {
    /// The busiest shard.
    pub shard: Shard,
    /// How the imbalance can be reduced.
    pub remedy: BalanceRemedy,
}

/// What can be done about a busy shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BalanceRemedy {
    /// Run a balancing round to reach this layout.
    Round(Layout),
    /// A round would help if other shards had enough free memory for the busy shard's slots.
    NoRoom,
    /// No move helps, because the busy shard's heaviest slots are too hot.
    HotSlot,
}

/// Returns the imbalance if the busiest shard's load is at least `facts.floor` (the minimum worth balancing) and
/// exceeded the tolerance in every sample of the window.
pub fn imbalance(facts: &LoadFacts) -> Option<Imbalance> {
    let (shard, load) = facts.load.busiest(&facts.owners).filter(|_| facts.is_current())?;
    if load < facts.floor
        || facts.load.samples_above(shard, facts.settings.tolerance_percent) < SAMPLES_PER_WINDOW
    {
        return None;
    }
    Some(Imbalance { shard, remedy: remedy(facts, WORTHWHILE_PERCENT) })
}

/// Returns the remedy, counting only a clear gain. Use this while the status reports that no round would
/// help, so that a borderline gain does not make the status flap.
pub fn remedy_with_clear_gain(facts: &LoadFacts) -> BalanceRemedy {
    remedy(facts, CLEARLY_WORTHWHILE_PERCENT)
}

/// Returns the remedy. A round only counts if it reduces the peak shard load to `max_percent` of its current value.
fn remedy(facts: &LoadFacts, max_percent: u64) -> BalanceRemedy {
    let layout_within =
        |room| improve_layout(facts, &DraftLayout { layout: facts.owners.clone(), room }, max_percent);
    let unlimited_room: BTreeMap<Shard, u64> = facts.owners.keys().map(|shard| (*shard, u64::MAX)).collect();
    match layout_within(facts.room.clone()) {
        Some(layout) => BalanceRemedy::Round(layout),
        None if unlimited_room != facts.room && layout_within(unlimited_room).is_some() => {
            BalanceRemedy::NoRoom
        }
        None => BalanceRemedy::HotSlot,
    }
}

/// Whether a reported imbalance still applies. It clears only when the load is clearly even or low, so
/// neither a borderline load nor a failed sample causes status writes.
pub fn imbalance_persists(facts: &LoadFacts) -> bool {
    let is_above = |shard| {
        // `looks` holds the load samples. A failed sample clears them, which is no evidence of an even load.
        facts.load.looks.is_empty() || facts.load.samples_above(shard, facts.settings.tolerance_percent) > 0
    };
    facts.load.owners == facts.owners
        && facts
            .load
            .busiest(&facts.owners)
            .is_some_and(|(shard, load)| load >= facts.floor / 2 && is_above(shard))
}

/// Returns the layout for a round, or `None` unless it takes a tenth of the load off the busiest shard.
/// Every shard ends up below the previous peak load, and a second round with the same weights moves
/// nothing.
pub fn round_layout(facts: &LoadFacts) -> Option<Layout> {
    improve_layout(
        facts,
        &DraftLayout { layout: facts.owners.clone(), room: facts.room.clone() },
        WORTHWHILE_PERCENT,
    )
}

/// Returns the layout for this shard count. It evens out slot counts as far as memory allows, and then the
/// load, if the busiest shard's load is at least `facts.floor`.
pub fn scaled_layout(facts: &LoadFacts, shards: u16) -> Layout {
    let headroom_of = |shard| (shard, facts.room.get(&shard).copied().unwrap_or(facts.room_of_new_shard));
    let mut room: BTreeMap<Shard, u64> = (0..shards).map(Shard).map(headroom_of).collect();
    let mut moves = balancing_moves(&facts.owners, shards);
    // Moves that drain a removed shard or fill a new shard are mandatory. Other moves must fit in
    // memory.
    let is_optional = |m: &SlotMove| m.from.0 < shards && facts.owners.contains_key(&m.to);
    moves.sort_by_key(is_optional);
    moves.retain(|m| {
        let (bytes, free_bytes) = (facts.load.bytes.sum(&m.slots), room.entry(m.to).or_default());
        let is_kept = bytes <= *free_bytes || !is_optional(m);
        if is_kept {
            *free_bytes = free_bytes.saturating_sub(bytes);
        }
        is_kept
    });
    let layout = layout_after(&facts.owners, &moves);
    if busiest_load(facts, &layout) < facts.floor {
        return layout;
    }
    let even = DraftLayout { layout, room };
    let weighted = even_out_load(facts, &even);
    let is_improvement = busiest_load(facts, &weighted.layout) < busiest_load(facts, &even.layout);
    let best = if is_improvement { weighted } else { even };
    improve_layout(facts, &best, WORTHWHILE_PERCENT).unwrap_or(best.layout)
}

/// Evens out the load repeatedly, as long as each attempt reduces the busiest shard's load to the given
/// percentage. Returns `None` if no attempt does.
fn improve_layout(facts: &LoadFacts, start: &DraftLayout, max_percent: u64) -> Option<Layout> {
    let next = |draft: &DraftLayout| {
        let (before, next) = (busiest_load(facts, &draft.layout), even_out_load(facts, draft));
        let after = busiest_load(facts, &next.layout);
        (after < before && after <= percent_of(before, max_percent)).then_some(next)
    };
    std::iter::successors(next(start), next).last().map(|draft| draft.layout)
}

fn busiest_load(facts: &LoadFacts, layout: &Layout) -> u64 {
    facts.load.busiest(layout).map_or(0, |(_, load)| load)
}
