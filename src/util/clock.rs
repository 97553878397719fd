//! The reconciliation clock, which follows the system clock but never jumps.
//!
//! When the system clock is stepped, this clock runs at 0.5 to 1.5 times normal speed until they agree.
//! Otherwise a timeout or backoff could expire immediately or restart.

use std::sync::Mutex;
use std::time::Instant;

use k8s_openapi::jiff::Timestamp;

use super::mutex::lock;
use crate::model::Moment;

/// A process-wide clock that never goes backwards.
#[derive(Debug, Default)]
pub struct Clock(Mutex<Option<Reading>>);

/// Last returned time, with the monotonic time at which it was returned.
#[derive(Debug, Clone, Copy)]
struct Reading {
    at: Instant,
    now: Moment,
}

impl Clock {
    /// Returns the current time.
    pub fn now(&self) -> Moment {
        self.read(Instant::now(), Moment(Timestamp::now().as_millisecond()))
    }

    /// Computes the time from readings of the monotonic clock and the system clock.
    fn read(&self, at: Instant, system_time: Moment) -> Moment {
        let mut last_reading = lock(&self.0);
        let now = match *last_reading {
            None => system_time,
            Some(last) => {
                let elapsed_ms = at.saturating_duration_since(last.at).as_millis();
                let elapsed_ms = i64::try_from(elapsed_ms).unwrap_or(i64::MAX / 2);
                let gap_ms = system_time.0.saturating_sub(last.now.0);
                last.now.plus_ms(gap_ms.clamp(elapsed_ms / 2, elapsed_ms + elapsed_ms / 2))
            }
        };
        // Only store a reading once the time has advanced. Elapsed time is rounded down to milliseconds, so
        // storing every reading would stop a clock that is read very often.
        if last_reading.is_none_or(|last| now > last.now) {
            *last_reading = Some(Reading { at, now });
        }
        now
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const START: i64 = 1_767_323_045_000;

    /// Reads the clock every `step_ms` while the system clock is off by `skew_ms(elapsed_ms)` ms.
    /// Returns the times relative to the start.
    fn read_clock(step_ms: u64, count: u64, skew_ms: impl Fn(u64) -> i64) -> Vec<i64> {
        let (clock, start_time) = (Clock::default(), Instant::now());
        let read = |i: u64| {
            let elapsed_ms = i * step_ms;
            let system_time = START + i64::try_from(elapsed_ms).unwrap() + skew_ms(elapsed_ms);
            clock.read(start_time + Duration::from_millis(elapsed_ms), Moment(system_time)).0 - START
        };
        (0..=count).map(read).collect()
    }

    #[test]
    fn follows_steady_system_clock() {
        assert_eq!(read_clock(250, 4, |_| 0), [0, 250, 500, 750, 1000]);
    }

    #[test]
    fn slews_after_clock_jump() {
        const HOUR: i64 = 3_600_000;
        for skew_ms in [HOUR, -HOUR] {
            let readings = read_clock(1000, 10_000, |elapsed_ms| if elapsed_ms < 5000 { 0 } else { skew_ms });
            for pair in readings.windows(2) {
                let step = pair[1] - pair[0];
                assert!((500..=1500).contains(&step), "the clock advanced {step} ms in one second");
            }
            assert_eq!(readings[5], if skew_ms > 0 { 5500 } else { 4500 });
            assert_eq!(*readings.last().unwrap(), 10_000_000 + skew_ms, "the clocks should converge");
        }
    }

    #[test]
    fn frequent_reads_do_not_stall_clock() {
        let readings = read_clock(1, 1000, |elapsed_ms| if elapsed_ms == 0 { 0 } else { -1_000_000 });
        let last = *readings.last().unwrap();
        assert!((450..=500).contains(&last), "the clock advanced {last} ms in one second");
    }
}
