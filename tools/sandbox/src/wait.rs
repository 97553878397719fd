//! Polls a condition until a timeout. The error names the condition and says why it was not met.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};

use crate::progress::Step;

/// The polling interval. Checks are cheap: at most a system call or a loopback request.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Waits until `ready` succeeds.
///
/// # Errors
/// If `timeout` elapses. The error includes `what` and the last error from `ready`.
pub fn wait_for<T>(what: &str, timeout: Duration, ready: impl FnMut() -> Result<T>) -> Result<T> {
    wait(what, timeout, None, ready)
}

/// Like [`wait_for`], but also shows the reason for the wait in `step`.
///
/// # Errors
/// See [`wait_for`].
pub fn wait_with_progress<T>(
    what: &str,
    timeout: Duration,
    step: &Step,
    ready: impl FnMut() -> Result<T>,
) -> Result<T> {
    wait(what, timeout, Some(step), ready)
}

fn wait<T>(
    what: &str,
    timeout: Duration,
    step: Option<&Step>,
    mut ready: impl FnMut() -> Result<T>,
) -> Result<T> {
    let started_at = Instant::now();
    loop {
        match ready() {
            Ok(value) => return Ok(value),
            Err(error) if started_at.elapsed() >= timeout => {
                return Err(error)
                    .with_context(|| format!("timed out after {} s waiting for {what}", timeout.as_secs()));
            }
            Err(error) => {
                if let Some(step) = step {
                    step.note(format_args!("waiting for {what}: {error}"));
                }
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_reports_condition_and_cause() {
        let error = wait_for("rain", Duration::ZERO, || -> Result<()> { anyhow::bail!("the sky is blue") });
        assert_eq!(
            format!("{:#}", error.unwrap_err()),
            "timed out after 0 s waiting for rain: the sky is blue"
        );
    }

    #[test]
    fn returns_first_success() {
        let mut left = 3;
        let value = wait_for("countdown", Duration::from_secs(10), || {
            left -= 1;
            if left == 0 { Ok("done") } else { anyhow::bail!("{left} left") }
        });
        assert_eq!(value.unwrap(), "done");
    }
}
