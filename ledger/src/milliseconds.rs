//! Converts between durations and the fractional milliseconds used in reports.

use std::time::Duration;

/// Returns the duration in milliseconds, rounded to a microsecond.
pub(crate) fn as_milliseconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1_000_000.0).round() / 1000.0
}

pub(super) fn from_ms(ms: f64) -> Duration {
    Duration::try_from_secs_f64(ms / 1000.0).unwrap_or_default()
}
