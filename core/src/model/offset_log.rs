//! When a replication stream reached which offset. Every measure of replication lag comes from this log.

use super::ids::Moment;

/// How far a sample's offset may be past its last write, in bytes. An idle stream grows by a 14-byte `PING` every 2 s
/// and by two 37-byte `REPLCONF GETACK` for each renewal of a fence, and a monitor samples it every second.
const TRAILING_HEARTBEAT_BYTES: u64 = 128;

/// The most samples to keep. Beyond that, older samples are spaced further apart.
const MAX_SAMPLES: usize = 32;

/// One reading of a primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OffsetSample {
    /// The time of the reading.
    pub at: Moment,
    /// `master_repl_offset`, in bytes.
    pub offset: u64,
    /// `rdb_changes_since_last_save`, which tells writes from heartbeats.
    pub changes: u64,
}

/// How far a copy is behind its primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lag {
    /// The age of the oldest write that the copy lacks, in milliseconds. It is a lower bound, because it counts from
    /// the first sample that shows the write.
    pub ms: i64,
    /// The bytes of the stream that the copy lacks, up to the last write.
    pub bytes: u64,
}

/// The samples that showed new writes, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OffsetLog(Vec<OffsetSample>);

impl OffsetLog {
    /// Adds a sample, unless it is outdated or shows only heartbeats.
    pub fn record(&mut self, sample: OffsetSample) {
        if self.0.last().is_some_and(|last| sample.offset <= last.offset || sample.changes == last.changes) {
            return;
        }
        self.0.push(sample);
        if self.0.len() > MAX_SAMPLES {
            self.drop_least_useful_sample(sample.at);
        }
    }

    /// Drops the sample that leaves the smallest gap for its age. The first and the last always stay.
    fn drop_least_useful_sample(&mut self, now: Moment) {
        let gap_permille = |[before, sample, after]: &[OffsetSample; 3]| {
            after.at.since(before.at).saturating_mul(1000) / now.since(sample.at).max(1)
        };
        if let Some((index, _)) =
            (1..).zip(self.0.array_windows().map(gap_permille)).min_by_key(|(_, gap)| *gap)
        {
            self.0.remove(index);
        }
    }

    /// Returns the lag of a copy that has the stream up to `offset`.
    pub fn lag(&self, offset: u64, now: Moment) -> Lag {
        match self.first_missing(offset).and_then(|index| self.0.get(index)).zip(self.0.last()) {
            Some((first, last)) => Lag { ms: now.since(first.at), bytes: last.offset - offset },
            None => Lag::default(),
        }
    }

    /// Whether the log reaches back to `offset`. If not, a copy at that offset may be arbitrarily old.
    pub fn covers(&self, offset: u64) -> bool {
        self.first_missing(offset) != Some(0)
    }

    /// Returns the index of the first sample with a write past `offset`.
    fn first_missing(&self, offset: u64) -> Option<usize> {
        let next = self.0.partition_point(|sample| sample.offset <= offset);
        let may_lack_only_heartbeats = self.0.get(next)?.offset - offset <= TRAILING_HEARTBEAT_BYTES;
        let index = next + usize::from(may_lack_only_heartbeats);
        (index < self.0.len()).then_some(index)
    }

    /// Forgets the samples that no copy at `offset` or later needs.
    pub fn forget_before(&mut self, offset: u64) {
        let reached = self.0.partition_point(|sample| sample.offset <= offset);
        self.0.drain(..reached.saturating_sub(1));
    }

    /// Forgets the samples past `offset`, where a failover has ended the stream.
    pub fn end_at(&mut self, offset: u64) {
        self.0.retain(|sample| sample.offset <= offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a log with one sample per second, each given as `(offset, changes)`.
    fn log_of(samples: impl IntoIterator<Item = (u64, u64)>) -> OffsetLog {
        let mut log = OffsetLog::default();
        for (second, (offset, changes)) in (0..).zip(samples) {
            log.record(OffsetSample { at: Moment(second * 1000), offset, changes });
        }
        log
    }

    #[test]
    fn lag_is_the_age_of_the_oldest_missing_write() {
        let log = log_of([(1000, 1), (2000, 2), (3000, 3)]);
        let lag = |offset| log.lag(offset, Moment(2500));
        assert_eq!(lag(1500), Lag { ms: 1500, bytes: 1500 });
        assert_eq!(lag(2000), Lag { ms: 500, bytes: 1000 });
        assert_eq!([lag(3000), lag(3500)], [Lag::default(); 2]);
        assert!(log.covers(1000) && !log.covers(500));
    }

    #[test]
    fn heartbeats_are_no_lag() {
        let idle = log_of((0..100).map(|second| (1014 + 50 * second, 1)));
        assert_eq!(idle.lag(1000, Moment(100_000)), Lag::default());
    }

    #[test]
    fn small_writes_are_lag() {
        let log = log_of([(1000, 1), (1040, 2), (1080, 3)]);
        assert_eq!(log.lag(1000, Moment(5000)), Lag { ms: 3000, bytes: 80 });
    }

    #[test]
    fn long_lag_stays_accurate_in_bounded_space() {
        let log = log_of((0..3600).map(|second| (1000 * second, second)));
        assert_eq!(log.0.len(), MAX_SAMPLES);
        for age_s in [5, 60, 600, 3000] {
            let measured_s = log.lag(1000 * (3599 - age_s), Moment(3_600_000)).ms.unsigned_abs() / 1000;
            assert!((age_s / 2..=age_s).contains(&measured_s), "{measured_s} s for {age_s} s");
        }
    }
}
