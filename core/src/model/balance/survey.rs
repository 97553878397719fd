//! Schedules slot size measurements. They run whenever slots may have to move, with or without
//! `spec.balance`. A cluster in steady state is not queried.

use std::net::IpAddr;
use std::sync::Arc;

use super::load::PerSlot;
use super::sizes::SizeObservation;
use super::window::Reading;
use crate::model::{Moment, NodeReport, Pod, SLOTS, Snapshot};

/// How often sizes are refreshed, in milliseconds. A refresh costs five commands per slot.
const REFRESH_MS: i64 = 30_000;

/// The retry interval for unmeasured slots, in milliseconds.
const RETRY_MS: i64 = 1000;

/// The most data that counts as negligible, in bytes. It easily fits in a single slot migration.
const NEGLIGIBLE_BYTES: u64 = 16 << 20;

/// The cluster's data is only negligible if every primary has this many times as much free memory.
const FREE_MEMORY_FACTOR: u64 = 32;

/// Tracks slot size measurements during a layout change.
#[derive(Clone, Debug, Default)]
pub struct SizeSurvey {
    observation: SizeObservation,
    /// When any primary was last queried.
    queried_at: Option<Moment>,
    /// When all primaries were last queried.
    refreshed_at: Option<Moment>,
}

impl SizeSurvey {
    /// Whether sizes must be measured. The cluster must be formed, not be restoring, and have more than negligible
    /// data. In addition, some slots must be migrating, or be distributed differently than the spec or the layout
    /// in `status.balance` requires. An unresponsive primary does not trigger a measurement.
    pub fn is_needed(s: &Snapshot) -> bool {
        let shards = s.desired.shards.max(1);
        let layout = s.desired.balance.and(s.recorded.balance.as_ref()).map(|record| &record.layout);
        let even_share = SLOTS / shards..=SLOTS.div_ceil(shards);
        let has_desired_slots = |(pod, node): (&Pod, &NodeReport)| match layout {
            Some(layout) => {
                layout.len() == usize::from(shards) && layout.get(&pod.shard) == Some(node.slots())
            }
            None => s.desired.wants(pod.shard) && even_share.contains(&node.slots().len()),
        };
        let serving_shards = s.recorded.shards_with_slots.len();
        s.recorded.formation_complete
            && s.recorded.restore.is_none()
            && s.reporting_owners().any(|(_, node)| node.keys > 0)
            && !has_negligible_data(s)
            && ((serving_shards > 0 && serving_shards != usize::from(shards))
                || !s.reporting_owners().all(has_desired_slots)
                || s.reporting_owners().any(|(_, node)| node.is_exporting_slots()))
    }

    /// Returns the primaries that are due for measurement, and records the attempt.
    pub fn take_due(&mut self, s: &Snapshot) -> Vec<IpAddr> {
        let has_passed = |at: Option<Moment>, ms| at.is_none_or(|at| s.now.since(at) >= ms);
        if !has_passed(self.queried_at, RETRY_MS) {
            return Vec::new();
        }
        let is_refresh_due = has_passed(self.refreshed_at, REFRESH_MS);
        let due =
            s.reporting_owners().filter(|(_, node)| is_refresh_due || !self.observation.latest.covers(node));
        let due: Vec<IpAddr> = due.filter_map(|(pod, _)| pod.ip).collect();
        if !due.is_empty() {
            self.queried_at = Some(s.now);
        }
        if is_refresh_due {
            self.refreshed_at = Some(s.now);
        }
        due
    }

    /// Records one primary's slot sizes. `key_sizes` holds the mean size of each slot's sampled keys,
    /// in bytes.
    pub fn record(&mut self, reading: &Reading, key_sizes: &PerSlot) {
        let sizes = Arc::make_mut(&mut self.observation.latest);
        sizes.measured = sizes.measured.or(&reading.slots.iter().map(|stats| stats.slot).collect());
        sizes.bytes.extend(reading.slot_bytes(key_sizes));
        sizes.keys.extend(reading.slots.iter().map(|stats| (stats.slot, stats.keys)));
    }

    /// Returns the sizes measured so far, and tracks how long any primary has had unmeasured slots.
    pub fn observe(&mut self, s: &Snapshot) -> SizeObservation {
        let is_complete = s.reporting_owners().all(|(_, node)| self.observation.latest.covers(node));
        self.observation.incomplete_since =
            (!is_complete).then(|| self.observation.incomplete_since.unwrap_or(s.now));
        self.observation.clone()
    }
}

/// Whether all of the cluster's data would fit in one migration and on any primary. If so, its
/// distribution cannot affect any decision and is not worth up to five commands per slot to measure.
/// Always false with `spec.balance`.
fn has_negligible_data(s: &Snapshot) -> bool {
    let (mut total, mut threshold) = (0_u64, NEGLIGIBLE_BYTES);
    for (pod, node) in s.reporting_owners() {
        let Some(memory) = node.memory else { return false };
        total = total.saturating_add(memory.data);
        for limit in [memory.limit, pod.memory_limit.unwrap_or(0)].into_iter().filter(|limit| *limit > 0) {
            threshold = threshold.min(limit.saturating_sub(memory.used) / FREE_MEMORY_FACTOR);
        }
    }
    total <= threshold && s.desired.balance.is_none()
}
