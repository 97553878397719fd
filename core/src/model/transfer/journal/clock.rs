//! The logical clock of the [journal](super). Its timestamps order restore points, gaps and backups, so they must keep
//! increasing from one journal Pod to the next, even if the workers' clocks disagree.

use crate::model::ids::Moment;

/// Follows the wall clock, but never returns a time earlier than any already in the journal.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogicalClock {
    latest: Moment,
    /// The process's monotonic time at the `latest` reading, in milliseconds.
    uptime_ms: i64,
}

impl LogicalClock {
    /// Ensures that all future readings are later than a time stored by another Pod.
    pub fn advance_past(&mut self, stored: Moment) {
        self.latest = self.latest.max(stored.plus_ms(1));
    }

    /// Returns the current time. While the wall clock is behind, the logical clock runs at half speed
    /// to let it catch up.
    pub fn read(&mut self, wall: Moment, uptime_ms: i64) -> Moment {
        let now = wall.max(self.latest.plus_ms((uptime_ms - self.uptime_ms) / 2));
        if now > self.latest {
            *self = Self { latest: now, uptime_ms };
        }
        now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stays_monotonic_when_wall_clock_jumps_back() {
        let mut clock = LogicalClock::default();
        let readings = [(9_000, 0), (5_100, 100), (9_000, 4_000), (14_000, 9_000)];
        assert_eq!(readings.map(|(wall, up)| clock.read(Moment(wall), up).0), [9_000, 9_050, 11_000, 14_000]);
    }

    #[test]
    fn advances_past_previous_pod() {
        let mut clock = LogicalClock::default();
        clock.advance_past(Moment(9_000));
        assert!(clock.read(Moment(1_000), 0) > Moment(9_000));
    }
}
