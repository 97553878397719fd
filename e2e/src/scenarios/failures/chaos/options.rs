//! The options of a chaos run, and the command that repeats it.

use std::fmt;
use std::num::NonZeroUsize;
use std::time::Duration;

use super::schedule::{FaultMix, Round, Schedule, Setting, Size};
use crate::harness::load::mixed_workload::Features;

/// The initial cluster sizes for full-node runs. The total length is split among them.
const INITIAL_SIZES: [Size; 4] = [
    Size::INITIAL,
    Size { shards: 2, replicas: 0 },
    Size { shards: 1, replicas: 1 },
    Size { shards: 1, replicas: 0 },
];

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct ChaosOptions {
    /// The random seed of the fault schedule and the workload.
    pub seed: u64,
    /// When to stop starting new rounds.
    pub length: ChaosLength,
    /// Repeats only this round.
    pub round: Option<NonZeroUsize>,
    /// Runs only the cluster with this initial size.
    pub shape: Option<Size>,
    /// The Valkey version.
    pub valkey: ValkeyVersion,
    /// Whether a cluster on Valkey 9 has only database 0.
    pub has_one_database: bool,
    /// Whether the faults are shorter and closer together.
    pub is_quick: bool,
    /// Whether the nodes are filled to `maxmemory`, while a client overwrites keys as fast as it can. Such a cluster
    /// has no journal.
    pub is_full: bool,
}

/// The length of a run.
#[derive(Clone, Copy, Debug)]
pub enum ChaosLength {
    /// This many minutes.
    Minutes(u64),
    /// This many rounds.
    Rounds(usize),
    /// This many changes and faults, not counting skipped ones.
    Changes(usize),
}

impl ChaosLength {
    pub(super) fn is_reached(self, elapsed: Duration, rounds: usize, changes: usize) -> bool {
        match self {
            Self::Minutes(limit) => elapsed >= Duration::from_mins(limit),
            Self::Rounds(limit) => rounds >= limit,
            Self::Changes(limit) => changes >= limit,
        }
    }

    fn divided_by(self, parts: usize) -> Self {
        match self {
            Self::Minutes(limit) => Self::Minutes(limit.div_ceil(parts as u64)),
            Self::Rounds(limit) => Self::Rounds(limit.div_ceil(parts)),
            Self::Changes(limit) => Self::Changes(limit.div_ceil(parts)),
        }
    }
}

/// A Valkey version that supports a journal, and that the sandbox has an image of.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum ValkeyVersion {
    /// Migrates slots key by key.
    #[value(name = "8.1")]
    V8_1,
    /// Adds atomic migration, hash fields that expire, and databases.
    #[value(name = "9.1")]
    V9_1,
}

impl fmt::Display for ValkeyVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::V8_1 => "8.1",
            Self::V9_1 => "9.1",
        })
    }
}

impl ChaosOptions {
    pub(super) fn initial_size(self) -> Size {
        self.shape.unwrap_or(Size::INITIAL)
    }

    /// Returns the kinds of faults to inject. Clusters of a non-default size only get planned work.
    pub(super) fn mix(self) -> FaultMix {
        if self.initial_size() == Size::INITIAL { FaultMix::Both } else { FaultMix::PlannedWork }
    }

    pub(super) fn has_journal(self) -> bool {
        !self.is_full
    }

    pub(super) fn features(self) -> Features {
        let is_valkey_9 = self.valkey == ValkeyVersion::V9_1;
        Features { has_field_expiry: is_valkey_9, has_second_database: is_valkey_9 && !self.has_one_database }
    }

    /// Splits these options into one run per cluster size.
    pub(super) fn runs(self) -> Vec<Self> {
        if self.shape.is_some() || !self.is_full {
            return vec![self];
        }
        let length = self.length.divided_by(INITIAL_SIZES.len());
        let run = |(shape, offset)| Self {
            shape: Some(shape),
            length,
            seed: self.seed.wrapping_add(offset),
            ..self
        };
        INITIAL_SIZES.into_iter().zip(0..).map(run).collect()
    }

    pub(super) fn rounds(self, workers: usize) -> Box<dyn Iterator<Item = Round>> {
        let (initial_size, mix, has_journal) = (self.initial_size(), self.mix(), self.has_journal());
        let setting = Setting { workers, initial_size, mix, has_journal, is_quick: self.is_quick };
        let mut schedule = Schedule::new(self.seed, setting);
        let Some(number) = self.round else { return Box::new(schedule) };
        let round = schedule.nth(number.get() - 1).map(|round| Round { is_compared: has_journal, ..round });
        Box::new(round.into_iter().cycle())
    }
}

impl fmt::Display for ChaosOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cargo sandbox chaos --seed {} --valkey {}", self.seed, self.valkey)?;
        match self.length {
            ChaosLength::Minutes(minutes) => write!(f, " --minutes {minutes}")?,
            ChaosLength::Rounds(rounds) => write!(f, " --rounds {rounds}")?,
            ChaosLength::Changes(changes) => write!(f, " --changes {changes}")?,
        }
        f.write_str(if self.has_one_database { " --one-database" } else { "" })?;
        f.write_str(if self.is_quick { " --quick" } else { "" })?;
        f.write_str(if self.is_full { " --full" } else { "" })?;
        self.shape.map_or(Ok(()), |shape| write!(f, " --shape {shape}"))?;
        self.round.map_or(Ok(()), |round| write!(f, " --round {round}"))
    }
}
