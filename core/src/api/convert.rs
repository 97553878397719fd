//! Converts times and counts between the model and the status.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use crate::model::Moment;

/// Add this to a moment to make [`api_time`] round it up.
pub(crate) const ROUND_UP: Duration = Duration::from_millis(999);

/// Converts a Kubernetes `Time` to a `Moment`.
pub(crate) fn moment_of(time: &Time) -> Moment {
    Moment(time.0.as_millisecond())
}

/// Converts a count to the API's `i64`, saturating on overflow.
pub(crate) fn api_count(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Converts a `Moment` to a Kubernetes `Time`, rounding down to whole seconds.
pub(crate) fn api_time(moment: Moment) -> Time {
    Time(Timestamp::from_second(moment.0.div_euclid(1000)).unwrap_or_default())
}
