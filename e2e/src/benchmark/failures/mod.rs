//! Measures the impact of lost workers and busy primaries.

pub(super) mod busy_primary;
mod contender;
pub(super) mod lost_majority;
pub(super) mod lost_worker;
pub(super) mod short_absence;
