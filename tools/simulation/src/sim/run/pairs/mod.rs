//! Tests pairs of overlapping faults in small clusters, at rest or during a planned change. Faults that can last
//! may never heal, and the cluster must then recover without a person.
//!
//! A pair is written as size, mode, change, first fault, gap in seconds and second fault, such as
//! `1x1/safe/leader-exit/1.5/cut-primary` or `3x1-zones/safe/update@4/power-primary!/0.1/none`. The number after the
//! change is the stage at which the first fault hits it, and `!` marks a fault that never heals.

mod runner;
mod sample;

use std::fmt;
use std::str::FromStr;

pub use self::runner::PairRunner;
pub use self::sample::sampled_pairs;
use crate::sim::run::passing_faults::Fault;

/// The node that a fault hits. A fault of a worker hits that node's worker, or its whole zone if there are zones.
/// A separation breaks the path between that worker and the worker of shard 0's primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Victim {
    /// The primary of this shard.
    Primary(u16),
    /// A replica of shard 0.
    Replica,
    /// The primary of the shard that a scale-out adds or a scale-in removes.
    LastPrimary,
    /// The leading operator.
    Leader,
}

/// A fault's name, kind and victim.
type TargetedFault = (&'static str, Fault, Victim);

/// The second fault of a pair that has only one.
static NO_FAULT: TargetedFault = ("none", Fault::None, Victim::Primary(0));

static FAULTS: [TargetedFault; 31] = [
    ("kill-primary", Fault::Kill, Victim::Primary(0)),
    ("kill-replica", Fault::Kill, Victim::Replica),
    ("kill-other", Fault::Kill, Victim::Primary(1)),
    ("kill-last", Fault::Kill, Victim::LastPrimary),
    ("restart-primary", Fault::RestartInPlace, Victim::Primary(0)),
    ("restart-replica", Fault::RestartInPlace, Victim::Replica),
    ("stall-primary", Fault::Stall, Victim::Primary(0)),
    ("stall-replica", Fault::Stall, Victim::Replica),
    ("cut-primary", Fault::Partition, Victim::Primary(0)),
    ("cut-replica", Fault::Partition, Victim::Replica),
    ("reject-primary", Fault::Reject, Victim::Primary(0)),
    ("reject-replica", Fault::Reject, Victim::Replica),
    ("reject-leader", Fault::Reject, Victim::Primary(2)),
    ("power-primary", Fault::PowerOff, Victim::Primary(0)),
    ("power-replica", Fault::PowerOff, Victim::Replica),
    ("vanish-primary", Fault::Vanish, Victim::Primary(0)),
    ("vanish-replica", Fault::Vanish, Victim::Replica),
    ("slow-primary", Fault::SlowLink, Victim::Primary(0)),
    ("slow-replica", Fault::SlowLink, Victim::Replica),
    ("flap-primary", Fault::Flap(12), Victim::Primary(0)),
    ("flap-replica", Fault::Flap(20), Victim::Replica),
    ("apart-replica", Fault::Separation, Victim::Replica),
    ("apart-leader", Fault::Separation, Victim::Leader),
    ("maxclients", Fault::MaxClients, Victim::Primary(0)),
    ("no-operator", Fault::NoOperator, Victim::Primary(0)),
    ("leader-exit", Fault::LeaderExit, Victim::Primary(0)),
    ("no-api", Fault::NoApi, Victim::Primary(0)),
    ("storage", Fault::MoveStorage, Victim::Primary(0)),
    ("no-storage", Fault::NoStorage, Victim::Primary(0)),
    ("kill-journal", Fault::KillJournal, Victim::Primary(0)),
    ("key", Fault::Key, Victim::Primary(0)),
];

/// `safe` and `fast` use the failover mode of that name, with a continuous backup. `cache` is `Fast` without a
/// backup, and `unfenced` also disables split-brain protection. `rare-pings` is `safe` with Valkey's own ping interval
/// in `spec.config`.
const MODES: [&str; 5] = ["safe", "rare-pings", "fast", "cache", "unfenced"];

/// The workers that a cluster runs on. There are always three.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Workers {
    /// A replacement can be scheduled while the old member still runs.
    Spare,
    /// There is no room for a replacement.
    Full,
    /// Like `Spare`, in two zones.
    Zones,
}

const WORKERS: [(&str, Workers); 3] =
    [("", Workers::Spare), ("-full", Workers::Full), ("-zones", Workers::Zones)];

/// The configuration of a cluster in which pairs run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Cluster {
    /// The number of shards, and of replicas per shard.
    size: (u16, u16),
    workers: Workers,
    mode: &'static str,
}

impl Cluster {
    fn has_journal(self) -> bool {
        matches!(self.mode, "safe" | "rare-pings" | "fast")
    }
}

/// A planned change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Change {
    Update,
    /// The worker of shard 0's primary is drained.
    Drain,
    ScaleOut,
    ScaleIn,
    Rewind,
}

const CHANGES: [(&str, Change); 5] = [
    ("update", Change::Update),
    ("drain", Change::Drain),
    ("scale-out", Change::ScaleOut),
    ("scale-in", Change::ScaleIn),
    ("rewind", Change::Rewind),
];

/// One of a pair's faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Hit {
    fault: &'static TargetedFault,
    never_heals: bool,
}

/// Two faults in one cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair {
    cluster: Cluster,
    /// The change that is under way, and its stage, counted modulo the number of stages.
    change: Option<(Change, usize)>,
    hits: [Hit; 2],
    /// The ticks (tenths of a second) between the faults.
    gap: i64,
}

fn name_in<T: PartialEq>(names: &[(&'static str, T)], value: &T) -> &'static str {
    names.iter().find(|(_, other)| other == value).expect("every value should have a name").0
}

fn value_in<T: Copy>(names: &[(&str, T)], name: &str) -> Option<T> {
    names.iter().find(|(other, _)| *other == name).map(|(_, value)| *value)
}

impl fmt::Display for Hit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.fault.0, if self.never_heals { "!" } else { "" })
    }
}

impl fmt::Display for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cluster { size: (shards, replicas), workers, mode } = self.cluster;
        write!(f, "{shards}x{replicas}{}/{mode}/", name_in(&WORKERS, &workers))?;
        if let Some((change, stage)) = self.change {
            write!(f, "{}@{stage}/", name_in(&CHANGES, &change))?;
        }
        let [first, second] = self.hits;
        write!(f, "{first}/{}.{}/{second}", self.gap / 10, self.gap % 10)
    }
}

impl FromStr for Pair {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        parse_pair(text).ok_or_else(|| format!("not a pair: {text:?}"))
    }
}

fn parse_pair(text: &str) -> Option<Pair> {
    let parts: Vec<&str> = text.split('/').collect();
    let [size, mode, change @ .., first, gap, second] = parts.as_slice() else { return None };
    let (size, workers) = size.split_at(size.find('-').unwrap_or(size.len()));
    let (shards, replicas) = size.split_once('x')?;
    let cluster = Cluster {
        size: (shards.parse().ok()?, replicas.parse().ok()?),
        workers: value_in(&WORKERS, workers)?,
        mode: MODES.into_iter().find(|known| known == mode)?,
    };
    let change = match change.first() {
        Some(text) => {
            let (name, stage) = text.split_once('@')?;
            Some((value_in(&CHANGES, name)?, stage.parse().ok()?))
        }
        None => None,
    };
    let hits = [parse_hit(first)?, parse_hit(second)?];
    Some(Pair { cluster, change, hits, gap: gap.replace('.', "").parse().ok()? })
}

fn parse_hit(text: &str) -> Option<Hit> {
    let name = text.trim_end_matches('!');
    let fault = FAULTS.iter().chain([&NO_FAULT]).find(|(known, ..)| *known == name)?;
    Some(Hit { fault, never_heals: name != text })
}
