//! Judges the load of a cluster, and makes the layout of a round or of another number of shards.

use std::collections::BTreeMap;

use super::slot_moves::{SlotMove, balancing_moves, layout_after};
use super::weighted_layout::{Draft, even_out_load};
use crate::model::Shard;
use crate::model::balance::{LOOKS, Layout, LoadFacts};
use crate::model::memory_budget::percent_of;

/// The most load that the busiest shard has after a round, in percent of that before. A smaller
/// gain is not worth the moves.
const WORTHWHILE_PERCENT: u64 = 90;

/// The same for a gain that is more than the noise of the load above that limit.
const CLEARLY_WORTHWHILE_PERCENT: u64 = 85;

/// A shard that has been above the tolerance for a whole window.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Imbalance {
    /// The busiest shard.
    pub shard: Shard,
    /// What can be done about it.
    pub remedy: Remedy,
}

/// What can be done about a busy shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Remedy {
    /// A round to this layout.
    Round(Layout),
    /// A round would help if other shards had room for its slots.
    NoRoom,
    /// No move helps, because its heaviest slots are too hot.
    HotSlot,
}

/// Returns the imbalance, if the busiest shard has a load that matters and was above the tolerance
/// in all looks of the window.
pub fn imbalance(facts: &LoadFacts) -> Option<Imbalance> {
    let (shard, load) = facts.load.busiest(&facts.owners).filter(|_| facts.is_current())?;
    if load < facts.floor || facts.load.looks_above(shard, facts.settings.tolerance_percent) < LOOKS {
        return None;
    }
    Some(Imbalance { shard, remedy: remedy(facts, WORTHWHILE_PERCENT) })
}

/// Returns the remedy if only a clear gain counts. A report that no round helps stands until then,
/// so that a gain at the limit causes no writes.
pub fn clear_remedy(facts: &LoadFacts) -> Remedy {
    remedy(facts, CLEARLY_WORTHWHILE_PERCENT)
}

fn remedy(facts: &LoadFacts, most_percent: u64) -> Remedy {
    let with = |room| improved(facts, &Draft { layout: facts.owners.clone(), room }, most_percent);
    let any_room: BTreeMap<Shard, u64> = facts.owners.keys().map(|shard| (*shard, u64::MAX)).collect();
    match with(facts.room.clone()) {
        Some(layout) => Remedy::Round(layout),
        None if any_room != facts.room && with(any_room).is_some() => Remedy::NoRoom,
        None => Remedy::HotSlot,
    }
}

/// Whether an imbalance that was reported still counts. It ends only when the load is clearly even
/// or low, so that neither a load at the limit nor a failed look causes writes.
pub fn imbalance_lingers(facts: &LoadFacts) -> bool {
    let is_above = |shard| {
        facts.load.looks.is_empty() || facts.load.looks_above(shard, facts.settings.tolerance_percent) > 0
    };
    facts.load.owners == facts.owners
        && facts
            .load
            .busiest(&facts.owners)
            .is_some_and(|(shard, load)| load >= facts.floor / 2 && is_above(shard))
}

/// Returns the layout of a round; `None` unless it takes a tenth of the load off the busiest shard.
/// No shard ends as busy as that one was, and a second round with the same weights finds nothing.
pub fn round_layout(facts: &LoadFacts) -> Option<Layout> {
    improved(facts, &Draft { layout: facts.owners.clone(), room: facts.room.clone() }, WORTHWHILE_PERCENT)
}

/// Returns the layout for this number of shards: even numbers of slots as far as there is room,
/// and then as even a load as possible, if that load matters.
pub fn scaled_layout(facts: &LoadFacts, shards: u16) -> Layout {
    let room_of = |shard| (shard, facts.room.get(&shard).copied().unwrap_or(facts.room_of_new_shard));
    let mut room: BTreeMap<Shard, u64> = (0..shards).map(Shard).map(room_of).collect();
    let mut moves = balancing_moves(&facts.owners, shards);
    // Shards that leave must give their slots, and new ones get some. Other moves need room.
    let is_optional = |m: &SlotMove| m.from.0 < shards && facts.owners.contains_key(&m.to);
    moves.sort_by_key(is_optional);
    moves.retain(|m| {
        let (bytes, left) = (facts.load.bytes.sum(&m.slots), room.entry(m.to).or_default());
        let is_made = bytes <= *left || !is_optional(m);
        if is_made {
            *left = left.saturating_sub(bytes);
        }
        is_made
    });
    let layout = layout_after(&facts.owners, &moves);
    if busiest_load(facts, &layout) < facts.floor {
        return layout;
    }
    let even = Draft { layout, room };
    let weighted = even_out_load(facts, &even);
    let gains = busiest_load(facts, &weighted.layout) < busiest_load(facts, &even.layout);
    let best = if gains { weighted } else { even };
    improved(facts, &best, WORTHWHILE_PERCENT).unwrap_or(best.layout)
}

/// Evens out the load as often as that takes the busiest shard down to so many percent; `None` if
/// it never does.
fn improved(facts: &LoadFacts, start: &Draft, most_percent: u64) -> Option<Layout> {
    let next = |draft: &Draft| {
        let (before, next) = (busiest_load(facts, &draft.layout), even_out_load(facts, draft));
        let after = busiest_load(facts, &next.layout);
        (after < before && after <= percent_of(before, most_percent)).then_some(next)
    };
    std::iter::successors(next(start), next).last().map(|draft| draft.layout)
}

fn busiest_load(facts: &LoadFacts, layout: &Layout) -> u64 {
    facts.load.busiest(layout).map_or(0, |(_, load)| load)
}
