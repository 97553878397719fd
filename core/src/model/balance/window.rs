//! Computes per-slot load over the last window from the primaries' counters.
//!
//! A slot's counters reset when it migrates, after a failover and on `CONFIG RESETSTAT` (measured on
//! Valkey 8.0.1, 8.1.1 and 9.1.2). This restarts the window.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::load::{Load, PerSlot, mul_div};
use super::overhead::{CpuUse, fixed_overhead};
use super::record::{Layout, covers_all_slots_once};
use super::settings::{BalanceSettings, Measure, SAMPLES_PER_WINDOW};
use crate::model::ids::{Moment, NodeId, Shard};
use crate::model::slots::{SLOTS, Slots};

/// The maximum sampling interval until the first per-slot load (the *weights*) is known, in milliseconds. It is
/// short because scaling waits for the weights.
const FIRST_INTERVAL_MS: i64 = 10_000;

/// A slot's entry in `CLUSTER SLOT-STATS`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SlotStats {
    /// The slot.
    pub slot: u16,
    /// The number of keys.
    pub keys: u64,
    /// Command execution time in microseconds, excluding I/O; `None` if slot statistics are disabled.
    pub cpu_us: Option<u64>,
    /// Total size of commands and replies; `None` if slot statistics are disabled.
    pub network_bytes: Option<u64>,
}

/// A node's command execution time in microseconds, from `INFO commandstats`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CommandTime {
    /// Time spent in all commands.
    pub all_us: u64,
    /// Time spent in scripts and functions.
    pub scripts_us: u64,
}

/// The counters of one primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reading {
    /// The node ID.
    pub node: NodeId,
    /// The node's clock, in microseconds.
    pub at_us: u64,
    /// The main thread's busy time in microseconds; `None` if the node does not report it.
    pub busy_us: Option<u64>,
    /// Command execution time.
    pub commands: CommandTime,
    /// The size of all keys and values, in bytes.
    pub data: u64,
    /// Per-slot statistics, in ascending slot order.
    pub slots: Vec<SlotStats>,
}

impl Reading {
    /// Estimates slot sizes by splitting the node's data size in proportion to each slot's key count
    /// times its mean key size.
    pub(super) fn slot_bytes(&self, key_sizes: &PerSlot) -> Vec<(u16, u64)> {
        let keys = self.slots.iter().map(|s| s.keys).fold(0, u64::saturating_add);
        let mean_key_size = mul_div(self.data, 1, keys);
        let size = |slot| Some(key_sizes.of(slot)).filter(|size| *size > 0).unwrap_or(mean_key_size);
        apportion(
            self.data,
            self.slots.iter().map(|s| (s.slot, s.keys.saturating_mul(size(s.slot)))).collect(),
        )
    }
}

/// A load sample: one reading from each primary.
pub type LoadSample = BTreeMap<Shard, Reading>;

/// The load between two consecutive samples, as in [`Load`].
#[derive(Clone, Debug)]
struct Interval {
    weights: PerSlot,
    overhead: u64,
}

impl Interval {
    fn by_shard(&self, layout: &Layout) -> BTreeMap<Shard, u64> {
        let load = |slots| self.weights.sum(slots).saturating_add(self.overhead);
        layout.iter().map(|(shard, slots)| (*shard, load(slots))).collect()
    }
}

/// A sliding window of a cluster's load samples.
#[derive(Clone, Debug)]
pub struct LoadWindow {
    by: Measure,
    last: Option<LoadSample>,
    /// The intervals, oldest first.
    intervals: VecDeque<Interval>,
    /// When keys were last sampled, and each slot's mean key size in bytes.
    key_sizes: Option<(Moment, PerSlot)>,
    load: Option<Arc<Load>>,
}

impl LoadWindow {
    /// Creates an empty window.
    pub fn new(by: Measure) -> Self {
        Self { by, last: None, intervals: VecDeque::new(), key_sizes: None, load: None }
    }

    /// Returns the load, or `None` until two consecutive samples have succeeded.
    pub fn load(&self) -> Option<Arc<Load>> {
        self.load.clone()
    }

    /// Returns the time until the next sample, in milliseconds.
    pub fn interval_ms(&self, settings: &BalanceSettings) -> i64 {
        let max_ms = if self.load.is_some() { i64::MAX } else { FIRST_INTERVAL_MS };
        settings.sample_interval_ms().min(max_ms)
    }

    /// Whether this sample should also measure key sizes, which costs five commands per slot. They are refreshed
    /// once per window when balancing by memory or when the load is uneven. Otherwise they are refreshed less
    /// often, once per `BalanceSettings::pause_ms`.
    pub fn needs_key_sizes(&self, settings: &BalanceSettings, now: Moment) -> bool {
        let is_uneven = |load: &Arc<Load>| {
            load.owners.keys().any(|shard| load.samples_above(*shard, settings.tolerance_percent) > 0)
        };
        let sizes_matter = self.by == Measure::Memory || self.load.as_ref().is_some_and(is_uneven);
        let max_age_ms = if sizes_matter {
            settings.window_ms - settings.sample_interval_ms()
        } else {
            settings.pause_ms()
        };
        self.key_sizes.as_ref().is_none_or(|(at, _)| now.since(*at) >= max_age_ms)
    }

    /// Records each slot's mean key size in bytes, for use in this and later samples.
    pub fn record_key_sizes(&mut self, sizes: PerSlot, now: Moment) {
        self.key_sizes = Some((now, sizes));
    }

    /// Records a sample. Pass `None` if any primary did not respond.
    pub fn record(&mut self, sample: Option<LoadSample>) {
        let sample = sample.filter(|sample| covers_all_slots_once(&sample_layout(sample)));
        let before = std::mem::replace(&mut self.last, sample);
        let Some((before, now)) = before.as_ref().zip(self.last.as_ref()) else { return self.restart() };
        let unsampled = PerSlot::default();
        let key_sizes = self.key_sizes.as_ref().map_or(&unsampled, |(_, sizes)| sizes);
        let bytes: PerSlot = now.values().flat_map(|reading| reading.slot_bytes(key_sizes)).collect();
        let Some(interval) = self.interval_between(before, now, &bytes) else { return self.restart() };
        let owners = sample_layout(now);
        let keys = now.values().flat_map(|reading| &reading.slots).map(|s| (s.slot, s.keys)).collect();
        if self.intervals.len() == SAMPLES_PER_WINDOW {
            self.intervals.pop_front();
        }
        self.intervals.push_back(interval);
        let samples = self.intervals.iter().map(|interval| interval.by_shard(&owners)).collect();
        self.load = Some(Arc::new(Load {
            by: self.by,
            weights: (0..SLOTS).map(|slot| (slot, self.mean(|interval| interval.weights.of(slot)))).collect(),
            overhead: self.mean(|interval| interval.overhead),
            bytes,
            keys,
            owners,
            looks: samples,
        }));
    }

    /// Discards the window's intervals. The last computed weights and sizes remain available.
    fn restart(&mut self) {
        self.intervals.clear();
        if let Some(load) = &mut self.load {
            Arc::make_mut(load).looks.clear();
        }
    }

    /// Returns the mean of a value over the window.
    fn mean(&self, value: impl Fn(&Interval) -> u64) -> u64 {
        let count = u64::try_from(self.intervals.len()).unwrap_or(u64::MAX);
        mul_div(self.intervals.iter().map(value).fold(0, u64::saturating_add), 1, count)
    }

    /// Returns the load between two samples, or `None` if the samples are not comparable.
    fn interval_between(&self, before: &LoadSample, now: &LoadSample, bytes: &PerSlot) -> Option<Interval> {
        if sample_layout(before) != sample_layout(now) {
            return None;
        }
        let periods = before.values().zip(now.values()).map(|(before, now)| Period::between(before, now));
        let periods: Vec<Period<'_>> = periods.collect::<Option<_>>()?;
        match self.by {
            Measure::Memory => Some(Interval { weights: bytes.clone(), overhead: 0 }),
            Measure::Traffic => traffic_load(&periods),
            Measure::Cpu => cpu_load(&periods),
        }
    }
}

/// Two consecutive readings of the same node.
struct Period<'a> {
    before: &'a Reading,
    now: &'a Reading,
    elapsed_us: u64,
}

impl<'a> Period<'a> {
    /// Returns `None` if the node has changed, or its clock has not advanced.
    fn between(before: &'a Reading, now: &'a Reading) -> Option<Self> {
        let elapsed_us = now.at_us.checked_sub(before.at_us)?;
        (elapsed_us > 0 && before.node == now.node).then_some(Self { before, now, elapsed_us })
    }
}

/// Returns each slot's traffic, in bytes per second.
fn traffic_load(periods: &[Period<'_>]) -> Option<Interval> {
    let mut weights = PerSlot::default();
    for Period { before, now, elapsed_us } in periods {
        let per_second = |(slot, bytes)| (slot, mul_div(bytes, 1_000_000, *elapsed_us));
        weights.extend(counter_deltas(before, now, |s| s.network_bytes)?.into_iter().map(per_second));
    }
    Some(Interval { weights, overhead: 0 })
}

/// Returns the CPU time of each slot and the fixed overhead, in nanoseconds per second.
///
/// The per-slot CPU counters exclude I/O, which accounts for up to 95% of the time, so they cannot be compared across
/// shards. They only split the rest of a node's busy time among its slots.
fn cpu_load(periods: &[Period<'_>]) -> Option<Interval> {
    let (mut primaries, mut slot_times) = (Vec::new(), Vec::new());
    for Period { before, now, elapsed_us } in periods {
        let per_second = |us| mul_div(us, 1_000_000_000, *elapsed_us);
        let times = command_times(before, now)?;
        primaries.push(CpuUse {
            busy: per_second(now.busy_us?.checked_sub(before.busy_us?)?),
            commands: per_second(times.iter().map(|(_, us)| *us).fold(0, u64::saturating_add)),
        });
        slot_times.push(times);
    }
    let overhead = fixed_overhead(&primaries);
    let slot_weights =
        |(primary, times): (&CpuUse, _)| apportion(primary.busy.saturating_sub(overhead), times);
    Some(Interval { weights: primaries.iter().zip(slot_times).flat_map(slot_weights).collect(), overhead })
}

fn sample_layout(sample: &LoadSample) -> Layout {
    sample
        .iter()
        .map(|(shard, reading)| (*shard, reading.slots.iter().map(|s| s.slot).collect::<Slots>()))
        .collect()
}

/// Returns each slot's command time between two readings, in microseconds.
///
/// If a script does not start with `#!lua`, its CPU time is not attributed to any slot, but its reply
/// traffic is (measured on Valkey 8.1.1 and 9.1.2). Most client libraries send such scripts, so their
/// time is distributed in proportion to traffic.
fn command_times(before: &Reading, now: &Reading) -> Option<Vec<(u16, u64)>> {
    let attributed = counter_deltas(before, now, |s| s.cpu_us)?;
    let all_us = now.commands.all_us.checked_sub(before.commands.all_us)?;
    let scripts_us = now.commands.scripts_us.checked_sub(before.commands.scripts_us)?;
    let unattributed =
        attributed.iter().fold(all_us, |left, (_, us)| left.saturating_sub(*us)).min(scripts_us);
    let shares = apportion(unattributed, counter_deltas(before, now, |s| s.network_bytes)?);
    Some(
        attributed
            .into_iter()
            .zip(shares)
            .map(|((slot, us), (_, script_us))| (slot, us.saturating_add(script_us)))
            .collect(),
    )
}

/// Returns the increase of a counter for each slot, or `None` if any value is missing or has decreased.
fn counter_deltas(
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
fn apportion(amount: u64, shares: Vec<(u16, u64)>) -> Vec<(u16, u64)> {
    let total = shares.iter().map(|(_, share)| *share).fold(0, u64::saturating_add);
    let count = u64::try_from(shares.len()).unwrap_or(u64::MAX);
    let part = |share| if total == 0 { mul_div(amount, 1, count) } else { mul_div(amount, share, total) };
    shares.into_iter().map(|(slot, share)| (slot, part(share))).collect()
}

#[cfg(test)]
mod tests;
