//! Timestamps the journal's records, by feeding the system and monotonic clocks to a [`LogicalClock`].

use std::time::Instant;

use jiff::Timestamp;
use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::transfer::journal::LogicalClock;

pub(super) struct Clock {
    logical: LogicalClock,
    started: Instant,
}

impl Clock {
    /// Creates a clock whose readings are all later than `stored`, the time of the last stored journal
    /// segment.
    pub(super) fn after(stored: Moment) -> Self {
        let mut clock = Self { logical: LogicalClock::default(), started: Instant::now() };
        clock.advance_past(stored);
        clock
    }

    pub(super) fn advance_past(&mut self, stored: Moment) {
        self.logical.advance_past(stored);
    }

    pub(super) fn now(&mut self) -> Moment {
        let uptime_ms = self.started.elapsed().as_millis().try_into().unwrap_or(i64::MAX);
        self.logical.read(Moment(Timestamp::now().as_millisecond()), uptime_ms)
    }
}
