//! The measured load of a cluster, by slot.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::record::Layout;
use super::settings::Measure;
use crate::model::ids::{Moment, Shard};
use crate::model::slots::{SLOTS, SlotRange, Slots};

/// A value for each slot, defaulting to 0.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PerSlot(Vec<u64>);

impl PerSlot {
    /// Returns the value for a slot.
    pub fn of(&self, slot: u16) -> u64 {
        self.0.get(usize::from(slot)).copied().unwrap_or(0)
    }

    /// Sums the values for these slots.
    pub fn sum(&self, slots: &Slots) -> u64 {
        let values_in =
            |range: &SlotRange| self.0.iter().take(usize::from(range.last) + 1).skip(range.first.into());
        slots.ranges().iter().flat_map(values_in).copied().fold(0, u64::saturating_add)
    }

    /// Returns the sum for each shard.
    pub fn by_shard(&self, layout: &Layout) -> BTreeMap<Shard, u64> {
        layout.iter().map(|(shard, slots)| (*shard, self.sum(slots))).collect()
    }

    /// Returns these slots and their values, highest value first.
    pub fn ranked(&self, slots: &Slots) -> Vec<(u16, u64)> {
        let mut ranked: Vec<_> = slots.iter().map(|slot| (slot, self.of(slot))).collect();
        ranked.sort_by_key(|(_, value)| std::cmp::Reverse(*value));
        ranked
    }
}

impl Extend<(u16, u64)> for PerSlot {
    /// Overwrites the values for the given slots.
    fn extend<I: IntoIterator<Item = (u16, u64)>>(&mut self, values: I) {
        self.0.resize(usize::from(SLOTS), 0);
        for (slot, value) in values {
            if let Some(entry) = self.0.get_mut(usize::from(slot)) {
                *entry = value;
            }
        }
    }
}

impl FromIterator<(u16, u64)> for PerSlot {
    fn from_iter<I: IntoIterator<Item = (u16, u64)>>(values: I) -> Self {
        let mut per_slot = Self::default();
        per_slot.extend(values);
        per_slot
    }
}

impl fmt::Debug for PerSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PerSlot({} in all)", self.sum(&Slots::all()))
    }
}

/// Returns `amount * part / whole`, rounded down; 0 if `whole` is 0.
pub fn mul_div(amount: u64, part: u64, whole: u64) -> u64 {
    let exact = (u128::from(amount) * u128::from(part)).checked_div(u128::from(whole)).unwrap_or(0);
    u64::try_from(exact).unwrap_or(u64::MAX)
}

/// The load over the last sampling window. It is stored per slot, so it stays valid when slots migrate.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Load {
    /// What was measured, which determines the unit of `weights`.
    pub by: Measure,
    /// Each slot's *weight*: its mean load over the window.
    pub weights: PerSlot,
    /// The load that each shard has in addition to its slots' weights. Only `CPU` has any.
    #[serde(default)]
    pub overhead: u64,
    /// The estimated size of each slot, in bytes.
    pub bytes: PerSlot,
    /// The number of keys in each slot.
    pub keys: PerSlot,
    /// The slot layout while the samples were taken.
    pub owners: Layout,
    /// Load samples: per-shard load in up to [`super::SAMPLES_PER_WINDOW`] recent intervals, oldest
    /// first. Cleared by a failed sample, a failover or a slot migration.
    pub looks: Vec<BTreeMap<Shard, u64>>,
}

impl Load {
    /// Returns the load per shard if it were spread evenly over `shards` shards.
    pub fn mean(&self, shards: usize) -> u64 {
        let weight = self.weights.sum(&Slots::all()) / u64::try_from(shards.max(1)).unwrap_or(u64::MAX);
        weight.saturating_add(self.overhead)
    }

    /// Returns the load of a shard that owns these slots.
    pub fn of_shard(&self, slots: &Slots) -> u64 {
        self.weights.sum(slots).saturating_add(self.overhead)
    }

    /// Returns the load of each shard in this layout.
    pub fn by_shard(&self, layout: &Layout) -> BTreeMap<Shard, u64> {
        layout.iter().map(|(shard, slots)| (*shard, self.of_shard(slots))).collect()
    }

    /// Returns the shard with the highest load in this layout, and that load.
    pub fn busiest(&self, layout: &Layout) -> Option<(Shard, u64)> {
        self.by_shard(layout).into_iter().rev().max_by_key(|(_, load)| *load)
    }

    /// Counts the samples in which the shard exceeded the mean by more than `tolerance_percent`.
    pub fn samples_above(&self, shard: Shard, tolerance_percent: u16) -> usize {
        let is_above = |sample: &&BTreeMap<Shard, u64>| {
            let total = sample.values().copied().fold(0, u64::saturating_add);
            let shards = u64::try_from(sample.len()).unwrap_or(u64::MAX);
            let limit = mul_div(total, 100 + u64::from(tolerance_percent), shards.saturating_mul(100));
            sample.get(&shard).is_some_and(|load| *load > limit)
        };
        self.looks.iter().filter(is_above).count()
    }
}

/// The load measurements available to a reconciliation.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LoadObservation {
    /// When this operator process started measuring.
    pub since: Moment,
    /// The load; `None` until two consecutive samples have succeeded.
    pub latest: Option<Arc<Load>>,
}
