//! Generates faults and their timing from a seed. Deterministic, so that a failing seed can be
//! replayed.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::bad_link::BadLink;

/// Maximum number of faults in one round.
const MAX_FAULTS: usize = 3;
/// The number of faults from one comparison to the next.
const FAULTS_PER_COMPARISON: usize = 5;
/// By how much a quick schedule divides all delays and durations.
const QUICK_DIVISOR: u32 = 3;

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
    /// Planned work, plus operator and backup failures. None of these may lose a write.
    PlannedWork,
    /// Planned work and, with equal probability, failures of Pods, workers and the control plane.
    Both,
}

/// What a schedule depends on, apart from its seed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setting {
    pub(crate) workers: usize,
    pub(crate) initial_size: Size,
    pub(crate) mix: FaultMix,
    /// Whether the cluster has a journal, which adds comparisons, reloads and faults of its own.
    pub(crate) has_journal: bool,
    /// Whether the faults are shorter and closer together.
    pub(crate) is_quick: bool,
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
    /// Degrades a link.
    Link(BadLink, Duration),
    /// Cordons a worker.
    Cordon(WorkerIndex, Duration),
    /// Force-deletes the leader Pod, or both operator Pods.
    KillOperator { both: bool },
    /// Suspends the API server.
    HangApi(Duration),
    /// Sends SIGKILL to the journal Pod's process.
    KillJournal,
    /// Suspends the S3 server.
    HangBucket(Duration),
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
    /// Whether the fault keeps the operator from observing the cluster or from writing its status.
    pub(crate) fn hinders_operator(self) -> bool {
        matches!(
            self,
            Self::KillOperator { .. }
                | Self::HangApi(_)
                | Self::PowerOff(..)
                | Self::Partition(..)
                | Self::Planned(Work::FreezeOperator(_) | Work::PauseCluster(_))
        )
    }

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
                | Self::KillJournal
                | Self::Planned(Work::Evict(_) | Work::FreezeBackup(_))
        )
    }
}

/// A load from the journal into the running cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reload {
    /// Kills every server of this shard.
    Refill(u16),
    /// Rewinds the cluster by a few seconds.
    Rewind,
}

/// A sequence of faults, each with a delay from the previous fault. Afterwards, all are repaired and
/// the cluster must fully recover.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Round {
    pub number: usize,
    /// Precedes the faults. It loses unconfirmed writes, so it only follows a comparison.
    pub reload: Option<Reload>,
    pub faults: Vec<(Duration, Fault)>,
    /// Whether the round ends with a comparison of the replicas and a restore with the primaries.
    pub is_compared: bool,
}

/// An endless sequence of rounds.
pub(crate) struct Schedule {
    rng: StdRng,
    number: usize,
    size: Size,
    setting: Setting,
    /// The number of faults and reloads since the last comparison.
    uncompared: usize,
    /// Whether the faults generated so far leave `spec.balance` set.
    has_balance_spec: bool,
}

impl Schedule {
    pub(crate) fn new(seed: u64, setting: Setting) -> Self {
        Self {
            rng: StdRng::seed_from_u64(seed),
            number: 0,
            size: setting.initial_size,
            setting,
            uncompared: 0,
            has_balance_spec: false,
        }
    }

    fn worker(&mut self) -> WorkerIndex {
        self.rng.random_range(0..self.setting.workers.max(1))
    }

    fn member(&mut self) -> MemberRole {
        let shard = self.rng.random_range(0..self.size.shards);
        if self.rng.random_bool(0.6) { MemberRole::Primary(shard) } else { MemberRole::Replica(shard) }
    }

    /// Returns a duration between `min` and `max` seconds, or a third of that in a quick schedule.
    fn random_duration(&mut self, min: u64, max: u64) -> Duration {
        let duration = Duration::from_millis(self.rng.random_range(min * 1000..=max * 1000));
        if self.setting.is_quick { duration / QUICK_DIVISOR } else { duration }
    }

    fn fault(&mut self, previous: Option<Fault>) -> Fault {
        // A bad link does most harm together with a crash.
        if matches!(previous, Some(Fault::Link(..))) && self.rng.random_bool(0.3) {
            return Fault::Kill(MemberRole::Primary(self.rng.random_range(0..self.size.shards)));
        }
        let is_planned = self.setting.mix == FaultMix::PlannedWork || self.rng.random_bool(0.5);
        if is_planned { self.planned_work() } else { self.failure() }
    }

    fn planned_work(&mut self) -> Fault {
        let worker = self.worker();
        let work = match self.rng.random_range(0..20) {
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
            13..=17 => return self.scaling(),
            _ => return Fault::Restart,
        };
        Fault::Planned(work)
    }

    /// Returns a change to another number of shards, and to the initial number of replicas.
    fn scaling(&mut self) -> Fault {
        // Keep at least two shards if the run includes failures, because an election needs another primary.
        let allowed = if self.setting.mix == FaultMix::PlannedWork { 1..=3 } else { 2..=4 };
        let others = allowed.filter(|shards| *shards != self.size.shards);
        let shards = others.choose(&mut self.rng).unwrap_or(self.size.shards);
        self.size = Size { shards, ..self.setting.initial_size };
        Fault::Resize(self.size)
    }

    /// Returns a reload for two of three rounds that may have one.
    fn reload(&mut self) -> Option<Reload> {
        if !self.setting.has_journal || self.setting.mix == FaultMix::PlannedWork || self.uncompared > 0 {
            return None;
        }
        match self.rng.random_range(0..3) {
            0 => Some(Reload::Refill(self.rng.random_range(0..self.size.shards))),
            1 => Some(Reload::Rewind),
            _ => None,
        }
    }

    fn failure(&mut self) -> Fault {
        if self.rng.random_bool(0.2) {
            return Fault::Link(
                BadLink::random(&mut self.rng, self.setting.workers),
                self.random_duration(15, 60),
            );
        }
        let worker = self.worker();
        match self.rng.random_range(0..if self.setting.has_journal { 30 } else { 26 }) {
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
            25 => Fault::Restart,
            26 | 27 => Fault::KillJournal,
            _ => Fault::HangBucket(self.random_duration(2, 25)),
        }
    }
}

impl Iterator for Schedule {
    type Item = Round;

    fn next(&mut self) -> Option<Round> {
        self.number += 1;
        let reload = self.reload();
        // A single planned change is known to be safe, so a run without failures has at least two per round. So has a
        // quick run, since most of a round's time goes into the recovery.
        let minimum = if self.setting.mix == FaultMix::PlannedWork || self.setting.is_quick { 2 } else { 1 };
        let mut count = self.rng.random_range(minimum..=MAX_FAULTS);
        let mut is_compared = false;
        if self.setting.has_journal {
            self.uncompared += usize::from(reload.is_some());
            let room = FAULTS_PER_COMPARISON - self.uncompared;
            if room <= MAX_FAULTS {
                count = room;
            }
            self.uncompared += count;
            is_compared = self.uncompared + minimum > FAULTS_PER_COMPARISON;
        }
        if is_compared {
            self.uncompared = 0;
        }
        let mut faults: Vec<(Duration, Fault)> = Vec::new();
        for _ in 0..count {
            let previous = faults.last().map(|(_, fault)| *fault);
            faults.push((self.random_duration(0, 6), self.fault(previous)));
        }
        Some(Round { number: self.number, reload, faults, is_compared })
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
            Self::Link(link, d) => write!(f, "{link} for {:.1} s", secs(d)),
            Self::Cordon(index, d) => write!(f, "worker {} cordoned for {:.1} s", index + 1, secs(d)),
            Self::KillOperator { both: true } => write!(f, "kill both operators"),
            Self::KillOperator { both: false } => write!(f, "kill the operator leader"),
            Self::HangApi(d) => write!(f, "the API server hangs for {:.1} s", secs(d)),
            Self::KillJournal => write!(f, "kill the journal"),
            Self::HangBucket(d) => write!(f, "the bucket hangs for {:.1} s", secs(d)),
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
        match self.reload {
            Some(Reload::Refill(shard)) => write!(f, " kill all of shard {shard} and refill it;")?,
            Some(Reload::Rewind) => write!(f, " rewind;")?,
            None => {}
        }
        for (delay, fault) in &self.faults {
            write!(f, " +{:.1} s {fault};", delay.as_secs_f64())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: Setting = Setting {
        workers: 3,
        initial_size: Size::INITIAL,
        mix: FaultMix::Both,
        has_journal: true,
        is_quick: false,
    };

    #[test]
    fn compares_every_five_faults_and_before_each_reload() {
        for is_quick in [false, true] {
            let (mut uncompared, mut reloads) = (0, 0);
            for round in Schedule::new(1, Setting { is_quick, ..DEFAULT }).take(300) {
                assert!(round.reload.is_none() || uncompared == 0, "{round}");
                reloads += usize::from(round.reload.is_some());
                uncompared += usize::from(round.reload.is_some()) + round.faults.len();
                assert!(uncompared <= 5 && !round.faults.is_empty(), "{round}");
                if round.is_compared {
                    uncompared = 0;
                }
            }
            assert!(reloads > 30);
        }
    }

    #[test]
    fn cluster_without_journal_gets_nothing_that_needs_one() {
        for round in Schedule::new(1, Setting { has_journal: false, ..DEFAULT }).take(300) {
            assert!(round.reload.is_none() && !round.is_compared, "{round}");
            assert!(
                !round.faults.iter().any(|(_, f)| matches!(f, Fault::KillJournal | Fault::HangBucket(_)))
            );
        }
    }

    #[test]
    fn same_seed_gives_same_rounds() {
        let rounds = |seed| Schedule::new(seed, DEFAULT).take(50).map(|r| r.to_string()).collect::<Vec<_>>();
        assert_eq!(rounds(7), rounds(7));
        assert_ne!(rounds(7), rounds(8));
    }

    #[test]
    fn planned_mix_keeps_members_and_replica_count() {
        let setting = Setting { initial_size: "2x0".parse().unwrap(), mix: FaultMix::PlannedWork, ..DEFAULT };
        let rounds: Vec<Round> = Schedule::new(1, setting).take(100).collect();
        assert!(rounds.iter().all(|round| round.reload.is_none()));
        let faults = || rounds.iter().flat_map(|round| &round.faults).map(|(_, fault)| fault);
        assert!(faults().all(|f| matches!(
            f,
            Fault::Planned(_) | Fault::Resize(Size { replicas: 0, .. }) | Fault::Restart
        )));
        assert!(faults().any(|f| *f == Fault::Planned(Work::Balance(false))));
    }

    #[test]
    fn covers_all_faults() {
        let rounds: Vec<Round> = Schedule::new(1, DEFAULT).take(600).collect();
        let count_faults = |predicate: fn(&Fault) -> bool| {
            rounds.iter().flat_map(|r| &r.faults).filter(|(_, f)| predicate(f)).count()
        };
        assert!(count_faults(|f| matches!(f, Fault::PowerOff(..))) > 10);
        assert!(count_faults(|f| matches!(f, Fault::KillOperator { both: true })) > 0);
        assert!(count_faults(|f| matches!(f, Fault::Partition(_, time) if time.as_secs() == 0)) > 0);
        assert!(count_faults(|f| matches!(f, Fault::Busy(MemberRole::Primary(_), _))) > 10);
        assert!(count_faults(|f| *f == Fault::Restart) > 0);
        assert!(count_faults(|f| matches!(f, Fault::Link(..))) > 10);
    }
}
