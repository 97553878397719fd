//! Computes one lane's acknowledged writes, lost writes and gaps. Performs no I/O: the caller passes in
//! timestamped events.
//!
//! A lane is a writer for one key. It increments counters in a hash, one write at a time. Each connection
//! has its own field, so only the last write to a field can have an unknown outcome. Replication and
//! failover always preserve a prefix of a node's writes.
//!
//! If a counter is below its last acknowledged value, the difference is therefore the exact number of
//! lost writes. A write that was applied but not acknowledged cannot mask a loss on another connection.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::{CreationError, Histogram};

use crate::errors::{ErrorKind, Errors};

/// Maximum number of gaps stored. Later gaps only update the gap count and the longest gap.
const MAX_GAPS: usize = 10_000;
/// The latency histogram's upper bound, in microseconds (one hour).
const MAX_LATENCY_US: u64 = 3_600_000_000;

/// A gap in a lane's acknowledged writes. Times are relative to the start of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Gap {
    /// When the last write before the gap was acknowledged.
    pub start: Duration,
    /// The time until the next acknowledged write, minus the write interval.
    pub length: Duration,
    /// Whether the gap was still ongoing when the write checker stopped.
    pub open: bool,
    /// The errors that occurred during the gap.
    pub errors: Errors,
}

/// A counter that went backwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Regression {
    /// When the regression was detected, relative to the start of the run.
    pub at: Duration,
    /// The last acknowledged value.
    pub acknowledged: u64,
    /// The value that was found instead.
    pub found: u64,
}

/// Write statistics for one connection and its counter field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ConnectionStats {
    /// The number of acknowledged writes that have not been found lost.
    retained: u64,
    /// The counter's last acknowledged value.
    last: u64,
    /// Writes with an unknown outcome.
    uncertain: u64,
    /// Acknowledged writes that are lost.
    lost: u64,
    /// Writes that were applied without an acknowledgement.
    unacknowledged: u64,
}

/// Collects the events of one lane.
#[derive(Clone, Debug)]
pub(crate) struct LaneRecord {
    interval: Duration,
    min_gap: Duration,
    connections: BTreeMap<u32, ConnectionStats>,
    last_ack: Duration,
    acked: u64,
    errors_since_ack: Errors,
    /// Whether the time before the first acknowledged write counts as a gap.
    pub counts_startup_gap: bool,
    /// The first 10,000 gaps that reached the minimum length.
    pub gaps: Vec<Gap>,
    /// The number of gaps that reached the minimum length.
    pub gap_count: u64,
    /// The longest gap, even if it is below the minimum length.
    pub longest_gap: Duration,
    /// All errors on the lane.
    pub errors: Errors,
    /// Counters that went backwards during the run.
    pub regressions: Vec<Regression>,
    /// The time from the first attempt of a write to its acknowledgement, in microseconds.
    pub latency: Histogram<u64>,
    /// Acknowledged writes in each second since the start of the write checker.
    pub per_second: Vec<u64>,
}

/// A lane's totals once its counters have been read back at the end of the run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LaneSums {
    /// Acknowledged writes.
    pub acked: u64,
    /// Acknowledged writes that are proven to be lost.
    pub lost: u64,
    /// An upper bound on the lost writes. It exceeds `lost` only if a counter that lost writes also has
    /// a write with an unknown outcome.
    pub lost_at_most: u64,
    /// Writes that were applied but not acknowledged, due to a timeout or broken connection. They do
    /// not count as lost.
    pub unacknowledged: u64,
    /// Writes without a reply, applied or not.
    pub uncertain: u64,
}

impl LaneRecord {
    /// Creates a record that begins at `start`, relative to the start of the run. Writes are due every
    /// `interval`, and gaps shorter than `min_gap` are not stored.
    ///
    /// # Errors
    /// If the histogram cannot be created, which its constant bounds rule out.
    pub(crate) fn new(start: Duration, interval: Duration, min_gap: Duration) -> Result<Self, CreationError> {
        Ok(Self {
            interval,
            min_gap,
            connections: BTreeMap::new(),
            last_ack: start,
            acked: 0,
            errors_since_ack: Errors::default(),
            counts_startup_gap: true,
            gaps: Vec::new(),
            gap_count: 0,
            longest_gap: Duration::ZERO,
            errors: Errors::default(),
            regressions: Vec::new(),
            latency: Histogram::new_with_bounds(1, MAX_LATENCY_US, 3)?,
            per_second: Vec::new(),
        })
    }

    /// Records an acknowledged write that raised counter `field` to `value`. `latency` is measured from
    /// the first attempt.
    pub(crate) fn acknowledged(&mut self, field: u32, value: u64, at: Duration, latency: Duration) {
        if self.acked == 0 && !self.counts_startup_gap {
            self.last_ack = at;
        }
        self.close_gap(at, false);
        self.last_ack = at;
        self.acked += 1;
        self.latency.saturating_record(u64::try_from(latency.as_micros()).unwrap_or(u64::MAX));
        self.count_second(at);
        let stats = self.connections.entry(field).or_default();
        let before = value.saturating_sub(1);
        if before < stats.last {
            self.regressions.push(Regression { at, acknowledged: stats.last, found: before });
            stats.record_rollback(before);
        } else {
            stats.unacknowledged += before - stats.last;
        }
        stats.retained += 1;
        stats.last = value;
    }

    /// Records a failed write. If it may still have been applied, `sent_field` is its counter field.
    pub(crate) fn failed(&mut self, kind: ErrorKind, message: &str, sent_field: Option<u32>) {
        self.errors.add(kind, message);
        self.errors_since_ack.add(kind, message);
        if let Some(field) = sent_field {
            self.connections.entry(field).or_default().uncertain += 1;
        }
    }

    /// Records a mid-run read of an earlier connection's counter, and flags a regression if it went
    /// backwards. The writes are not counted as lost until the final read-back.
    pub(crate) fn observed_counter(&mut self, field: u32, found: u64, at: Duration) {
        if let Some(acknowledged) =
            self.connections.get(&field).map(|stats| stats.last).filter(|last| found < *last)
        {
            self.regressions.push(Regression { at, acknowledged, found });
        }
    }

    /// Ends the lane at `at`. The time since the last acknowledged write may be a gap too.
    pub(crate) fn ended(&mut self, at: Duration) {
        self.close_gap(at, true);
    }

    /// Compares each counter's final value with its last acknowledged value. A missing counter is
    /// treated as 0.
    pub(crate) fn read_back(&mut self, counters: &BTreeMap<u32, u64>) {
        for (field, stats) in &mut self.connections {
            let found = counters.get(field).copied().unwrap_or_default();
            if found < stats.last {
                stats.record_rollback(found);
            } else {
                stats.unacknowledged += found - stats.last;
            }
            stats.last = found;
        }
    }

    /// Returns the totals across all connections.
    pub(crate) fn sums(&self) -> LaneSums {
        let mut sums = LaneSums { acked: self.acked, ..LaneSums::default() };
        for stats in self.connections.values() {
            sums.lost += stats.lost;
            sums.lost_at_most += stats.lost + if stats.lost > 0 { stats.uncertain } else { 0 };
            sums.unacknowledged += stats.unacknowledged;
            sums.uncertain += stats.uncertain;
        }
        sums
    }

    /// Records the time from the last acknowledged write to `at`, minus the write interval, as a gap. `open`
    /// means that the run ended during the gap.
    fn close_gap(&mut self, at: Duration, open: bool) {
        let length = at.saturating_sub(self.last_ack).saturating_sub(self.interval);
        let errors = std::mem::take(&mut self.errors_since_ack);
        self.longest_gap = self.longest_gap.max(length);
        if length < self.min_gap {
            return;
        }
        self.gap_count += 1;
        if self.gaps.len() < MAX_GAPS {
            self.gaps.push(Gap { start: self.last_ack, length, open, errors });
        }
    }

    fn count_second(&mut self, at: Duration) {
        let second = usize::try_from(at.as_secs()).unwrap_or(usize::MAX);
        if second >= self.per_second.len() && second < usize::MAX {
            self.per_second.resize(second + 1, 0);
        }
        if let Some(count) = self.per_second.get_mut(second) {
            *count += 1;
        }
    }
}

impl ConnectionStats {
    /// Records that the counter fell to `value`. Any retained writes in excess of `value` are lost.
    fn record_rollback(&mut self, value: u64) {
        let newly_lost = self.retained.saturating_sub(value);
        self.lost += newly_lost;
        self.retained -= newly_lost;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    fn record() -> LaneRecord {
        LaneRecord::new(Duration::ZERO, ms(4), ms(5)).unwrap()
    }

    fn ack(record: &mut LaneRecord, field: u32, values: std::ops::RangeInclusive<u64>) {
        for value in values {
            let at = record.last_ack + ms(4);
            record.acknowledged(field, value, at, ms(1));
        }
    }

    #[test]
    fn clean_run_loses_nothing() {
        let mut lane = record();
        ack(&mut lane, 1, 1..=100);
        lane.read_back(&BTreeMap::from([(1, 100)]));
        assert_eq!(lane.sums(), LaneSums { acked: 100, ..LaneSums::default() });
        assert_eq!((lane.longest_gap, lane.gap_count, lane.errors.failures()), (Duration::ZERO, 0, 0));
    }

    #[test]
    fn detects_flush_immediately() {
        let mut lane = record();
        ack(&mut lane, 1, 1..=791);
        ack(&mut lane, 1, 1..=9);
        let regression = &lane.regressions[0];
        assert_eq!((regression.acknowledged, regression.found), (791, 0));
        lane.read_back(&BTreeMap::from([(1, 9)]));
        let sums = lane.sums();
        assert_eq!((sums.acked, sums.lost, sums.lost_at_most), (800, 791, 791));
    }

    #[test]
    fn counts_losses_on_earlier_connections() {
        let mut lane = record();
        ack(&mut lane, 1, 1..=10);
        ack(&mut lane, 2, 1..=5);
        lane.observed_counter(1, 0, ms(70));
        assert_eq!(lane.sums().lost, 0);
        lane.read_back(&BTreeMap::from([(2, 5)]));
        assert_eq!(lane.sums().lost, 10);
        assert_eq!(lane.regressions, vec![Regression { at: ms(70), acknowledged: 10, found: 0 }]);
    }

    #[test]
    fn unacknowledged_write_does_not_mask_loss() {
        let mut lane = record();
        ack(&mut lane, 1, 1..=10);
        lane.failed(ErrorKind::Timeout, "", Some(1));
        ack(&mut lane, 2, 1..=5);
        lane.read_back(&BTreeMap::from([(1, 11), (2, 4)]));
        let expected = LaneSums { acked: 15, lost: 1, lost_at_most: 1, unacknowledged: 1, uncertain: 1 };
        assert_eq!(lane.sums(), expected);
    }

    #[test]
    fn uncertain_write_raises_loss_upper_bound() {
        let mut lane = record();
        ack(&mut lane, 1, 1..=10);
        lane.failed(ErrorKind::Reset, "", Some(1));
        lane.read_back(&BTreeMap::from([(1, 7)]));
        let sums = lane.sums();
        assert_eq!((sums.lost, sums.lost_at_most), (3, 4));
    }

    #[test]
    fn duplicate_write_counts_as_unacknowledged() {
        let mut lane = record();
        ack(&mut lane, 1, 1..=10);
        ack(&mut lane, 1, 12..=20);
        lane.read_back(&BTreeMap::from([(1, 20)]));
        let sums = lane.sums();
        assert_eq!((sums.acked, sums.lost, sums.unacknowledged), (19, 0, 1));
    }

    #[test]
    fn startup_gap_is_optional() {
        for (counts_startup_gap, gap) in [(true, 996), (false, 0)] {
            let mut lane = LaneRecord { counts_startup_gap, ..record() };
            lane.acknowledged(1, 1, ms(1000), ms(1000));
            assert_eq!(lane.longest_gap, ms(gap));
        }
    }

    #[test]
    fn gaps_exclude_interval_and_record_errors() {
        let mut lane = record();
        ack(&mut lane, 1, 1..=1);
        lane.failed(ErrorKind::Refused, "", None);
        lane.failed(ErrorKind::ClusterDown, "", None);
        lane.acknowledged(1, 2, ms(108), ms(100));
        lane.acknowledged(1, 3, ms(115), ms(1));
        assert_eq!(lane.gaps.len(), 1, "a 3 ms delay should be too short to count as a gap");
        let gap = &lane.gaps[0];
        assert_eq!((gap.start, gap.length, gap.open), (ms(4), ms(100), false));
        assert_eq!(gap.errors.summary(), "CLUSTERDOWN 1, refused 1");
        lane.ended(ms(1119));
        assert_eq!((lane.gaps[1].length, lane.gaps[1].open, lane.longest_gap), (ms(1000), true, ms(1000)));
    }

    #[test]
    fn counts_writes_per_second() {
        let mut lane = record();
        lane.acknowledged(1, 1, ms(10), ms(1));
        lane.acknowledged(1, 2, ms(990), ms(1));
        lane.acknowledged(1, 3, ms(2500), ms(1));
        assert_eq!(lane.per_second, vec![2, 0, 1]);
    }
}
