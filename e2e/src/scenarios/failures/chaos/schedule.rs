//! Generates faults and their timing from a seed. Deterministic, so that a failing seed can be
//! replayed.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};

/// Maximum number of faults in one round.
const MAX_FAULTS: usize = 3;

/// The desired cluster size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Size {
    pub(crate) shards: u16,
    pub(crate) replicas: u16,
}

impl Size {
    /// The initial size for runs with failures. Such a cluster survives the loss of any one worker.
    pub(crate) const INITIAL: Self = Self { shards: 3, replicas: 1 };
}

impl FromStr for Size {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.split_once('x').map(|(shards, replicas)| (shards.parse(), replicas.parse()));
        match parsed {
            Some((Ok(shards @ 1..=4), Ok(replicas @ 0..=2))) => Ok(Self { shards, replicas }),
            _ => Err("write SHARDSxREPLICAS with 1 to 4 shards and 0 to 2 replicas, such as 2x0".to_owned()),
        }
    }
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}x{}", self.shards, self.replicas)
    }
}

/// The kinds of faults in a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FaultMix {
    /// Failures of Pods, workers and the control plane.
    Failures,
    /// Planned work, plus operator and backup failures. None of these may lose a write.
    PlannedWork,
    /// Failures and planned work, with equal probability.
    Both,
}

/// A member, identified by its shard index and its role at the time of the fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MemberRole {
    Primary(u16),
    Replica(u16),
}

/// A worker, by its index in the list of all workers.
pub(crate) type WorkerIndex = usize;

/// A fault or a user action. Variants with a duration are reverted when it expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// `kubectl delete pod`.
    Delete(MemberRole),
    /// `kubectl delete pod --force`.
    ForceDelete(MemberRole),
    /// Sends SIGKILL to the server.
    Kill(MemberRole),
    /// Sends SIGSTOP to the server.
    Pause(MemberRole, Duration),
    /// Blocks the server with a busy-looping script.
    Busy(MemberRole, Duration),
    /// Drops all packets from and to the Pod.
    Isolate(MemberRole, Duration),
    /// Powers off a worker.
    PowerOff(WorkerIndex, Duration),
    /// Disconnects a worker from the network.
    Partition(WorkerIndex, Duration),
    /// Cordons a worker.
    Cordon(WorkerIndex, Duration),
    /// Force-deletes the leader Pod, or both operator Pods.
    KillOperator { both: bool },
    /// Suspends the API server.
    HangApi(Duration),
    /// Changes the size of the cluster.
    Resize(Size),
    /// A rolling restart of all members.
    Restart,
    /// Planned work, or a disruption to it.
    Planned(Work),
}

/// Planned work, or a disruption to it. Variants with a duration are reverted when it expires.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Work {
    /// `kubectl drain`, which gives up after this time.
    Drain(WorkerIndex, Duration),
    /// Sends a single eviction request for a member.
    Evict(MemberRole),
    /// Requests a backup.
    Backup,
    /// Requests a backup, and sends SIGSTOP to its process.
    FreezeBackup(Duration),
    /// Sends SIGSTOP to the operator leader.
    FreezeOperator(Duration),
    /// Sets `spec.paused`.
    PauseCluster(Duration),
    /// A quota that blocks new Pods.
    Quota(Duration),
    /// Sets or removes `spec.balance`.
    Balance(bool),
}

impl Fault {
    /// Whether the fault targets a single Pod, which may have just disappeared.
    pub(crate) fn targets_pod(self) -> bool {
        matches!(
            self,
            Self::Delete(_)
                | Self::ForceDelete(_)
                | Self::Kill(_)
                | Self::Pause(..)
                | Self::Busy(..)
                | Self::Isolate(..)
                | Self::Planned(Work::Evict(_) | Work::FreezeBackup(_))
        )
    }
}

/// A sequence of faults, each with a delay from the previous fault. Afterwards, all are repaired and
/// the cluster must fully recover.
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
    mix: FaultMix,
    /// Whether the faults generated so far leave `spec.balance` set.
    has_balance_spec: bool,
}

impl Schedule {
    /// Creates the schedule for a seed, worker count and initial cluster size.
    pub(crate) fn new(seed: u64, workers: usize, size: Size, mix: FaultMix) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            number: 0,
            size,
            workers: workers.max(1),
            mix,
            has_balance_spec: false,
        }
    }

    fn member(&mut self) -> MemberRole {
        let shard = self.rng.random_range(0..self.size.shards);
        if self.rng.random_bool(0.6) { MemberRole::Primary(shard) } else { MemberRole::Replica(shard) }
    }

    /// Returns a duration between `min` and `max` seconds, with millisecond resolution.
    fn random_duration(&mut self, min: u64, max: u64) -> Duration {
        Duration::from_millis(self.rng.random_range(min * 1000..=max * 1000))
    }

    fn fault(&mut self) -> Fault {
        let is_planned = match self.mix {
            FaultMix::Failures => false,
            FaultMix::PlannedWork => true,
            FaultMix::Both => self.rng.random_bool(0.5),
        };
        if is_planned { self.planned_work() } else { self.failure() }
    }

    fn planned_work(&mut self) -> Fault {
        let worker = self.rng.random_range(0..self.workers);
        let work = match self.rng.random_range(0..16) {
            0..=2 => Work::Drain(worker, self.random_duration(10, 30)),
            3 => Work::Evict(self.member()),
            4 => Work::Backup,
            5 | 6 => Work::FreezeBackup(self.random_duration(5, 25)),
            7 | 8 => Work::FreezeOperator(self.random_duration(3, 25)),
            9 => Work::PauseCluster(self.random_duration(5, 20)),
            10 => Work::Quota(self.random_duration(5, 20)),
            11 | 12 => {
                self.has_balance_spec = !self.has_balance_spec;
                Work::Balance(self.has_balance_spec)
            }
            13 => {
                // Keep at least two shards if the run includes failures, because an election needs
                // another primary.
                let minimum = if self.mix == FaultMix::PlannedWork { 1 } else { 2 };
                self.size.shards = self.rng.random_range(minimum..=3);
                return Fault::Resize(self.size);
            }
            _ => return Fault::Restart,
        };
        Fault::Planned(work)
    }

    fn failure(&mut self) -> Fault {
        let worker = self.rng.random_range(0..self.workers);
        match self.rng.random_range(0..26) {
            0..=2 => Fault::Delete(self.member()),
            3 | 4 => Fault::ForceDelete(self.member()),
            5..=7 => Fault::Kill(self.member()),
            8 => Fault::Pause(self.member(), self.random_duration(1, 20)),
            9 | 10 => Fault::Isolate(self.member(), self.random_duration(1, 25)),
            11 | 12 => Fault::PowerOff(worker, self.random_duration(2, 30)),
            13 | 14 => Fault::Partition(worker, self.random_duration(1, 30)),
            15 => Fault::Cordon(worker, self.random_duration(5, 30)),
            16 => Fault::KillOperator { both: self.rng.random_bool(0.4) },
            17 => Fault::HangApi(self.random_duration(2, 25)),
            18 => {
                let (shards, replicas) = (self.rng.random_range(2..=4), self.rng.random_range(1..=2));
                self.size = Size { shards, replicas };
                Fault::Resize(self.size)
            }
            // Partitions close to the threshold at which a worker is considered lost.
            19..=21 => Fault::Partition(worker, Duration::from_millis(self.rng.random_range(300..=3000))),
            // The script may run for less or more than the node timeout.
            22..=24 => Fault::Busy(
                MemberRole::Primary(self.rng.random_range(0..self.size.shards)),
                self.random_duration(1, 10),
            ),
            _ => Fault::Restart,
        }
    }
}

impl Iterator for Schedule {
    type Item = Round;

    fn next(&mut self) -> Option<Round> {
        self.number += 1;
        // A single planned change is known to be safe, so a run without failures has at least two per round.
        let minimum = if self.mix == FaultMix::PlannedWork { 2 } else { 1 };
        let faults = (0..self.rng.random_range(minimum..=MAX_FAULTS))
            .map(|_| (self.random_duration(0, 6), self.fault()));
        let faults = faults.collect();
        Some(Round { number: self.number, faults, size: self.size })
    }
}

impl fmt::Display for MemberRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Primary(shard) => write!(f, "the primary of shard {shard}"),
            Self::Replica(shard) => write!(f, "a replica of shard {shard}"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let secs = |d: &Duration| d.as_secs_f64();
        match self {
            Self::Delete(member) => write!(f, "delete {member}"),
            Self::ForceDelete(member) => write!(f, "force-delete {member}"),
            Self::Kill(member) => write!(f, "kill {member}"),
            Self::Pause(member, d) => write!(f, "suspend {member} for {:.1} s", secs(d)),
            Self::Busy(member, d) => write!(f, "keep {member} busy for {:.1} s", secs(d)),
            Self::Isolate(member, d) => write!(f, "isolate {member} for {:.1} s", secs(d)),
            Self::PowerOff(index, d) => write!(f, "worker {} powered off for {:.1} s", index + 1, secs(d)),
            Self::Partition(index, d) => write!(f, "worker {} partitioned for {:.1} s", index + 1, secs(d)),
            Self::Cordon(index, d) => write!(f, "worker {} cordoned for {:.1} s", index + 1, secs(d)),
            Self::KillOperator { both: true } => write!(f, "kill both operators"),
            Self::KillOperator { both: false } => write!(f, "kill the operator leader"),
            Self::HangApi(d) => write!(f, "the API server hangs for {:.1} s", secs(d)),
            Self::Resize(size) => write!(f, "resize to {size}"),
            Self::Restart => write!(f, "replace every member"),
            Self::Planned(work) => work.fmt(f),
        }
    }
}

impl fmt::Display for Work {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let secs = |d: &Duration| d.as_secs_f64();
        match self {
            Self::Drain(index, d) => write!(f, "drain worker {} for {:.1} s", index + 1, secs(d)),
            Self::Evict(member) => write!(f, "evict {member}"),
            Self::Backup => write!(f, "back up"),
            Self::FreezeBackup(d) => write!(f, "a backup freezes for {:.1} s", secs(d)),
            Self::FreezeOperator(d) => write!(f, "the operator freezes for {:.1} s", secs(d)),
            Self::PauseCluster(d) => write!(f, "pause the cluster for {:.1} s", secs(d)),
            Self::Quota(d) => write!(f, "the quota is full for {:.1} s", secs(d)),
            Self::Balance(true) => write!(f, "set spec.balance"),
            Self::Balance(false) => write!(f, "remove spec.balance"),
        }
    }
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "round {}:", self.number)?;
        for (delay, fault) in &self.faults {
            write!(f, " +{:.1} s {fault};", delay.as_secs_f64())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_gives_same_rounds() {
        let rounds = |seed| {
            Schedule::new(seed, 3, Size::INITIAL, FaultMix::Both)
                .take(50)
                .map(|r| r.to_string())
                .collect::<Vec<_>>()
        };
        assert_eq!(rounds(7), rounds(7));
        assert_ne!(rounds(7), rounds(8));
    }

    #[test]
    fn planned_mix_keeps_members_and_replica_count() {
        let rounds: Vec<Round> =
            Schedule::new(1, 3, "2x0".parse().unwrap(), FaultMix::PlannedWork).take(100).collect();
        assert!(rounds.iter().all(|round| round.size.replicas == 0));
        let faults = || rounds.iter().flat_map(|round| &round.faults).map(|(_, fault)| fault);
        assert!(faults().all(|f| matches!(f, Fault::Planned(_) | Fault::Resize(_) | Fault::Restart)));
        assert!(faults().any(|f| *f == Fault::Planned(Work::Balance(false))));
    }

    #[test]
    fn covers_all_faults_and_tracks_size() {
        let rounds: Vec<Round> = Schedule::new(1, 3, Size::INITIAL, FaultMix::Failures).take(300).collect();
        let count_faults = |predicate: fn(&Fault) -> bool| {
            rounds.iter().flat_map(|r| &r.faults).filter(|(_, f)| predicate(f)).count()
        };
        assert!(count_faults(|f| matches!(f, Fault::PowerOff(..))) > 10);
        assert!(count_faults(|f| matches!(f, Fault::KillOperator { both: true })) > 0);
        assert!(count_faults(|f| matches!(f, Fault::Partition(_, time) if time.as_secs() == 0)) > 0);
        assert!(count_faults(|f| matches!(f, Fault::Busy(MemberRole::Primary(_), _))) > 10);
        assert!(count_faults(|f| *f == Fault::Restart) > 0);
        for pair in rounds.windows(2) {
            let last = pair[1].faults.iter().rev().find_map(|(_, f)| match f {
                Fault::Resize(size) => Some(*size),
                _ => None,
            });
            assert_eq!(pair[1].size, last.unwrap_or(pair[0].size));
        }
    }
}
