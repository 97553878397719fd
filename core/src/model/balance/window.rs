//! Turns the counters of the primaries into the load of each slot over the last window.
//!
//! The counters of a slot restart at 0 when it moves, after a failover and on `CONFIG RESETSTAT`
//! (measured on Valkey 8.0.1, 8.1.1 and 9.1.2). The window then begins again.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::load::{Load, PerSlot, part_of};
use super::record::{Layout, covers_all_slots_once};
use super::settings::{BalanceSettings, LOOKS, Measure};
use crate::model::ids::{Moment, NodeId, Shard};
use crate::model::slots::{SLOTS, Slots};

/// The longest time between two looks while there are no weights, in milliseconds. Scaling waits
/// for them.
const FIRST_INTERVAL_MS: i64 = 10_000;

/// The line of a slot in `CLUSTER SLOT-STATS`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SlotStats {
    /// The slot.
    pub slot: u16,
    /// Its keys.
    pub keys: u64,
    /// The microseconds of its commands, without input and output; `None` without statistics.
    pub cpu_us: Option<u64>,
    /// The bytes of its commands and replies; `None` without statistics.
    pub network_bytes: Option<u64>,
}

/// The microseconds that a node has spent in commands, by `INFO commandstats`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CommandTime {
    /// In all commands.
    pub all_us: u64,
    /// In scripts and functions.
    pub scripts_us: u64,
}

/// The counters of one primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reading {
    /// Its id.
    pub node: NodeId,
    /// The time of its clock, in microseconds.
    pub at_us: u64,
    /// The microseconds that its main thread has worked; `None` if it does not tell.
    pub busy_us: Option<u64>,
    /// The time of its commands.
    pub commands: CommandTime,
    /// The bytes of its keys and values.
    pub data: u64,
    /// Its slots, in ascending order.
    pub slots: Vec<SlotStats>,
}

impl Reading {
    /// Divides its data among its slots, by their keys and the mean bytes of these.
    pub(super) fn slot_bytes(&self, key_sizes: &PerSlot) -> Vec<(u16, u64)> {
        let keys = self.slots.iter().map(|s| s.keys).fold(0, u64::saturating_add);
        let usual = part_of(self.data, 1, keys);
        let size = |slot| Some(key_sizes.of(slot)).filter(|size| *size > 0).unwrap_or(usual);
        divide(self.data, self.slots.iter().map(|s| (s.slot, s.keys.saturating_mul(size(s.slot)))).collect())
    }
}

/// The readings of all primaries at one time.
pub type Look = BTreeMap<Shard, Reading>;

/// The last looks at one cluster.
#[derive(Clone, Debug)]
pub struct LoadWindow {
    by: Measure,
    last: Option<Look>,
    /// The weights between each two of the last looks, the oldest first.
    intervals: VecDeque<PerSlot>,
    /// When keys were sampled, and their mean bytes in each slot.
    key_sizes: Option<(Moment, PerSlot)>,
    load: Option<Arc<Load>>,
}

impl LoadWindow {
    /// Creates one without looks.
    pub fn new(by: Measure) -> Self {
        Self { by, last: None, intervals: VecDeque::new(), key_sizes: None, load: None }
    }

    /// Returns the load; `None` until two looks in a row have succeeded.
    pub fn load(&self) -> Option<Arc<Load>> {
        self.load.clone()
    }

    /// Returns the time until the next look, in milliseconds.
    pub fn interval_ms(&self, settings: &BalanceSettings) -> i64 {
        let longest = if self.load.is_some() { i64::MAX } else { FIRST_INTERVAL_MS };
        settings.look_interval_ms().min(longest)
    }

    /// Whether keys are to be sampled with this look. That takes five commands for each slot, so
    /// that it is done in each window only while the sizes matter.
    pub fn needs_key_sizes(&self, settings: &BalanceSettings, now: Moment) -> bool {
        let is_uneven = |load: &Arc<Load>| {
            load.owners.keys().any(|shard| load.looks_above(*shard, settings.tolerance_percent) > 0)
        };
        let matter = self.by == Measure::Memory || self.load.as_ref().is_some_and(is_uneven);
        let oldest =
            if matter { settings.window_ms - settings.look_interval_ms() } else { settings.pause_ms() };
        self.key_sizes.as_ref().is_none_or(|(at, _)| now.since(*at) >= oldest)
    }

    /// Records the mean bytes of a few keys of each slot, for this look and later ones.
    pub fn record_key_sizes(&mut self, sizes: PerSlot, now: Moment) {
        self.key_sizes = Some((now, sizes));
    }

    /// Records a look; `None` if a primary did not reply.
    pub fn record(&mut self, look: Option<Look>) {
        let look = look.filter(|look| covers_all_slots_once(&owners_in(look)));
        let before = std::mem::replace(&mut self.last, look);
        let Some((before, now)) = before.as_ref().zip(self.last.as_ref()) else { return self.begin_again() };
        let unsampled = PerSlot::default();
        let key_sizes = self.key_sizes.as_ref().map_or(&unsampled, |(_, sizes)| sizes);
        let bytes: PerSlot = now.values().flat_map(|reading| reading.slot_bytes(key_sizes)).collect();
        let Some(weights) = self.weights_between(before, now, &bytes) else { return self.begin_again() };
        let owners = owners_in(now);
        let keys = now.values().flat_map(|reading| &reading.slots).map(|s| (s.slot, s.keys)).collect();
        if self.intervals.len() == LOOKS {
            self.intervals.pop_front();
        }
        self.intervals.push_back(weights);
        let looks = self.intervals.iter().map(|weights| weights.by_shard(&owners)).collect();
        self.load =
            Some(Arc::new(Load { by: self.by, weights: self.mean_weights(), bytes, keys, owners, looks }));
    }

    fn begin_again(&mut self) {
        self.intervals.clear();
        if let Some(load) = &mut self.load {
            Arc::make_mut(load).looks.clear();
        }
    }

    fn mean_weights(&self) -> PerSlot {
        let count = u64::try_from(self.intervals.len()).unwrap_or(u64::MAX);
        let sum = |slot| self.intervals.iter().map(|weights| weights.of(slot)).fold(0, u64::saturating_add);
        (0..SLOTS).map(|slot| (slot, part_of(sum(slot), 1, count))).collect()
    }

    /// Returns the weights between two looks; `None` if these cannot be compared.
    fn weights_between(&self, before: &Look, now: &Look, bytes: &PerSlot) -> Option<PerSlot> {
        if owners_in(before) != owners_in(now) {
            return None;
        }
        let of_shard = |(before, now): (&Reading, &Reading)| {
            let elapsed_us =
                now.at_us.checked_sub(before.at_us).filter(|us| *us > 0 && before.node == now.node)?;
            match self.by {
                Measure::Memory => Some(now.slots.iter().map(|s| (s.slot, bytes.of(s.slot))).collect()),
                Measure::Traffic => {
                    let per_second = |(slot, bytes)| (slot, part_of(bytes, 1_000_000, elapsed_us));
                    Some(increases(before, now, |s| s.network_bytes)?.into_iter().map(per_second).collect())
                }
                // The counters omit input and output, which is up to 95 % of the time. They cannot
                // compare shards, only the slots of one.
                Measure::Cpu => {
                    let busy = part_of(now.busy_us?.checked_sub(before.busy_us?)?, 1_000_000_000, elapsed_us);
                    Some(divide(busy, command_times(before, now)?))
                }
            }
        };
        let shards: Option<Vec<Vec<(u16, u64)>>> = before.values().zip(now.values()).map(of_shard).collect();
        Some(shards?.into_iter().flatten().collect())
    }
}

fn owners_in(look: &Look) -> Layout {
    look.iter()
        .map(|(shard, reading)| (*shard, reading.slots.iter().map(|s| s.slot).collect::<Slots>()))
        .collect()
}

/// Returns the microseconds of the commands of each slot between two readings.
///
/// A script without a first line `#!lua` counts for no slot, but its reply does (measured on Valkey
/// 8.1.1 and 9.1.2). Most libraries send such scripts, so their time is divided by the traffic.
fn command_times(before: &Reading, now: &Reading) -> Option<Vec<(u16, u64)>> {
    let counted = increases(before, now, |s| s.cpu_us)?;
    let all = now.commands.all_us.checked_sub(before.commands.all_us)?;
    let scripts = now.commands.scripts_us.checked_sub(before.commands.scripts_us)?;
    let uncounted = counted.iter().fold(all, |left, (_, us)| left.saturating_sub(*us)).min(scripts);
    let shares = divide(uncounted, increases(before, now, |s| s.network_bytes)?);
    Some(
        counted
            .into_iter()
            .zip(shares)
            .map(|((slot, us), (_, more))| (slot, us.saturating_add(more)))
            .collect(),
    )
}

/// Returns by how much a counter of each slot has grown; `None` if one is missing or has fallen.
fn increases(
    before: &Reading,
    now: &Reading,
    counter: fn(&SlotStats) -> Option<u64>,
) -> Option<Vec<(u16, u64)>> {
    let increase = |(before, now): (&SlotStats, &SlotStats)| {
        Some((now.slot, counter(now)?.checked_sub(counter(before)?)?))
    };
    before.slots.iter().zip(&now.slots).map(increase).collect()
}

/// Divides an amount among slots in proportion to their shares, or evenly if all are 0.
fn divide(amount: u64, shares: Vec<(u16, u64)>) -> Vec<(u16, u64)> {
    let total = shares.iter().map(|(_, share)| *share).fold(0, u64::saturating_add);
    let count = u64::try_from(shares.len()).unwrap_or(u64::MAX);
    let part = |share| if total == 0 { part_of(amount, 1, count) } else { part_of(amount, share, total) };
    shares.into_iter().map(|(slot, share)| (slot, part(share))).collect()
}

#[cfg(test)]
mod tests;
