//! Runs a pair of faults.
//!
//! The backup journal's Pod runs on the worker of shard 0's primary, and the standby operator on the worker of its
//! replica. The leading operator runs on the third worker, along with shard 2's primary. Clients block in `BLPOP`
//! throughout, and the operators keep to the real requeue delays.

use std::collections::BTreeMap;

use super::{Change, Cluster, Hit, Pair, Victim, Workers};
use crate::sim::faults::worker;
use crate::sim::run::passing_faults::{Fault, sorted_with_cleanup};
use crate::sim::run::script::{Action, Script, TargetPod, TransferAction, When};
use crate::sim::run::{QUIET_TICKS, RunResult, continue_with, finish_run, run_script};
use crate::sim::state::trace::Trace;
use crate::sim::ticks;
use crate::sim::world::World;

/// The gap that ends right after the operator's first pass, in ticks.
pub(super) const GAP_AFTER_FIRST_PASS: i64 = 2;
/// The gap that ends after `repl-timeout`, in ticks.
pub(super) const LONGEST_GAP: i64 = 250;

/// Each fault's duration in seconds. Long enough for both faults to overlap even with the longest gap.
const FAULT_SECONDS: i64 = 32;

/// The first fault's duration in seconds when the gap is [`GAP_AFTER_FIRST_PASS`]. The node that it hit then
/// recovers while the second fault is still delaying the operator's reaction.
const BRIEF_FAULT_SECONDS: i64 = 3;

/// How long a cluster may take to recover despite a fault that never heals, in milliseconds.
const RECOVERY_MS: i64 = 120_000;
/// How much longer it may take if it waits for a timeout, such as that of a rewind, in milliseconds.
const SLOW_RECOVERY_MS: i64 = 300_000;

/// How long a bad link that never heals is watched, in milliseconds.
const BAD_LINK_MS: i64 = 150_000;

/// Runs each pair on a clone of a world that is built once per cluster, change and stage.
#[derive(Debug, Default)]
pub struct PairRunner {
    settled: BTreeMap<Cluster, World>,
    stages: BTreeMap<(Cluster, Change), Vec<World>>,
}

impl PairRunner {
    /// Runs a pair until the cluster has recovered or an invariant is violated.
    pub fn run(&mut self, pair: &Pair, trace: Trace) -> RunResult {
        let mut world = self.starting_world(pair).clone();
        world.trace = trace;
        let second_at = world.now + pair.gap;
        let first_seconds =
            if pair.gap == GAP_AFTER_FIRST_PASS { BRIEF_FAULT_SECONDS } else { FAULT_SECONDS };
        let [first, second] = pair.hits;
        let mut events = events_of(&world, pair, first, (world.now, first_seconds));
        events.extend(events_of(&world, pair, second, (second_at, FAULT_SECONDS)));
        if pair.hits.iter().any(|hit| hit.never_heals || hit.fault.1 == Fault::Vanish) {
            events.sort_by_key(|(tick, _)| *tick);
            let faults = pair.hits.iter().filter(|hit| hit.fault.1 != Fault::None).count();
            return run_without_healing(world, &events, faults);
        }
        run_events(world, sorted_with_cleanup(events, second_at + ticks((FAULT_SECONDS + 5) * 1000)))
    }

    fn starting_world(&mut self, pair: &Pair) -> &World {
        let settled = self.settled.entry(pair.cluster).or_insert_with(|| settled_world(pair.cluster));
        let Some((change, stage)) = pair.change else { return settled };
        let stages = self.stages.entry((pair.cluster, change)).or_insert_with(|| stages_of(settled, change));
        &stages[stage % stages.len()]
    }
}

/// Returns the events of a fault that starts at this tick and lasts this many seconds, unless it never heals.
fn events_of(world: &World, pair: &Pair, hit: Hit, (at, seconds): (i64, i64)) -> Vec<(i64, Action)> {
    let (_, fault, victim) = *hit.fault;
    let is_scaling_in = matches!(pair.change, Some((Change::ScaleIn, _)));
    let target_pod = match victim {
        Victim::Primary(shard) => TargetPod::Primary(shard),
        Victim::Replica => TargetPod::Replica(0),
        Victim::Leader => TargetPod::Primary(0),
        Victim::LastPrimary => TargetPod::Primary(pair.cluster.size.0 - u16::from(is_scaling_in)),
    };
    let zone_of = |number| world.kube.workers[&worker(number)].worker.zone.as_ref();
    let own = match victim {
        Victim::Leader => (1..=3).find(|number| world.processes[0].worker == Some(worker(*number))),
        _ => worker_of(world, &target_pod),
    };
    let own = own.unwrap_or(1);
    let shares_fate =
        |other: &u16| *other == own || (zone_of(own).is_some() && zone_of(own) == zone_of(*other));
    let workers: Vec<u16> = if fault == Fault::Separation {
        let primary = worker_of(world, &TargetPod::Primary(0)).filter(|primary| *primary != own);
        vec![primary.unwrap_or(own % 3 + 1), own]
    } else {
        (1..=3).filter(shares_fate).collect()
    };
    fault.events(target_pod, &workers, at, (!hit.never_heals).then_some(seconds))
}

/// Applies the events, and then waits for the cluster to recover although a fault remains. `faults` counts all
/// injected faults.
fn run_without_healing(mut world: World, events: &[(i64, Action)], faults: usize) -> RunResult {
    world.checks.guarantees.had_new_primary_at_fault = world.has_new_primary();
    for (at, action) in events {
        while world.now < *at {
            world.advance();
        }
        world.apply_action(action, false);
    }
    endure_bad_links(&mut world);
    await_recovery(&mut world, RECOVERY_MS);
    if world.unlisted_wait(faults).is_some() {
        await_recovery(&mut world, SLOW_RECOVERY_MS);
    }
    let violation = world.checks.first_violation.clone().map(|(_, why)| why);
    let failure = violation.or_else(|| world.unlisted_wait(faults));
    finish_run(world, failure)
}

/// Advances for long enough to check the repairs around a bad link, which needs no outage to do harm. Then ends
/// the flapping, because no cluster serves without interruption while it lasts.
fn endure_bad_links(world: &mut World) {
    let deadline = world.now + ticks(BAD_LINK_MS);
    while !world.valkey.bad_links.is_empty() && world.now < deadline && world.checks.first_violation.is_none()
    {
        world.advance();
    }
    for number in 1..=3 {
        world.stop_flapping(&worker(number));
    }
}

/// Advances until the cluster has served for a while, for at most this many milliseconds.
fn await_recovery(world: &mut World, limit_ms: i64) {
    let (deadline, mut down_at) = (world.now + ticks(limit_ms), world.now);
    while world.now < deadline
        && world.now - down_at < 2 * QUIET_TICKS
        && world.checks.first_violation.is_none()
    {
        world.advance();
        if world.outage().is_some() {
            down_at = world.now;
        }
    }
}

/// Runs a change without faults, and returns the world after each tick in which a member, a role, a slot's owner,
/// a migration or a rewind has changed.
fn stages_of(settled: &World, change: Change) -> Vec<World> {
    let mut world = settled.clone();
    let shards = world.resource.desired.shards;
    let action = match change {
        Change::Update => Action::Image("valkey:10".to_owned()),
        Change::Drain => {
            Action::Drain(worker_of(&world, &TargetPod::Primary(0)).expect("a primary should run"))
        }
        Change::ScaleOut => Action::Shards(shards + 1),
        Change::ScaleIn => Action::Shards(shards - 1),
        Change::Rewind => Action::Transfer(TransferAction::Rewind(5)),
    };
    world.apply_action(&action, false);
    let (mut stages, mut last_state, mut changed_at) = (Vec::new(), String::new(), world.now);
    while world.now - changed_at < 2 * QUIET_TICKS {
        world.advance();
        let rewind = world.resource.status.as_ref().and_then(|status| Some(status.rewind.as_ref()?.phase));
        let state = format!("{} {} {rewind:?}", world.state_text(), world.valkey.migrations.len());
        if state != last_state {
            (last_state, changed_at) = (state, world.now);
            stages.push(world.clone());
        }
    }
    assert_eq!(world.checks.first_violation, None, "{change:?} fails without a fault");
    stages
}

/// Forms a cluster with this configuration, places the operators and the journal Pod, and lets it settle.
fn settled_world(cluster: Cluster) -> World {
    let Cluster { size: (shards, replicas), workers, mode } = cluster;
    let mode = match mode {
        "cache" => "fast",
        "rare-pings" => "safe\nat 0 config cluster-ping-interval=0",
        mode => mode,
    };
    let options = match workers {
        Workers::Spare => "",
        Workers::Full => "strict",
        Workers::Zones => "zones 2",
    };
    let text = format!("cluster {shards}x{replicas} {options}\nat 0 failover {mode}");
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
    if workers == Workers::Full {
        actions.push(Action::Capacity(third, 0));
    }
    let mut settled = run_events(world, actions.into_iter().map(|action| (When::At(0), action)).collect());
    assert_eq!(settled.failure, None, "{cluster:?} does not settle");
    assert_ne!(
        settled.world.checks.guarantees.confirmed.is_empty(),
        cluster.has_journal(),
        "{cluster:?}: confirmed writes"
    );
    // A pair at rest starts with the idle ping interval, and a pair in a change mostly with the short one.
    let idle_ms = if cluster.mode == "safe" { 800 } else { 3000 };
    let mut nodes = settled.world.valkey.nodes.values();
    assert!(nodes.all(|node| node.ping_interval_ms() == idle_ms), "{cluster:?} does not ping rarely");
    settled.world.has_real_schedule = true;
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
