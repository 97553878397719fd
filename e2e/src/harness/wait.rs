//! Waits for a condition, with a limit.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

/// A poll of a scenario: fine enough for the figures, and it costs the machine little.
pub(crate) const TICK: Duration = Duration::from_millis(50);

/// The same in a long wait.
const SLOWEST_TICK: Duration = Duration::from_millis(500);

/// Limit for a reply whose time is not judged. The machine may be busy, and writers may be paused.
pub(crate) const REPLY: Duration = Duration::from_secs(30);

/// Tries until it succeeds; when time is up the last error says what was missing.
///
/// # Errors
/// The last error, with what was waited for.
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
            // The longer the wait, the less often: four percent are exact enough for a figure.
            Err(_) => tokio::time::sleep((began.elapsed() / 25).clamp(TICK, SLOWEST_TICK)).await,
        }
    }
}
