//! Live progress counters, which the lanes (one writer per key) update and other tasks may read at any
//! time.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;

use crate::errors::ErrorKind;
use crate::lane_result::LaneRecord;
use crate::options::{Lane, LaneKind};

/// The progress counters of one lane.
#[derive(Debug, Default)]
pub(crate) struct AtomicCounters {
    acked: AtomicU64,
    failures: AtomicU64,
    regressed: AtomicBool,
    longest_gap_us: AtomicU64,
    /// The message of the first `ErrorKind::Other` error on a write that was sent, such as `NOPERM`.
    /// Failures to connect are excluded, since they may be transient.
    refusal: OnceLock<String>,
}

/// A running lane with its progress counters.
#[derive(Clone, Debug)]
pub(crate) struct LiveLane {
    pub lane: Lane,
    pub counters: Arc<AtomicCounters>,
}

/// The combined progress of all lanes of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Acknowledged writes.
    pub acked: u64,
    /// Errors. Redirects do not count.
    pub failures: u64,
    /// The number of lanes whose counter in Valkey went backwards, which means that writes were lost.
    pub regressed: u64,
    /// The longest gap between two acknowledged writes. A gap that is still ongoing is not included.
    pub longest_gap: Duration,
}

/// The progress of one lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaneCounters {
    /// Plain or client.
    pub kind: LaneKind,
    /// The slot that the lane writes to.
    pub slot: u16,
    /// The lane's key.
    pub key: String,
    /// Acknowledged writes.
    pub acked: u64,
}

/// Updates a lane's record and its progress counters together.
pub(crate) struct Recorder {
    pub record: LaneRecord,
    counters: Arc<AtomicCounters>,
    start_time: Instant,
}

impl Recorder {
    pub(crate) fn new(record: LaneRecord, counters: Arc<AtomicCounters>, start_time: Instant) -> Self {
        Self { record, counters, start_time }
    }

    pub(crate) fn now(&self) -> Duration {
        self.start_time.elapsed()
    }

    pub(crate) fn acknowledged(&mut self, field: u32, value: i64, latency: Duration) {
        let value = u64::try_from(value).unwrap_or_default();
        self.record.acknowledged(field, value, self.now(), latency);
        self.counters.acked.fetch_add(1, Ordering::Relaxed);
        self.publish();
    }

    /// Records a failed write. If it was sent, `sent_field` is the hash field that it tried to increment.
    pub(crate) fn failed(&mut self, kind: ErrorKind, message: &str, sent_field: Option<u32>) {
        self.record.failed(kind, message, sent_field);
        if kind == ErrorKind::Other && sent_field.is_some() {
            self.counters.refusal.get_or_init(|| message.to_owned());
        }
        if !kind.is_redirect() {
            self.counters.failures.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn observed_counter(&mut self, field: u32, found: u64) {
        self.record.observed_counter(field, found, self.now());
        self.publish();
    }

    /// Copies the longest gap, and whether a counter in Valkey went backwards, to the progress counters.
    fn publish(&self) {
        let longest = u64::try_from(self.record.longest_gap.as_micros()).unwrap_or(u64::MAX);
        self.counters.longest_gap_us.store(longest, Ordering::Relaxed);
        self.counters.regressed.store(!self.record.regressions.is_empty(), Ordering::Relaxed);
    }
}

impl LiveLane {
    pub(crate) fn new(lane: Lane) -> Self {
        Self { lane, counters: Arc::default() }
    }

    /// Returns the error with which a server first rejected a write, unless the lane has had a write
    /// acknowledged.
    pub(crate) fn first_refusal(&self) -> Option<&String> {
        self.counters.refusal.get().filter(|_| self.acked() == 0)
    }

    pub(crate) fn acked(&self) -> u64 {
        self.counters.acked.load(Ordering::Relaxed)
    }
}

impl From<&LiveLane> for LaneCounters {
    fn from(live: &LiveLane) -> Self {
        let Lane { kind, slot, key, .. } = live.lane.clone();
        Self { kind, slot, key, acked: live.acked() }
    }
}

impl Counters {
    pub(crate) fn of(lanes: &[LiveLane], kind: LaneKind) -> Self {
        lanes.iter().filter(|live| live.lane.kind == kind).fold(Self::default(), |sum, live| Self {
            acked: sum.acked + live.acked(),
            failures: sum.failures + live.counters.failures.load(Ordering::Relaxed),
            regressed: sum.regressed + u64::from(live.counters.regressed.load(Ordering::Relaxed)),
            longest_gap: sum
                .longest_gap
                .max(Duration::from_micros(live.counters.longest_gap_us.load(Ordering::Relaxed))),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_errors_are_not_rejections() {
        let counters = Arc::<AtomicCounters>::default();
        let record = LaneRecord::new(Duration::ZERO, Duration::from_millis(1), Duration::ZERO).unwrap();
        let mut recorder = Recorder::new(record, Arc::clone(&counters), Instant::now());
        recorder.failed(ErrorKind::Other, "port-forward: connection closed", None);
        assert_eq!(counters.refusal.get(), None);
        recorder.failed(ErrorKind::Other, "NOPERM", Some(1));
        assert_eq!(counters.refusal.get().map(String::as_str), Some("NOPERM"));
    }
}
