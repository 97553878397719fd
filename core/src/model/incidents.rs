//! Counts recurring trouble, so that each recurrence is remembered for longer.

use super::backoff::Backoff;
use super::ids::Moment;

/// Trouble that returns within this many milliseconds belongs to the same incident. Connections take up to 2 s to
/// recover, and do so one by one.
const SAME_INCIDENT_MS: i64 = 3_000;

/// A series of incidents.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Incidents {
    /// The number of incidents.
    pub count: u32,
    /// The last observation of the last one.
    pub last: Moment,
    /// When the probation after the last one ends.
    pub probation_ends: Moment,
    /// Whether [`Self::observe`] last found the trouble.
    pub is_ongoing: bool,
}

impl Incidents {
    /// Records whether a lasting kind of trouble is present. It is one incident until it has been seen to end.
    pub fn observe(&mut self, is_present: bool, now: Moment, probation: Backoff) {
        if is_present {
            self.record(now, probation);
        }
        self.is_ongoing = is_present;
    }

    /// Records an occurrence of the trouble. `probation` says how long to stay cautious after each incident.
    pub fn record(&mut self, now: Moment, probation: Backoff) {
        if self.is_forgotten(now) {
            self.count = 1;
        } else if !self.is_ongoing && now.since(self.last) >= SAME_INCIDENT_MS {
            self.count = self.count.saturating_add(1);
        }
        self.last = now;
        self.probation_ends = now + probation.delay(self.count);
    }

    /// Whether the probation is running.
    pub fn is_on_probation(&self, now: Moment) -> bool {
        self.count > 0 && now < self.probation_ends
    }

    /// Whether the trouble has returned at least once, and its probation is running.
    pub fn is_recurring(&self, now: Moment) -> bool {
        self.count > 1 && self.is_on_probation(now)
    }

    /// Whether the next incident would count as the first, because four times the probation has passed without one.
    pub fn is_forgotten(&self, now: Moment) -> bool {
        self.count == 0 || now.since(self.last) >= 4 * self.probation_ends.since(self.last)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const PROBATION: Backoff =
        Backoff { threshold: 1, initial: Duration::from_mins(1), max: Duration::from_mins(5) };

    #[test]
    fn probation_doubles_until_the_trouble_is_forgotten() {
        let mut incidents = Incidents::default();
        let probation_s = [0, 2, 30, 60, 90, 2000].map(|second| {
            incidents.record(Moment(second * 1000), PROBATION);
            incidents.probation_ends.since(incidents.last) / 1000
        });
        assert_eq!(probation_s, [60, 60, 120, 240, 300, 60]);
    }

    #[test]
    fn outages_count_once_however_long_or_frequent() {
        let count = |observations: &[(i64, bool)]| {
            let mut incidents = Incidents::default();
            for (second, is_present) in observations {
                incidents.observe(*is_present, Moment(second * 1000), PROBATION);
            }
            incidents.count
        };
        assert_eq!(count(&[(0, true), (30, true), (60, true)]), 1);
        assert_eq!(count(&[(0, true), (2, false), (6, true), (8, false), (12, true)]), 3);
    }
}
