//! Aligns periodic tasks to shared ticks so that they wake together, because waking the process costs more
//! than sending a command.

use std::time::Duration;

use tokio::time::Instant;

/// Returns the most recent tick in the series `first + n * step`. `step` must not be zero.
pub(crate) fn last_tick(first: Instant, step: Duration) -> Instant {
    let now = Instant::now();
    let offset = (now - first).as_nanos() % step.as_nanos();
    now - Duration::from_nanos(offset.try_into().unwrap_or_default())
}
