//! Tests that planning stays cheap in large clusters: the time for one plan, and how it grows with
//! the number of nodes.
//!
//! The time limits are ten times those of `benches/planner.rs`, because tests run without optimisation on
//! busy machines.

use std::time::Duration;

use testkit::large_cluster;
use valkey_cluster_operator::model::{FailureBackoff, Snapshot};
use valkey_cluster_operator::plan::plan;

const REPLICAS: u16 = 2;

/// Returns the CPU time of this thread. Other load on the machine does not count.
fn thread_cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    Duration::from_nanos(text.split_whitespace().next().unwrap().parse().unwrap())
}

/// Returns the mean CPU time of one plan over several plans.
fn mean_plan_time(snapshot: &Snapshot) -> Duration {
    const PLANS_PER_SAMPLE: u32 = 5;
    let began = thread_cpu_time();
    for _ in 0..PLANS_PER_SAMPLE {
        drop(std::hint::black_box(plan(snapshot, &FailureBackoff::default())));
    }
    thread_cpu_time().saturating_sub(began) / PLANS_PER_SAMPLE
}

/// Maximum slowdown for four times as many nodes. Linear growth gives 4, which CPU cache misses on a
/// busy machine can double. Quadratic growth gives 16.
const MAX_SLOWDOWN: f64 = 9.0;

/// Maximum number of samples. The fastest sample is used, because interference from other processes,
/// including through shared caches, can only add time.
const MAX_SAMPLES: usize = 40;

/// Returns the fastest planning time for each snapshot, stopping early once `is_acceptable` accepts both
/// times.
fn fastest_plan_times(
    small: &Snapshot,
    large: &Snapshot,
    is_acceptable: impl Fn(Duration, Duration) -> bool,
) -> (Duration, Duration) {
    let mut fastest = (mean_plan_time(small), mean_plan_time(large));
    for n in 1..MAX_SAMPLES {
        if n >= 5 && is_acceptable(fastest.0, fastest.1) {
            break;
        }
        fastest = (fastest.0.min(mean_plan_time(small)), fastest.1.min(mean_plan_time(large)));
    }
    fastest
}

#[test]
fn planning_time_is_subquadratic() {
    for (name, world, limit) in test_clusters() {
        let ratio = |small: Duration, large: Duration| large.as_secs_f64() / small.as_secs_f64();
        let is_acceptable = |small, large| ratio(small, large) < MAX_SLOWDOWN && large < limit;
        let (small, large) = fastest_plan_times(&world(125, REPLICAS), &world(500, REPLICAS), is_acceptable);
        let ratio = ratio(small, large);
        println!("{name}: {small:?} for 125 shards, {large:?} for 500, {ratio:.2} times");
        assert!(
            ratio < MAX_SLOWDOWN,
            "{name}: four times as many nodes take {ratio:.2} times as long ({small:?}, {large:?})"
        );
        assert!(large < limit, "{name}: {large:?} for 500 shards");
    }
}

#[test]
fn fixtures_produce_expected_plans() {
    let settled = plan(&large_cluster::settled(100, REPLICAS), &FailureBackoff::default());
    assert!(settled.quiet() && settled.blocked.is_empty(), "{settled}");
    let upgrading = plan(&large_cluster::upgrading(100, REPLICAS), &FailureBackoff::default()).to_string();
    assert!(upgrading.contains("spec.maxDisruptedShards is"), "{upgrading}");
    let half_dead = plan(&large_cluster::half_dead(100, REPLICAS), &FailureBackoff::default()).to_string();
    assert!(half_dead.contains("promote "), "{half_dead}");
    let joining = plan(&large_cluster::joining(100, REPLICAS), &FailureBackoff::default()).to_string();
    assert!(joining.contains("299 members do not know it yet"), "{joining}");
}

/// Builds the snapshot of a test cluster from its shard count and replicas per shard.
type SnapshotBuilder = fn(u16, u16) -> Snapshot;

/// Returns the test clusters, each with its planning time limit at 500 shards. The `joining` limit is
/// higher because each new member must be introduced to every node, so one plan lists 180,000 node names.
fn test_clusters() -> [(&'static str, SnapshotBuilder, Duration); 4] {
    let (default_limit, joining_limit) = (Duration::from_millis(200), Duration::from_secs(1));
    [
        ("settled", large_cluster::settled, default_limit),
        ("upgrading", large_cluster::upgrading, default_limit),
        ("half dead", large_cluster::half_dead, default_limit),
        ("joining", large_cluster::joining, joining_limit),
    ]
}
