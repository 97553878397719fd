//! Exponential backoff.

use std::ops::Add;

/// Returns `initial * 2^doublings`, capped at `max`. The delay can be a `Duration` or a number in any unit.
pub fn doubled_delay<D: Copy + Ord + Add<Output = D>>(initial: D, doublings: u32, max: D) -> D {
    // After 64 doublings, any non-zero delay has reached the cap.
    (0..doublings.min(64)).fold(initial.min(max), |delay, _| (delay + delay).min(max))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn delay_doubles_up_to_cap() {
        let delays = [0, 1, 5, 6, u32::MAX].map(|doublings| doubled_delay(500, doublings, 30_000));
        assert_eq!(delays, [500, 1_000, 16_000, 30_000, 30_000]);
        let second = Duration::from_secs(1);
        assert_eq!(doubled_delay(second * 2, 0, second), second);
    }
}
