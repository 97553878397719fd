//! Generates random runs with slow, flapping or broken links, during which other faults and changes occur.

use rand::seq::SliceRandom;
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha12Rng;

use crate::sim::run::passing_faults::{Fault, cleanup, sorted_with_cleanup};
use crate::sim::run::script::{Action, LinkAction, Script, TargetPod};
use crate::sim::ticks;

/// The start of the seed range for these runs.
pub const FIRST_SEED: u64 = 4_000_000_000;

/// The tick by which the cluster has formed and its continuous backup is working.
const SETTLED_TICK: i64 = 300;

/// Returns the script for a seed.
pub fn script_with_bad_links(seed: u64) -> Script {
    let rng = &mut ChaCha12Rng::seed_from_u64(seed);
    let mut script = random_cluster(seed, rng);
    let (mut events, mut at, mut end) = (Vec::new(), SETTLED_TICK, SETTLED_TICK);
    for _ in 0..rng.random_range(1..=2) {
        let mut workers = [1, 2, 3];
        workers.shuffle(rng);
        let (fault, workers) = match rng.random_range(0..3) {
            0 => (Fault::SlowLink, &workers[..1]),
            1 => (Fault::Flap(rng.random_range(12..=20)), &workers[..1]),
            _ => (Fault::Separation, &workers[..2]),
        };
        // A long fault outlasts every limit on the time of a repair.
        let seconds = if rng.random_bool(0.5) { rng.random_range(5..=60) } else { 200 };
        at += rng.random_range(1..=300);
        events.extend(fault.events(TargetPod::Primary(0), workers, at, Some(seconds)));
        end = end.max(at + ticks(seconds * 1000));
    }
    for _ in 0..rng.random_range(0..=2) {
        at += rng.random_range(1..=400);
        events.push((at, random_event(script.start.shards, rng)));
    }
    script.events.extend(sorted_with_cleanup(events, end.max(at) + ticks(5000)));
    let (cleanup_at, _) = *script.events.last().expect("the script should have events");
    let repairs = link_repairs();
    script.cleanup = cleanup().len() + repairs.len();
    script.events.extend(repairs.into_iter().map(|action| (cleanup_at, Action::Link(action))));
    script
}

/// Returns a script that forms a cluster with a continuous backup, with a load, or with neither.
fn random_cluster(seed: u64, rng: &mut ChaCha12Rng) -> Script {
    let (shards, replicas) = [(1, 1), (1, 1), (1, 2), (2, 1), (3, 1), (3, 1)][rng.random_range(0..6)];
    let mode = if rng.random_bool(0.5) { "safe" } else { "fast" };
    let (leader, journal) = (rng.random_range(1..=3), rng.random_range(1..=3));
    let standby = (leader + rng.random_range(0..2)) % 3 + 1;
    let (load, backup) = match rng.random_range(0..6) {
        0 => ("load limit 256 filled 50 values 1000 writes 1000", ""),
        1..=3 => ("", "at 15 back up continuously"),
        _ => ("", ""),
    };
    let text = format!(
        "cluster {shards}x{replicas} seed {seed}
         {load}
         at 0 failover {mode}
         at 0 journal on w{journal}
         at 10 leader on w{leader} standby on w{standby}
         {backup}"
    );
    text.parse().expect("the script should parse")
}

fn random_event(shards: u16, rng: &mut ChaCha12Rng) -> Action {
    let shard = rng.random_range(0..shards);
    match rng.random_range(0..8) {
        0 | 1 => Action::Kill(TargetPod::Primary(shard)),
        2 => Action::Kill(TargetPod::Replica(shard)),
        3 => Action::Delete(TargetPod::Primary(shard)),
        4 => Action::Evict(TargetPod::Primary(shard)),
        5 => Action::Image("valkey:10".to_owned()),
        6 => Action::Capacity(rng.random_range(1..=3), 0),
        _ => Action::LeaderExits,
    }
}

/// Returns the actions that repair every link in a three-worker cluster.
fn link_repairs() -> Vec<LinkAction> {
    let repairs = |w| [LinkAction::Fast(w), LinkAction::Steady(w), LinkAction::Rejoin(w, w % 3 + 1)];
    (1..=3).flat_map(repairs).collect()
}
