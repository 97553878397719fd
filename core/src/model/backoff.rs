//! Exponential backoff.

use std::ops::Add;
use std::time::Duration;

use super::ids::Moment;

/// How long to wait after a number of attempts.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The number of attempts from which there is a delay.
    pub threshold: u32,
    /// The first delay. It doubles with each further attempt.
    pub initial: Duration,
    /// The longest delay.
    pub max: Duration,
}

impl Backoff {
    /// Returns the delay after this many attempts.
    pub fn delay(self, attempts: u32) -> Duration {
        attempts
            .checked_sub(self.threshold)
            .map_or_default(|more| doubled_delay(self.initial, more, self.max))
    }
}

/// A series of attempts that failed, or had no lasting effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Attempts {
    /// The number of attempts.
    pub count: u32,
    /// The time of the last one.
    pub last: Moment,
}

impl Attempts {
    /// Adds an attempt.
    pub fn record(&mut self, at: Moment) {
        *self = Self { count: self.count.saturating_add(1), last: at };
    }

    /// Returns how long the next attempt still has to wait; `None` if it is due.
    pub fn remaining_delay(self, backoff: Backoff, now: Moment) -> Option<Duration> {
        backoff.delay(self.count).checked_sub(now.duration_since(self.last)).filter(|left| !left.is_zero())
    }
}

/// Returns `initial * 2^doublings`, capped at `max`. The delay can be a `Duration` or a number in any unit.
pub fn doubled_delay<D: Copy + Ord + Add<Output = D>>(initial: D, doublings: u32, max: D) -> D {
    // After 64 doublings, any non-zero delay has reached the cap.
    (0..doublings.min(64)).fold(initial.min(max), |delay, _| (delay + delay).min(max))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_wait_from_the_threshold() {
        let backoff = Backoff { threshold: 2, initial: Duration::from_secs(1), max: Duration::from_secs(3) };
        let left = |count, now| Attempts { count, last: Moment(0) }.remaining_delay(backoff, Moment(now));
        let millis = |ms| Some(Duration::from_millis(ms));
        assert_eq!(
            [1, 2, 3, 4].map(|count| left(count, 100)),
            [None, millis(900), millis(1900), millis(2900)]
        );
        assert_eq!(left(2, 1000), None);
    }

    #[test]
    fn delay_doubles_up_to_cap() {
        let delays = [0, 1, 5, 6, u32::MAX].map(|doublings| doubled_delay(500, doublings, 30_000));
        assert_eq!(delays, [500, 1_000, 16_000, 30_000, 30_000]);
        let second = Duration::from_secs(1);
        assert_eq!(doubled_delay(second * 2, 0, second), second);
    }
}
