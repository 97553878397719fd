//! Benchmarks a single planning pass (`just bench`). Dependencies use the same build settings as the
//! tests, so they are only compiled once.
//!
//! Targets, with three copies of each shard: 3 ms for 100 shards, 20 ms for 500, and growth no worse
//! than n log n. When 125 members join concurrently, the plan itself contains an entry for each pair of
//! nodes. A pass that evaluates the load balance of 500 shards may take 50 ms.
#![allow(missing_docs, reason = "a benchmark")]

use testkit::large_cluster;
use testkit::plan_world::change_world;
use valkey_cluster_operator::model::{FailureBackoff, Plan, SLOTS, Snapshot};
use valkey_cluster_operator::plan::plan;

const SHARDS: [u16; 3] = [100, 500, 1000];
const REPLICAS: u16 = 2;

fn main() {
    divan::main();
}

fn run(bencher: divan::Bencher<'_, '_>, snapshot: &Snapshot) {
    bencher.bench(|| -> Plan { plan(divan::black_box(snapshot), &FailureBackoff::default()) });
}

#[divan::bench(args = SHARDS)]
fn settled(bencher: divan::Bencher<'_, '_>, shards: u16) {
    run(bencher, &large_cluster::settled(shards, REPLICAS));
}

#[divan::bench(args = SHARDS)]
fn upgrading(bencher: divan::Bencher<'_, '_>, shards: u16) {
    run(bencher, &large_cluster::upgrading(shards, REPLICAS));
}

#[divan::bench(args = SHARDS)]
fn half_dead(bencher: divan::Bencher<'_, '_>, shards: u16) {
    run(bencher, &large_cluster::half_dead(shards, REPLICAS));
}

#[divan::bench(args = SHARDS)]
fn joining(bencher: divan::Bencher<'_, '_>, shards: u16) {
    run(bencher, &large_cluster::joining(shards, REPLICAS));
}

/// Returns a settled cluster with `spec.balance` set and the changes in `lines` applied. The first
/// tenth of the slots is three times as busy as the rest.
fn unbalanced(shards: u16, lines: &[&str]) -> Snapshot {
    let weight =
        |slot: u16| (500 + u64::from(slot) * 7919 % 1000) * if slot < SLOTS / 10 { 3000 } else { 1000 };
    let weights: Vec<String> = (0..SLOTS).map(|slot| format!("{slot}={}", weight(slot))).collect();
    let weights = format!("load weights {}", weights.join(" "));
    let base_lines = ["balance by=Traffic", "all nodes data=32000", &weights, "load bytes 0-16383=1000"];
    let mut snapshot = large_cluster::settled(shards, REPLICAS);
    assert_eq!(change_world(&mut snapshot, &[&base_lines, lines].concat()), Ok(()));
    snapshot
}

#[divan::bench(args = SHARDS)]
fn balancing(bencher: divan::Bencher<'_, '_>, shards: u16) {
    let snapshot = unbalanced(shards, &[]);
    assert!(plan(&snapshot, &FailureBackoff::default()).balance_record.is_some(), "a round is due");
    run(bencher, &snapshot);
}

/// No shard has free memory, so each busy shard tries every other shard as a target without success,
/// then repeats the search ignoring memory.
#[divan::bench(args = SHARDS)]
fn balancing_without_room(bencher: divan::Bencher<'_, '_>, shards: u16) {
    run(bencher, &unbalanced(shards, &["all nodes used=32000 limit=32000"]));
}
