//! The faults of a chaos run that degrade a network link without cutting it.

use std::fmt;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use sandbox::link_faults::{Loss, Rate};

/// A degraded link. Workers are given by their index in the list of all workers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum BadLink {
    /// Limits the rate of a worker's link.
    Slow(usize, Rate),
    /// Drops a share of a worker's packets.
    Lossy(usize, Loss),
    /// Drops all of a worker's packets for `down` in every `period`.
    Flapping { worker: usize, down: Duration, period: Duration },
    /// Drops all packets between two workers.
    Separated(usize, usize),
}

impl BadLink {
    /// Returns a random fault for a sandbox with this many workers.
    pub(super) fn random(rng: &mut StdRng, workers: usize) -> Self {
        let worker = rng.random_range(0..workers.max(1));
        match rng.random_range(0..if workers > 1 { 4 } else { 3 }) {
            0 => Self::Slow(worker, Rate::mbit(rng.random_range(1..=8))),
            1 => Self::Lossy(worker, Loss::percent(rng.random_range(2..=10))),
            // The outages are close to the threshold at which a worker is considered lost.
            2 => Self::Flapping {
                worker,
                down: Duration::from_millis(rng.random_range(500..=3000)),
                period: Duration::from_secs(rng.random_range(6..=20)),
            },
            _ => Self::Separated(worker, (worker + rng.random_range(1..workers)) % workers),
        }
    }

    /// Returns the workers whose links are affected.
    pub(super) fn workers(self) -> Vec<usize> {
        match self {
            Self::Slow(worker, _) | Self::Lossy(worker, _) | Self::Flapping { worker, .. } => vec![worker],
            Self::Separated(first, second) => vec![first, second],
        }
    }

    /// Whether the nodes on these workers lose contact with others, as in a partition.
    pub(super) fn can_partition(self) -> bool {
        matches!(self, Self::Flapping { .. } | Self::Separated(..))
    }
}

impl fmt::Display for BadLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slow(worker, rate) => write!(f, "worker {} slowed to {rate}", worker + 1),
            Self::Lossy(worker, loss) => write!(f, "worker {} drops {loss} of its packets", worker + 1),
            Self::Flapping { worker, down, period } => {
                let (down, period) = (down.as_secs_f64(), period.as_secs());
                write!(f, "worker {} flaps ({down:.1} s in every {period} s)", worker + 1)
            }
            Self::Separated(first, second) => write!(f, "workers {} and {} separated", first + 1, second + 1),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use rand::SeedableRng as _;

    use super::*;

    #[test]
    fn covers_all_kinds_and_separates_different_workers() {
        let mut rng = StdRng::seed_from_u64(1);
        let links: Vec<BadLink> = (0..100).map(|_| BadLink::random(&mut rng, 3)).collect();
        assert_eq!(links.iter().map(std::mem::discriminant).collect::<HashSet<_>>().len(), 4);
        assert!(links.iter().all(|link| !matches!(link, BadLink::Separated(a, b) if a == b)));
        assert!(links.iter().flat_map(|link| link.workers()).all(|worker| worker < 3));
    }
}
