//! Polls for a condition, with a timeout.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

/// The polling interval. It is short enough for timing measurements but uses little CPU.
pub(crate) const TICK: Duration = Duration::from_millis(50);

/// The maximum polling interval, reached during long waits.
const MAX_TICK: Duration = Duration::from_millis(500);

/// Timeout for server replies whose latency is not under test. The machine may be busy, and writes may be
/// paused.
pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// Retries `attempt` until it succeeds or `limit` has elapsed.
///
/// # Errors
/// On timeout, returns the last attempt's error with `what` as context.
pub(crate) async fn eventually<T>(
    what: &str,
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) if began.elapsed() > limit => {
                return Err(error).with_context(|| format!("waited {:.1} s for {what}", limit.as_secs_f64()));
            }
            // Back off to 4% of the elapsed time, which is precise enough for timing measurements.
            Err(_) => tokio::time::sleep((began.elapsed() / 25).clamp(TICK, MAX_TICK)).await,
        }
    }
}
