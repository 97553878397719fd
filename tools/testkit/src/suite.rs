//! Timing tolerances for tests with real servers. Counts are always checked exactly.

/// Whether `SUITE=full` is set, in which case tests enforce their time limits without slack. That needs an
/// idle machine.
pub fn is_full_suite() -> bool {
    std::env::var("SUITE").is_ok_and(|suite| suite == "full")
}

/// Returns the factor by which a measured duration may exceed its limit.
pub fn time_slack() -> u32 {
    if is_full_suite() { 1 } else { 10 }
}
