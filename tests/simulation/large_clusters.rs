//! Simulates an upgrade, a scale-out and a zone outage in clusters larger than those of the random
//! runs. As in a real large cluster, the operator fetches `CLUSTER NODES` from only a sample of the nodes.
//! `SHARDS=<n>` sets the size.
//!
//! The simulation checks its invariants, including the disruption budget, and the final state.
//! `planner_cost.rs` and `benches/planner.rs` cover single plans for hundreds of shards.

use simulation::sim::run::run_script;
use simulation::sim::run::script::Script;
use simulation::sim::state::trace::Trace;

use crate::env_number;

/// Returns the number of shards. The default is small, because the cost of simulating gossip grows at least
/// quadratically with the number of nodes.
fn shards() -> u16 {
    env_number("SHARDS").unwrap_or(12)
}

/// Forms a cluster with one worker node per shard in three zones, and then runs the events. In the script, `brief`
/// turns on the sampling, and a `quiet` event waits until the operator is idle.
fn assert_converges(replicas: u16, events: &str) {
    let shards = shards();
    let text = format!("cluster {shards}x{replicas} workers {shards} zones 3 brief\n{events}");
    let script: Script = text.parse().unwrap();
    assert_eq!(run_script(&script, Trace::default()).failure, None, "{text}");
}

#[test]
fn upgrade_stays_within_budget() {
    assert_converges(1, &format!("at 0 max-disrupted {}\nquiet image valkey:10", shards().div_ceil(4)));
}

#[test]
fn scale_out_spreads_slots() {
    assert_converges(1, &format!("quiet shards {}", shards() + shards().div_ceil(5)));
}

#[test]
fn recovers_from_zone_outage() {
    let first_zone = (1..=shards()).step_by(3);
    let events: Vec<String> = first_zone.map(|worker| format!("at 30 power-off w{worker}")).collect();
    assert_converges(2, &events.join("\n"));
}
