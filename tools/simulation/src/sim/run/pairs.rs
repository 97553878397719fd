//! Tests pairs of overlapping faults in small clusters, in four modes. `safe` and `fast` use the failover
//! mode of that name, with a continuous backup. `cache` is `Fast` without a backup, and `unfenced` also
//! disables split-brain protection.
//!
//! Most faults target shard 0. The backup journal's Pod runs on the worker of that shard's primary, and the
//! standby operator on the worker of its replica. The leading operator runs on the third worker, along with
//! shard 2's primary. Clients block in `BLPOP` throughout.

use std::collections::BTreeMap;
use std::fmt;

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use crate::sim::faults::worker;
use crate::sim::run::passing_faults::{Fault, sorted_with_cleanup};
use crate::sim::run::script::{Action, Script, TargetPod, TransferAction, When};
use crate::sim::run::{RunResult, continue_with, run_script};
use crate::sim::state::trace::Trace;
use crate::sim::ticks;
use crate::sim::world::World;

/// A fault's name, kind and target node. Worker-level faults hit that node's worker.
type TargetedFault = (&'static str, Fault, TargetPod);

static FAULTS: [TargetedFault; 17] = [
    ("kill-primary", Fault::Kill, TargetPod::Primary(0)),
    ("kill-replica", Fault::Kill, TargetPod::Replica(0)),
    ("stall-primary", Fault::Stall, TargetPod::Primary(0)),
    ("stall-replica", Fault::Stall, TargetPod::Replica(0)),
    ("cut-primary", Fault::Partition, TargetPod::Primary(0)),
    ("cut-replica", Fault::Partition, TargetPod::Replica(0)),
    ("reject-primary", Fault::Reject, TargetPod::Primary(0)),
    ("reject-replica", Fault::Reject, TargetPod::Replica(0)),
    ("reject-leader", Fault::Reject, TargetPod::Primary(2)),
    ("kill-other", Fault::Kill, TargetPod::Primary(1)),
    ("power-primary", Fault::PowerOff, TargetPod::Primary(0)),
    ("maxclients", Fault::MaxClients, TargetPod::Primary(0)),
    ("no-operator", Fault::NoOperator, TargetPod::Primary(0)),
    ("leader-exit", Fault::LeaderExit, TargetPod::Primary(0)),
    ("no-api", Fault::NoApi, TargetPod::Primary(0)),
    ("storage", Fault::Storage, TargetPod::Primary(0)),
    ("key", Fault::Key, TargetPod::Primary(0)),
];

/// The gaps between the two faults that are tested, in ticks (tenths of a second). In order, the second fault
/// starts before anything reacts to the first, right after the operator's first pass, during the operator's
/// reaction, or after `repl-timeout`.
const GAP_TICKS: [i64; 4] = [1, GAP_AFTER_FIRST_PASS, 15, LONGEST_GAP];
const GAP_AFTER_FIRST_PASS: i64 = 2;
const LONGEST_GAP: i64 = 250;

/// Each fault's duration in seconds. Long enough for both faults to overlap even with the longest gap.
const FAULT_SECONDS: i64 = 32;

/// The first fault's duration in seconds when the gap is [`GAP_AFTER_FIRST_PASS`]. The node that it hit then
/// recovers while the second fault is still delaying the operator's reaction.
const BRIEF_FAULT_SECONDS: i64 = 3;

/// The configuration of a cluster in which pairs run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Cluster {
    /// The number of shards, and of replicas per shard.
    size: (u16, u16),
    /// Whether a replacement can be scheduled while the old member still runs.
    has_spare_capacity: bool,
    mode: &'static str,
}

impl Cluster {
    fn has_journal(self) -> bool {
        matches!(self.mode, "safe" | "fast")
    }
}

/// Two faults in one cluster. It prints as size, mode, first fault, gap in seconds and second fault, such as
/// `1x1/safe/leader-exit/1.5/cut-primary`. The size ends in `-full` if there is no spare capacity.
#[derive(Clone, Debug)]
pub struct Pair {
    cluster: Cluster,
    faults: [&'static TargetedFault; 2],
    gap: i64,
}

impl fmt::Display for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cluster { size: (shards, replicas), has_spare_capacity, mode } = self.cluster;
        let full_suffix = if has_spare_capacity { "" } else { "-full" };
        let [(first, ..), (second, ..)] = self.faults;
        write!(
            f,
            "{shards}x{replicas}{full_suffix}/{mode}/{first}/{}.{}/{second}",
            self.gap / 10,
            self.gap % 10
        )
    }
}

impl Pair {
    /// Returns `false` for pairs that are impossible or add little coverage.
    fn is_worth_running(&self) -> bool {
        let Cluster { size, has_spare_capacity, mode } = self.cluster;
        let [first, second] = self.faults;
        if first == second && first.1 != Fault::Kill {
            return false;
        }
        if !has_spare_capacity && self.gap != LONGEST_GAP {
            return false;
        }
        let hits_other_shard =
            self.faults.iter().any(|(.., target_pod)| matches!(target_pod, TargetPod::Primary(1..)));
        if hits_other_shard && (size != (3, 1) || !has_spare_capacity) {
            return false;
        }
        let hits_storage =
            self.faults.iter().any(|(_, fault, _)| matches!(fault, Fault::Storage | Fault::Key));
        if !self.cluster.has_journal() {
            let is_searched = size == (1, 1) || (size == (1, 2) && mode == "cache");
            return is_searched && has_spare_capacity && !hits_storage && self.gap != GAP_AFTER_FIRST_PASS;
        }
        match size {
            (_, 0) => {
                hits_storage
                    && self.faults.iter().all(|(.., target_pod)| matches!(target_pod, TargetPod::Primary(_)))
            }
            (1, 1) if has_spare_capacity && mode == "safe" => true,
            (3, 1) if !has_spare_capacity => !hits_storage && matches!(first.2, TargetPod::Replica(_)),
            _ => !hits_storage,
        }
    }
}

/// Pairs that run even when only a random sample of all pairs does. Each passes only because of one specific
/// rule in the operator, so a sample would rarely catch a regression in that rule.
const ALWAYS_SAMPLED: [&str; 9] = [
    "1x0/safe/maxclients/1.5/key",
    "1x1/fast/cut-primary/1.5/reject-replica",
    "1x1/fast/reject-primary/25.0/reject-replica",
    "1x1-full/safe/cut-replica/25.0/kill-primary",
    "3x1/safe/cut-primary/25.0/reject-leader",
    "3x1/safe/reject-leader/25.0/kill-other",
    "3x1/safe/reject-leader/25.0/kill-primary",
    "3x1/safe/reject-replica/1.5/kill-primary",
    "3x1-full/fast/cut-replica/25.0/reject-primary",
];

/// Returns all pairs, shuffled by `seed`, with the always-sampled pairs first.
pub fn shuffled_pairs(seed: u64) -> Vec<Pair> {
    let mut pairs = Vec::new();
    for (size, has_spare_capacity) in
        [((1, 0), true), ((1, 1), true), ((1, 1), false), ((1, 2), true), ((3, 1), true), ((3, 1), false)]
    {
        for cluster in
            ["safe", "fast", "cache", "unfenced"].map(|mode| Cluster { size, has_spare_capacity, mode })
        {
            for first in &FAULTS {
                for second in &FAULTS {
                    pairs.extend(GAP_TICKS.map(|gap| Pair { cluster, faults: [first, second], gap }));
                }
            }
        }
    }
    pairs.retain(Pair::is_worth_running);
    pairs.shuffle(&mut StdRng::seed_from_u64(seed));
    pairs.sort_by_cached_key(|pair| !ALWAYS_SAMPLED.contains(&pair.to_string().as_str()));
    pairs
}

/// Runs each pair on a clone of a settled world, which is built once per cluster configuration.
#[derive(Debug, Default)]
pub struct PairRunner {
    settled: BTreeMap<Cluster, World>,
}

impl PairRunner {
    /// Runs a pair until the cluster has recovered or an invariant is violated.
    pub fn run(&mut self, pair: &Pair, trace: Trace) -> RunResult {
        let mut world =
            self.settled.entry(pair.cluster).or_insert_with(|| settled_world(pair.cluster)).clone();
        world.trace = trace;
        let (mut events, second_at) = (Vec::new(), world.now + pair.gap);
        let first_seconds =
            if pair.gap == GAP_AFTER_FIRST_PASS { BRIEF_FAULT_SECONDS } else { FAULT_SECONDS };
        let times = [(world.now, first_seconds), (second_at, FAULT_SECONDS)];
        for ((_, fault, target_pod), (at, seconds)) in pair.faults.into_iter().zip(times) {
            let worker = worker_of(&world, target_pod).expect("the target Pod should be running");
            events.extend(fault.events(target_pod.clone(), worker, at, seconds));
        }
        run_events(world, sorted_with_cleanup(events, second_at + ticks((FAULT_SECONDS + 5) * 1000)))
    }
}

/// Forms a cluster with this configuration, places the operators and the journal Pod, and lets it settle.
fn settled_world(cluster: Cluster) -> World {
    let Cluster { size: (shards, replicas), has_spare_capacity, mode } = cluster;
    let mode = if mode == "cache" { "fast" } else { mode };
    let spread = if has_spare_capacity { "" } else { "strict" };
    let text = format!("cluster {shards}x{replicas} {spread}\nat 0 failover {mode}");
    let formed = run_script(&text.parse().expect("the script should parse"), Trace::default());
    assert_eq!(formed.failure, None, "{cluster:?} does not form");
    let world = formed.world;
    let primary = worker_of(&world, &TargetPod::Primary(0)).expect("shard 0 should have a primary");
    let replica = worker_of(&world, &TargetPod::Replica(0)).unwrap_or(primary % 3 + 1);
    let third = (1..=3).find(|w| ![primary, replica].contains(w)).expect("there are three workers");
    let mut actions = vec![Action::PlaceOperators(third, replica), Action::BlockClients];
    if cluster.has_journal() {
        actions.extend(
            [TransferAction::PlaceJournal(primary), TransferAction::BackUpContinuously].map(Action::Transfer),
        );
    }
    if !has_spare_capacity {
        actions.push(Action::Capacity(third, 0));
    }
    let settled = run_events(world, actions.into_iter().map(|action| (When::At(0), action)).collect());
    assert_eq!(settled.failure, None, "{cluster:?} does not settle");
    assert_ne!(
        settled.world.checks.guarantees.confirmed.is_empty(),
        cluster.has_journal(),
        "{cluster:?}: confirmed writes"
    );
    settled.world
}

fn run_events(world: World, events: Vec<(When, Action)>) -> RunResult {
    let script = Script { start: world.start.clone(), events, survivable_only: false, cleanup: 0 };
    continue_with(world, &script)
}

fn worker_of(world: &World, target_pod: &TargetPod) -> Option<u16> {
    let node = world.process(&world.find(target_pod)?)?;
    (1..=3).find(|number| worker(*number) == node.worker)
}
