//! Estimates the CPU time that a primary spends whichever slots it owns: on timers, the cluster bus, monitoring and
//! the fixed cost of each pipeline.
//!
//! Valkey does not report it. The time outside commands is only an upper bound, because it includes I/O, which does
//! move with the slots. The estimate therefore extrapolates from two primaries to one that runs no commands.

use super::load::mul_div;

/// The minimum ratio between two primaries' command times, in percent. With less, noise dominates the extrapolation.
const MIN_SPREAD_PERCENT: u64 = 125;

/// How a primary spent its main thread's time, in nanoseconds per second.
#[derive(Clone, Copy, Debug)]
pub(super) struct CpuUse {
    /// All of its busy time.
    pub(super) busy: u64,
    /// The part that was spent in the commands of its slots.
    pub(super) commands: u64,
}

/// Returns each primary's fixed overhead, in nanoseconds per second; 0 if their loads are too similar to tell.
pub(super) fn fixed_overhead(primaries: &[CpuUse]) -> u64 {
    let by_commands = |primary: &&CpuUse| primary.commands;
    let (Some(idlest), Some(busiest)) =
        (primaries.iter().min_by_key(by_commands), primaries.iter().max_by_key(by_commands))
    else {
        return 0;
    };
    if busiest.commands <= mul_div(idlest.commands, MIN_SPREAD_PERCENT, 100) {
        return 0;
    }
    let (more_busy, more_commands) =
        (busiest.busy.saturating_sub(idlest.busy), busiest.commands - idlest.commands);
    let extrapolated = idlest.busy.saturating_sub(mul_div(idlest.commands, more_busy, more_commands));
    // Shards with different kinds of commands are not on one line, so also apply the upper bound.
    primaries.iter().map(|primary| primary.busy.saturating_sub(primary.commands)).fold(extrapolated, u64::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overhead(primaries: &[(u64, u64)]) -> u64 {
        fixed_overhead(
            &primaries.iter().map(|&(busy, commands)| CpuUse { busy, commands }).collect::<Vec<_>>(),
        )
    }

    #[test]
    fn separates_overhead_from_io() {
        assert_eq!(overhead(&[(460, 400), (160, 100), (160, 100)]), 60, "scripts");
        assert_eq!(overhead(&[(860, 40), (260, 10), (260, 10)]), 60, "small reads");
        assert_eq!(overhead(&[(800, 40), (200, 10)]), 0, "only I/O");
    }

    #[test]
    fn never_exceeds_any_primarys_time_outside_commands() {
        assert_eq!(overhead(&[(800, 780), (200, 10)]), 20);
        assert_eq!(overhead(&[(800, 40), (200, 190)]), 10);
    }

    #[test]
    fn similar_loads_reveal_nothing() {
        for primaries in [&[(200, 10), (201, 11)][..], &[(200, 10)], &[(5, 0), (5, 0)], &[]] {
            assert_eq!(overhead(primaries), 0);
        }
    }
}
