//! Generates the faults and their times from a seed only. Pure, so that a failed seed can be
//! repeated.

use std::fmt;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

/// Maximum number of faults in one round.
const MOST: usize = 3;

/// The wanted size of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Size {
    pub shards: u16,
    pub replicas: u16,
}

impl Size {
    /// The initial size of every cluster.
    pub(crate) const FIRST: Self = Self { shards: 3, replicas: 1 };
}

/// A member, by its role at the time of the fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Who {
    Primary(u16),
    Replica(u16),
}

/// A worker, by its index in the list of all workers.
pub(crate) type WorkerAt = usize;

/// A fault, or an action of a user. Those with a duration end by themselves.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// `kubectl delete pod`.
    Delete(Who),
    /// `kubectl delete pod --force`.
    ForceDelete(Who),
    /// SIGKILL of the server.
    Kill(Who),
    /// SIGSTOP of the server.
    Pause(Who, Duration),
    /// A script that only computes.
    Busy(Who, Duration),
    /// Drops all packets from and to the Pod.
    Isolate(Who, Duration),
    /// Switches a worker off.
    PowerOff(WorkerAt, Duration),
    /// Disconnects a worker from the network.
    Cut(WorkerAt, Duration),
    /// Cordons a worker.
    Cordon(WorkerAt, Duration),
    /// Deletes the leading operator by force, or both.
    KillOperator { both: bool },
    /// Suspends the API server.
    HangApi(Duration),
    /// Changes the size of the cluster.
    Resize(Size),
    /// A rolling replacement of all members.
    Restart,
}

impl Fault {
    /// Whether it affects one member, which may have disappeared a moment before.
    pub(crate) fn is_about_a_member(self) -> bool {
        matches!(
            self,
            Self::Delete(_)
                | Self::ForceDelete(_)
                | Self::Kill(_)
                | Self::Pause(..)
                | Self::Busy(..)
                | Self::Isolate(..)
        )
    }
}

/// Some faults, each some time after the previous one. Afterwards everything is repaired and the
/// cluster has to become whole.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Round {
    pub number: usize,
    pub faults: Vec<(Duration, Fault)>,
    /// The size at the end of the round.
    pub size: Size,
}

/// An endless sequence of rounds.
pub(crate) struct Schedule {
    rng: StdRng,
    number: usize,
    size: Size,
    workers: usize,
}

impl Schedule {
    /// Returns the schedule of a seed for this many workers.
    pub(crate) fn new(seed: u64, workers: usize) -> Self {
        Self { rng: StdRng::seed_from_u64(seed), number: 0, size: Size::FIRST, workers: workers.max(1) }
    }

    fn member(&mut self) -> Who {
        let shard = self.rng.random_range(0..self.size.shards);
        if self.rng.random_bool(0.6) { Who::Primary(shard) } else { Who::Replica(shard) }
    }

    fn seconds(&mut self, least: u64, most: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(least * 1000..=most * 1000))
    }

    fn fault(&mut self) -> Fault {
        let worker = self.rng.random_range(0..self.workers);
        match self.rng.random_range(0..26) {
            0..=2 => Fault::Delete(self.member()),
            3 | 4 => Fault::ForceDelete(self.member()),
            5..=7 => Fault::Kill(self.member()),
            8 => Fault::Pause(self.member(), self.seconds(1, 20)),
            9 | 10 => Fault::Isolate(self.member(), self.seconds(1, 25)),
            11 | 12 => Fault::PowerOff(worker, self.seconds(2, 30)),
            13 | 14 => Fault::Cut(worker, self.seconds(1, 30)),
            15 => Fault::Cordon(worker, self.seconds(5, 30)),
            16 => Fault::KillOperator { both: self.rng.random_bool(0.4) },
            17 => Fault::HangApi(self.seconds(2, 25)),
            18 => {
                let (shards, replicas) = (self.rng.random_range(2..=4), self.rng.random_range(1..=2));
                self.size = Size { shards, replicas };
                Fault::Resize(self.size)
            }
            // Around the time after which a worker counts as lost.
            19..=21 => Fault::Cut(worker, Duration::from_millis(self.rng.random_range(300..=3000))),
            // Below and above the node timeout.
            22..=24 => {
                Fault::Busy(Who::Primary(self.rng.random_range(0..self.size.shards)), self.seconds(1, 10))
            }
            _ => Fault::Restart,
        }
    }
}

impl Iterator for Schedule {
    type Item = Round;

    fn next(&mut self) -> Option<Round> {
        self.number += 1;
        let faults = (0..self.rng.random_range(1..=MOST)).map(|_| (self.seconds(0, 6), self.fault()));
        let faults = faults.collect();
        Some(Round { number: self.number, faults, size: self.size })
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Primary(shard) => write!(f, "the primary of shard {shard}"),
            Self::Replica(shard) => write!(f, "a replica of shard {shard}"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let s = |d: &Duration| d.as_secs_f64();
        match self {
            Self::Delete(member) => write!(f, "delete {member}"),
            Self::ForceDelete(member) => write!(f, "delete {member} by force"),
            Self::Kill(member) => write!(f, "kill {member}"),
            Self::Pause(member, d) => write!(f, "stop {member} for {:.1} s", s(d)),
            Self::Busy(member, d) => write!(f, "keep {member} busy for {:.1} s", s(d)),
            Self::Isolate(member, d) => write!(f, "isolate {member} for {:.1} s", s(d)),
            Self::PowerOff(at, d) => write!(f, "worker {} without power for {:.1} s", at + 1, s(d)),
            Self::Cut(at, d) => write!(f, "worker {} cut off for {:.1} s", at + 1, s(d)),
            Self::Cordon(at, d) => write!(f, "worker {} cordoned for {:.1} s", at + 1, s(d)),
            Self::KillOperator { both: true } => write!(f, "kill both operators"),
            Self::KillOperator { both: false } => write!(f, "kill the leading operator"),
            Self::HangApi(d) => write!(f, "the API server hangs for {:.1} s", s(d)),
            Self::Resize(size) => write!(f, "resize to {}x{}", size.shards, size.replicas),
            Self::Restart => write!(f, "replace every member"),
        }
    }
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "round {}:", self.number)?;
        for (after, fault) in &self.faults {
            write!(f, " +{:.1} s {fault};", after.as_secs_f64())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_always_gives_the_same_rounds() {
        let rounds = |seed| Schedule::new(seed, 3).take(50).map(|r| r.to_string()).collect::<Vec<_>>();
        assert_eq!(rounds(7), rounds(7));
        assert_ne!(rounds(7), rounds(8));
    }

    #[test]
    fn every_fault_comes_up_and_each_round_knows_its_size() {
        let rounds: Vec<Round> = Schedule::new(1, 3).take(300).collect();
        let all =
            |is: fn(&Fault) -> bool| rounds.iter().flat_map(|r| &r.faults).filter(|(_, f)| is(f)).count();
        assert!(all(|f| matches!(f, Fault::PowerOff(..))) > 10);
        assert!(all(|f| matches!(f, Fault::KillOperator { both: true })) > 0);
        assert!(all(|f| matches!(f, Fault::Cut(_, time) if time.as_secs() == 0)) > 0);
        assert!(all(|f| matches!(f, Fault::Busy(Who::Primary(_), _))) > 10);
        assert!(all(|f| *f == Fault::Restart) > 0);
        for pair in rounds.windows(2) {
            let last = pair[1].faults.iter().rev().find_map(|(_, f)| match f {
                Fault::Resize(size) => Some(*size),
                _ => None,
            });
            assert_eq!(pair[1].size, last.unwrap_or(pair[0].size));
        }
    }
}
