//! Client demand per slot, and the statistics that a node keeps about it.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use valkey_cluster_operator::model::{SLOTS, Slots};

/// Units of work that clients generate per tick, across all slots. With even demand, each slot gets 100.
pub(crate) const WORK: u64 = 100 * SLOTS as u64;

/// How client work is distributed across slots, written as `even` or `50% on 0 1365`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Demand {
    /// The percentage of work that goes to the hot slots. The rest is spread evenly over all slots.
    pub(crate) hot_percent: u64,
    /// The slots of hot hash tags, or the slot of one hot key.
    pub(crate) hot: Slots,
}

impl Demand {
    /// Returns the work per tick that every slot gets, hot or not.
    fn work_per_slot(&self) -> u64 {
        100 - self.hot_percent
    }

    /// Returns the additional work per tick that each hot slot gets.
    fn work_per_hot_slot(&self) -> u64 {
        WORK / 100 * self.hot_percent / u64::from(self.hot.len().max(1))
    }

    /// Returns the work per tick in these slots.
    pub(crate) fn work_in(&self, slots: &Slots) -> u64 {
        self.work_per_slot() * u64::from(slots.len())
            + self.work_per_hot_slot() * u64::from(self.hot.and(slots).len())
    }
}

impl fmt::Display for Demand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.hot.is_empty() {
            write!(f, "even")
        } else {
            write!(f, "{}% on {}", self.hot_percent, self.hot)
        }
    }
}

impl FromStr for Demand {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let skewed = || {
            let (percent, slots) = text.split_once("% on ")?;
            let hot_percent = percent.parse().ok().filter(|percent| *percent <= 100)?;
            Some(Self { hot_percent, hot: slots.parse().ok()? })
        };
        let demand = if text == "even" { Some(Self::default()) } else { skewed() };
        demand.ok_or_else(|| format!("expected `even` or `<percent>% on <slots>`, not {text:?}"))
    }
}

/// A node's work counters. A slot's counter starts at 0 when the node acquires the slot through a
/// migration or failover.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Counters {
    /// The main thread's total work, which is counted even with slot statistics disabled.
    pub busy: u64,
    /// The counter of a slot that was always owned and never hot. Other slots' counters are derived from
    /// it, so that a tick need not update every slot.
    baseline: u64,
    /// The owned slots, grouped by when they were acquired, each group with the value of `baseline` at that
    /// time.
    acquisitions: Vec<(Slots, u64)>,
    /// The work above the baseline in slots that are or were hot.
    hot: BTreeMap<u16, u64>,
    owned: Slots,
}

impl Counters {
    /// Drops the counters of slots that are no longer owned, and starts counters for new slots.
    pub(crate) fn set_owned_slots(&mut self, owned: &Slots) {
        if self.owned == *owned {
            return;
        }
        self.acquisitions.iter_mut().for_each(|(slots, _)| *slots = slots.and(owned));
        self.acquisitions.push((owned.minus(&self.owned), self.baseline));
        self.acquisitions.retain(|(slots, _)| !slots.is_empty());
        self.hot.retain(|slot, _| owned.contains(*slot));
        self.owned = owned.clone();
    }

    /// Counts one tick of work. Per-slot counters only advance if slot statistics are enabled.
    pub(crate) fn count_work(&mut self, demand: &Demand, has_statistics: bool) {
        self.busy += demand.work_in(&self.owned);
        if has_statistics {
            self.baseline += demand.work_per_slot();
            for slot in demand.hot.and(&self.owned).iter() {
                *self.hot.entry(slot).or_default() += demand.work_per_hot_slot();
            }
        }
    }

    /// Returns the work counted for a slot since the node acquired it, or 0 if the node does not own it.
    pub(crate) fn of(&self, slot: u16) -> u64 {
        let acquisition = self.acquisitions.iter().find(|(slots, _)| slots.contains(slot));
        acquisition.map_or(0, |(_, baseline_at_start)| {
            self.baseline - baseline_at_start + self.hot.get(&slot).copied().unwrap_or(0)
        })
    }
}
