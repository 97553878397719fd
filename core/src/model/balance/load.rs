//! The measured load of a cluster, by slot.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::record::Layout;
use super::settings::Measure;
use crate::model::ids::{Moment, Shard};
use crate::model::slots::{SLOTS, SlotRange, Slots};

/// One number for each slot; 0 where none was given.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PerSlot(Vec<u64>);

impl PerSlot {
    /// Returns the number of a slot.
    pub fn of(&self, slot: u16) -> u64 {
        self.0.get(usize::from(slot)).copied().unwrap_or(0)
    }

    /// Returns the sum of the numbers of these slots.
    pub fn sum(&self, slots: &Slots) -> u64 {
        let numbers =
            |range: &SlotRange| self.0.iter().take(usize::from(range.last) + 1).skip(range.first.into());
        slots.ranges().iter().flat_map(numbers).copied().fold(0, u64::saturating_add)
    }

    /// Returns the sum for each shard.
    pub fn by_shard(&self, layout: &Layout) -> BTreeMap<Shard, u64> {
        layout.iter().map(|(shard, slots)| (*shard, self.sum(slots))).collect()
    }

    /// Returns these slots with their numbers, the highest first.
    pub fn ranked(&self, slots: &Slots) -> Vec<(u16, u64)> {
        let mut all: Vec<_> = slots.iter().map(|slot| (slot, self.of(slot))).collect();
        all.sort_by_key(|(_, number)| std::cmp::Reverse(*number));
        all
    }
}

impl Extend<(u16, u64)> for PerSlot {
    /// Replaces the numbers of these slots.
    fn extend<I: IntoIterator<Item = (u16, u64)>>(&mut self, numbers: I) {
        self.0.resize(usize::from(SLOTS), 0);
        for (slot, number) in numbers {
            if let Some(place) = self.0.get_mut(usize::from(slot)) {
                *place = number;
            }
        }
    }
}

impl FromIterator<(u16, u64)> for PerSlot {
    fn from_iter<I: IntoIterator<Item = (u16, u64)>>(numbers: I) -> Self {
        let mut all = Self::default();
        all.extend(numbers);
        all
    }
}

impl fmt::Debug for PerSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PerSlot({} in all)", self.sum(&Slots::all()))
    }
}

/// Returns `amount * part / whole`, rounded down; 0 if `whole` is 0.
pub fn part_of(amount: u64, part: u64, whole: u64) -> u64 {
    let exact = (u128::from(amount) * u128::from(part)).checked_div(u128::from(whole)).unwrap_or(0);
    u64::try_from(exact).unwrap_or(u64::MAX)
}

/// The load in the last window. Weights belong to slots, and stay valid when these move.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Load {
    /// What was measured, which is also the unit of the weights.
    pub by: Measure,
    /// The mean load of each slot.
    pub weights: PerSlot,
    /// The estimated bytes of each slot.
    pub bytes: PerSlot,
    /// The keys of each slot.
    pub keys: PerSlot,
    /// The owners during the looks.
    pub owners: Layout,
    /// The load of each shard in the last looks, the oldest first and at most [`super::LOOKS`].
    /// Empty after a failed look, a failover or a move.
    pub looks: Vec<BTreeMap<Shard, u64>>,
}

impl Load {
    /// Returns the load of each of so many shards if it were even.
    pub fn mean(&self, shards: usize) -> u64 {
        self.weights.sum(&Slots::all()) / u64::try_from(shards.max(1)).unwrap_or(u64::MAX)
    }

    /// Returns the shard with the highest load in this layout, and that load.
    pub fn busiest(&self, layout: &Layout) -> Option<(Shard, u64)> {
        self.weights.by_shard(layout).into_iter().rev().max_by_key(|(_, load)| *load)
    }

    /// Returns in how many looks the shard was more than so many percent above the mean.
    pub fn looks_above(&self, shard: Shard, tolerance_percent: u16) -> usize {
        let is_above = |look: &&BTreeMap<Shard, u64>| {
            let total = look.values().copied().fold(0, u64::saturating_add);
            let shards = u64::try_from(look.len()).unwrap_or(u64::MAX);
            let limit = part_of(total, 100 + u64::from(tolerance_percent), shards.saturating_mul(100));
            look.get(&shard).is_some_and(|load| *load > limit)
        };
        self.looks.iter().filter(is_above).count()
    }
}

/// What a pass knows of the load.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LoadObservation {
    /// When this process began to measure it.
    pub since: Moment,
    /// The load; `None` until two looks in a row have succeeded.
    pub latest: Option<Arc<Load>>,
}
