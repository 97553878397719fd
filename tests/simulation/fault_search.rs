//! Exhaustively injects faults into small clusters. Every resulting state must satisfy the invariants
//! and converge to the desired state.
//!
//! `FAULTS=<n>` sets the number of consecutive faults (default 1), `STATES=<n>` limits the number of
//! states (default: no limit), and `WORLD=<shards>x<replicas>` selects one cluster size.
//!
//! A second test runs a random sample of pairs of overlapping faults. `PAIRS=<n>` sets the sample size, and
//! `SEED=<n>` selects a different sample. `WITH=<text>,<text>` keeps the pairs whose names contain every text.
//! `PAIR=<name>,<name>` runs exactly those pairs, and `LOG=1` prints their logs.

use std::io::Write as _;
use std::time::Instant;

use simulation::sim::run::pairs::{Pair, PairRunner, sampled_pairs};
use simulation::sim::run::search::{every_fault, search_states};
use simulation::sim::state::start::Start;
use simulation::sim::state::trace::Trace;

use crate::env_number;

/// The cluster sizes to search, as (shards, replicas per shard).
const CLUSTER_SIZES: [(u16, u16); 4] = [(2, 1), (3, 1), (1, 2), (2, 0)];

/// The number of pairs to draw before giving up on a filter that matches too few.
const MAX_DRAWS: usize = 1_000_000;

#[test]
fn recovers_from_any_single_fault() {
    let depth = env_number("FAULTS").unwrap_or(1);
    let max_states = env_number("STATES").unwrap_or(usize::MAX);
    let selected_world = std::env::var("WORLD").ok();
    let is_selected = |(s, r): &&(u16, u16)| selected_world.as_ref().is_none_or(|w| *w == format!("{s}x{r}"));
    std::thread::scope(|scope| {
        for (shards, replicas) in CLUSTER_SIZES.iter().filter(is_selected).copied() {
            scope.spawn(move || search_world(shards, replicas, depth, max_states));
        }
    });
}

#[test]
fn fault_pairs_preserve_invariants() {
    let pairs = selected_pairs();
    let trace = if std::env::var_os("LOG").is_some() { Trace::on() } else { Trace::default() };
    let (mut runner, mut out, mut failures) = (PairRunner::default(), std::io::stdout(), 0);
    for pair in &pairs {
        let result = runner.run(pair, trace.clone());
        write!(out, "{}", result.world.trace.text).unwrap();
        if let Some(why) = result.failure {
            writeln!(out, "{pair}: {}", why.replace('\n', " ")).unwrap();
            failures += 1;
        }
    }
    writeln!(out, "ran {} pairs", pairs.len()).unwrap();
    assert!(failures == 0, "{failures} pairs failed; see one with PAIR=<name> LOG=1");
}

fn selected_pairs() -> Vec<Pair> {
    if let Ok(names) = std::env::var("PAIR") {
        return names.split(',').map(|name| name.parse().unwrap()).collect();
    }
    let texts = std::env::var("WITH").unwrap_or_default();
    let is_selected = |pair: &Pair| texts.split(',').all(|text| pair.to_string().contains(text));
    let drawn = sampled_pairs(env_number("SEED").unwrap_or(0)).take(MAX_DRAWS);
    let pairs: Vec<Pair> = drawn.filter(is_selected).take(env_number("PAIRS").unwrap_or(150)).collect();
    assert!(!pairs.is_empty(), "no pair matches {texts:?}");
    pairs
}

fn search_world(shards: u16, replicas: u16, depth: usize, max_states: usize) {
    let began = Instant::now();
    let start = Start::new(shards, replicas, 3, 1);
    let result = search_states(&start, depth, max_states, every_fault);
    let coverage = if result.complete { "all" } else { "not all" };
    let states: Vec<String> =
        result.states.iter().enumerate().map(|(n, states)| format!("{states} after {n} faults")).collect();
    let took = began.elapsed().as_secs_f64();
    // Written directly to stdout, because the test harness captures the output of `println!`.
    let line = format!(
        "| {shards}x{replicas} | {} ({coverage}) | {} runs | {took:.1} s |\n",
        states.join(", "),
        result.runs
    );
    std::io::stdout().write_all(line.as_bytes()).unwrap();
    if let Some((path, why)) = result.failure {
        panic!("{shards}x{replicas}: {}: {why}", path.join(", "));
    }
}
