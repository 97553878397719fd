//! Computes a layout that shifts slots from busy shards to idle ones. It moves a few heavy slots if that is enough, and
//! moves light slots in consecutive runs to keep the number of ranges small.
//!
//! No move makes its target as busy as its source was. Each slot moves at most once, and each shard
//! keeps a slot.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::balance::{Layout, LoadFacts, PerSlot, mul_div};
use crate::model::memory_budget::percent_of;
use crate::model::{SLOTS, Shard, SlotRange, Slots};

/// The target load for a busy shard, as a percentage of the mean load or of the heaviest slot, whichever is higher.
/// It is well below the lowest imbalance that `spec.balance` can be set to tolerate, because weights predict the
/// load only roughly.
const GOAL_PERCENT: u64 = 105;

/// The minimum weight of a slot that is moved individually, as a percentage of the mean shard load.
const HEAVY_PERCENT: u64 = 1;

/// The maximum weight of an individually moved slot, as a percentage of the load gap between source and
/// target.
const MAX_LOAD_GAP_PERCENT: u64 = 75;

/// A run of consecutive slots only moves if its mean slot weight is at least this percentage of the cluster's. A
/// lighter run would move a lot of data for no benefit.
const MIN_RUN_WEIGHT_PERCENT: u64 = 10;

/// A layout, and the bytes that may still move to each of its shards.
#[derive(Clone)]
pub(super) struct DraftLayout {
    pub(super) layout: Layout,
    /// The free memory of each shard, in bytes.
    pub(super) room: BTreeMap<Shard, u64>,
}

/// Returns the draft after moving as much excess load as possible off its busy shards.
pub(super) fn even_out_load(facts: &LoadFacts, draft: &DraftLayout) -> DraftLayout {
    let mut shifter = LoadShifter::new(facts, draft);
    shifter.return_isolated_slots();
    let heaviest = (0..SLOTS).map(|slot| facts.load.weights.of(slot)).max().unwrap_or(0);
    let goal = percent_of(shifter.mean.max(heaviest.saturating_add(facts.load.overhead)), GOAL_PERCENT);
    let mut exhausted = BTreeSet::new();
    while let Some((load, from)) = shifter.busiest_except(&exhausted).filter(|(load, _)| *load > goal) {
        // Prefer a run that keeps the target within the goal, or the target would have to shed slots in
        // turn.
        let within_goal =
            shifter.next_move(from, load, |target_load| (load - goal).min(goal.saturating_sub(target_load)));
        match within_goal.or_else(|| shifter.next_move(from, load, |_| load - goal)) {
            Some((to, slots)) => shifter.move_slots(&slots, from, to),
            None => drop(exhausted.insert(from)),
        }
    }
    shifter.into_draft()
}

#[derive(Default)]
struct ShardState {
    load: u64,
    /// The free memory, in bytes.
    room: u64,
    slots: usize,
    /// The heavy slots that may still move, by weight.
    heavy: BTreeSet<(u64, u16)>,
    /// The light slots that may still move, in ascending order.
    light: Vec<u16>,
}

/// The working state while slots are moved from busy shards to idle ones.
struct LoadShifter<'f> {
    facts: &'f LoadFacts,
    /// The mean shard load.
    mean: u64,
    /// The weight of all slots.
    total: u64,
    /// The owner of each slot.
    owners: Vec<Option<Shard>>,
    states: BTreeMap<Shard, ShardState>,
    /// Each shard's free memory in bytes, keyed by its load.
    by_load: BTreeMap<(u64, Shard), u64>,
}

impl<'f> LoadShifter<'f> {
    fn new(facts: &'f LoadFacts, draft: &DraftLayout) -> Self {
        let load = &facts.load;
        let mean = load.mean(draft.layout.len());
        let max_light_weight = percent_of(mean, HEAVY_PERCENT);
        let is_heavy = |slot: &u16| load.weights.of(*slot) > max_light_weight;
        let state = |(shard, slots): (&Shard, &Slots)| {
            let (heavy, light): (Vec<u16>, Vec<u16>) = slots.iter().partition(is_heavy);
            let state = ShardState {
                load: load.of_shard(slots),
                room: draft.room.get(shard).copied().unwrap_or(0),
                slots: slots.len().into(),
                heavy: heavy.into_iter().map(|slot| (load.weights.of(slot), slot)).collect(),
                light,
            };
            (*shard, state)
        };
        let states: BTreeMap<Shard, ShardState> = draft.layout.iter().map(state).collect();
        let mut owners = vec![None; usize::from(SLOTS)];
        for (shard, slots) in &draft.layout {
            for range in slots.ranges() {
                owners.get_mut(range.first.into()..=range.last.into()).unwrap_or_default().fill(Some(*shard));
            }
        }
        let by_load = states.iter().map(|(shard, state)| ((state.load, *shard), state.room)).collect();
        Self { facts, mean, total: load.weights.sum(&Slots::all()), owners, states, by_load }
    }

    /// Moves each isolated light slot back to the shard that owns both its neighbours. Such a slot was moved
    /// individually when it was heavy. Leaving it would fragment the ranges further with each balancing round.
    fn return_isolated_slots(&mut self) {
        for slot in 1..SLOTS - 1 {
            let owner = |slot: u16| self.owners.get(usize::from(slot)).copied().flatten();
            let (Some(from), Some(to)) = (owner(slot), owner(slot - 1)) else { continue };
            if from == to || owner(slot + 1) != Some(to) {
                continue;
            }
            let may_give =
                self.states.get(&from).is_some_and(|s| s.slots > 1 && s.light.binary_search(&slot).is_ok());
            if may_give && self.states.get(&to).is_some_and(|s| s.room >= self.facts.load.bytes.of(slot)) {
                self.move_slots(&[slot], from, to);
            }
        }
    }

    fn busiest_except(&self, shards: &BTreeSet<Shard>) -> Option<(u64, Shard)> {
        self.by_load.keys().rev().find(|(_, shard)| !shards.contains(shard)).copied()
    }

    /// Returns the least busy shard that can take slots from `from`, along with those slots.
    /// `max_run_weight` returns the maximum weight of a run for a target with a given load.
    fn next_move(
        &self,
        from: Shard,
        load: u64,
        max_run_weight: impl Fn(u64) -> u64,
    ) -> Option<(Shard, Vec<u16>)> {
        let source = self.states.get(&from).filter(|source| source.slots > 1)?;
        let mut max_free_bytes = None;
        self.by_load.iter().take_while(|((target_load, _), _)| *target_load < load).find_map(
            |((target_load, to), free_bytes)| {
                let (load_gap, free_bytes) = (load - target_load, *free_bytes);
                // The targets tried so far were less busy and still could not take any slots. This one can
                // only do better if it has more free memory.
                if max_free_bytes >= Some(free_bytes) {
                    return None;
                }
                max_free_bytes = Some(free_bytes);
                let heavy =
                    self.heaviest_slot(source, percent_of(load_gap, MAX_LOAD_GAP_PERCENT), free_bytes);
                Some((
                    *to,
                    heavy.map(|slot| vec![slot]).or_else(|| {
                        self.light_run(source, max_run_weight(*target_load).min(load_gap / 2), free_bytes)
                    })?,
                ))
            },
        )
    }

    fn heaviest_slot(&self, source: &ShardState, max_weight: u64, free_bytes: u64) -> Option<u16> {
        let mut light_enough = source.heavy.range(..=(max_weight, SLOTS)).rev().map(|(_, slot)| *slot);
        light_enough.find(|slot| self.facts.load.bytes.of(*slot) <= free_bytes)
    }

    /// Returns the source's highest-numbered light slots that fit within `max_weight` and `free_bytes`, or `None`
    /// if they carry too little load to be worth moving.
    fn light_run(&self, source: &ShardState, max_weight: u64, free_bytes: u64) -> Option<Vec<u16>> {
        let load = &self.facts.load;
        let (mut run, mut weight, mut bytes, mut worthwhile_len) = (Vec::new(), 0_u64, 0_u64, 0);
        for (slot, count) in source.light.iter().rev().take(source.slots - 1).zip(1..) {
            weight = weight.saturating_add(load.weights.of(*slot));
            bytes = bytes.saturating_add(load.bytes.of(*slot));
            if weight > max_weight || bytes > free_bytes {
                break;
            }
            run.push(*slot);
            let min_weight = percent_of(mul_div(self.total, count, SLOTS.into()), MIN_RUN_WEIGHT_PERCENT);
            if load.weights.of(*slot) > 0 && weight >= min_weight {
                worthwhile_len = run.len();
            }
        }
        run.truncate(worthwhile_len);
        (!run.is_empty()).then_some(run)
    }

    fn move_slots(&mut self, slots: &[u16], from: Shard, to: Shard) {
        let load = &self.facts.load;
        let sum =
            |per_slot: &PerSlot| slots.iter().map(|slot| per_slot.of(*slot)).fold(0, u64::saturating_add);
        let (weight, bytes) = (sum(&load.weights), sum(&load.bytes));
        for slot in slots {
            if let Some(owner) = self.owners.get_mut(usize::from(*slot)) {
                *owner = Some(to);
            }
        }
        self.change(from, |source| {
            for slot in slots {
                match source.light.binary_search(slot) {
                    Ok(at) => drop(source.light.remove(at)),
                    Err(_) => drop(source.heavy.remove(&(load.weights.of(*slot), *slot))),
                }
            }
            source.slots -= slots.len();
            source.load = source.load.saturating_sub(weight);
        });
        // The source is not credited with the freed memory, so the moves fit in any order.
        self.change(to, |target| {
            target.slots += slots.len();
            target.load = target.load.saturating_add(weight);
            target.room = target.room.saturating_sub(bytes);
        });
    }

    /// Modifies a shard's state and keeps `by_load` up to date.
    fn change(&mut self, shard: Shard, change: impl FnOnce(&mut ShardState)) {
        if let Some(state) = self.states.get_mut(&shard) {
            self.by_load.remove(&(state.load, shard));
            change(state);
            self.by_load.insert((state.load, shard), state.room);
        }
    }

    fn into_draft(self) -> DraftLayout {
        let mut ranges: BTreeMap<Shard, Vec<SlotRange>> = BTreeMap::new();
        let mut first = 0;
        for run in self.owners.chunk_by(|a, b| a == b) {
            let end = first + u16::try_from(run.len()).unwrap_or(SLOTS);
            if let Some(Some(shard)) = run.first() {
                ranges.entry(*shard).or_default().push(SlotRange { first, last: end - 1 });
            }
            first = end;
        }
        DraftLayout {
            layout: ranges.into_iter().map(|(shard, ranges)| (shard, Slots::from_ranges(ranges))).collect(),
            room: self.states.into_iter().map(|(shard, state)| (shard, state.room)).collect(),
        }
    }
}
