//! Measures the write checker's own scheduling delays, using an idle timer that ticks at the write
//! interval. A late tick means that the process was not running, so that part of a write gap is not the
//! cluster's fault.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use crate::milliseconds::as_milliseconds;

/// Maximum number of stalls stored.
const MAX_STALLS: usize = 1000;

/// A run's scheduling delays. They serve as the experiment's control, because no Valkey node is involved.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SchedulingDelays {
    /// The longest time that the process did not run, minus the write interval.
    pub longest_stall_ms: f64,
    /// The first 1,000 stalls that reached the minimum length.
    pub stalls: Vec<Stall>,
}

/// A period during which the process did not run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Stall {
    /// The time of the last tick before the stall, relative to the start of the run.
    pub start_ms: f64,
    /// The delay of the next tick.
    pub length_ms: f64,
}

impl SchedulingDelays {
    fn record(&mut self, start: Duration, delay: Duration, min_stall: Duration) {
        self.longest_stall_ms = self.longest_stall_ms.max(as_milliseconds(delay));
        if delay >= min_stall && self.stalls.len() < MAX_STALLS {
            self.stalls.push(Stall { start_ms: as_milliseconds(start), length_ms: as_milliseconds(delay) });
        }
    }
}

/// Ticks at the interval `period` and records how late each tick is, until `stop` is cancelled.
/// Timestamps are relative to `start_time`.
pub(crate) async fn measure_delay(
    start_time: Instant,
    period: Duration,
    min_stall: Duration,
    stop: CancellationToken,
) -> SchedulingDelays {
    let mut control = SchedulingDelays::default();
    let mut ticks = interval_at(start_time + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = start_time;
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = stop.cancelled() => return control,
        }
        let delay = last.elapsed().saturating_sub(period);
        control.record(last - start_time, delay, min_stall);
        last = Instant::now();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn records_blocked_thread_as_stall() {
        let (period, min_stall, stop) =
            (Duration::from_millis(4), Duration::from_millis(30), CancellationToken::new());
        let start_time = Instant::now();
        let task = tokio::spawn(measure_delay(start_time, period, min_stall, stop.clone()));
        tokio::time::sleep(Duration::from_millis(20)).await;
        // This runtime has a single thread: no tick happens while it is blocked.
        std::thread::sleep(Duration::from_millis(60));
        tokio::time::sleep(Duration::from_millis(20)).await;
        stop.cancel();
        let control = task.await.unwrap();
        assert!(control.longest_stall_ms > 55.0, "{control:?}");
        assert!(control.stalls.iter().any(|stall| stall.length_ms > 55.0), "{control:?}");
    }
}
