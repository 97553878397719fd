//! Tests how fast the operator forms a cluster on each Valkey version, and that it replaces a lost
//! replica. The result is verified by the cluster checker, which shares no code with the operator.
//!
//! `SUITE=full VALKEY_SERVERS=… cargo test --test real_valkey formation -- --ignored --nocapture`
//! measures the median of 20 formations.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use kube::ResourceExt;
use ledger::cluster_check::{ClusterCheck, Expected};
use ledger::resp::{Access, Connection};
use simulation::sim::run::script::TargetPod;
use testkit::suite::{is_full_suite, time_slack};
use testkit::valkey::binaries_by_version;
use valkey_cluster_operator::model::Version;
use valkey_cluster_operator::model::node_timeout::NODE_TIMEOUT_MS;

use crate::world::World;

/// Maximum time from operator startup to a formed cluster, excluding Valkey's own startup delay.
const MAX_FORMATION_TIME: Duration = Duration::from_secs(1);
/// How long the servers run before formation. Valkey waits 2 s after startup before serving as a
/// primary.
const WARM_UP: Duration = Duration::from_secs(3);
/// Timeout for each wait, generous enough for a busy machine.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);
/// Three shards with one replica each.
const MEMBERS: usize = 6;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn forms_quickly_and_replaces_lost_replica() {
    let _serial = crate::SERIAL.lock().await;
    for version in binaries_by_version().into_keys() {
        let mut times = Vec::new();
        for _ in 0..if is_full_suite() { 20 } else { 1 } {
            let mut world = unformed_cluster(version).await;
            let began = Instant::now();
            world.set_operators(1);
            wait_until_formed(&mut world).await;
            times.push(began.elapsed());
            wait_until_settled(&mut world, began).await;
            assert_no_error_replies(&world).await;
            kill_and_replace_replica(&mut world).await;
        }
        times.sort();
        let median = times[times.len() / 2];
        println!("Valkey {version}: formed after {:.2} s", median.as_secs_f64());
        assert!(median <= MAX_FORMATION_TIME * time_slack(), "Valkey {version}: formed after {median:?}");
    }
}

/// Returns a world with running but unconfigured servers, and no operator.
async fn unformed_cluster(version: Version) -> World {
    let mut world = World::three_shards(version);
    let began = Instant::now();
    // Let the operator create the Pods, then stop it. The simulated kubelets only start servers in
    // `world.tick()`, so the operator sees none running.
    while world.pods().len() < MEMBERS || world.plans().is_empty() {
        assert!(began.elapsed() < WAIT_TIMEOUT, "the Pods were not created:\n{}", world.plan_log());
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    world.set_operators(0);
    while world.machines.running().len() < MEMBERS {
        assert!(began.elapsed() < WAIT_TIMEOUT, "the servers have not started:\n{}", world.plan_log());
        world.tick().await;
    }
    tokio::time::sleep(WARM_UP).await;
    world
}

/// Checks that the operator has caused no error reply. The clients cause redirects, and are refused during formation.
async fn assert_no_error_replies(world: &World) {
    for (_, addr) in world.machines.running() {
        let mut node = Connection::open(&Access::default(), addr, WAIT_TIMEOUT).await.unwrap();
        let reply = node.call(&["INFO", "errorstats"], WAIT_TIMEOUT).await.unwrap();
        let counters = reply.text().unwrap().lines().filter_map(|line| line.strip_prefix("errorstat_"));
        let is_for_client =
            |counter: &&str| counter.starts_with("MOVED:") || counter.starts_with("CLUSTERDOWN:");
        let errors: Vec<&str> = counters.filter(|counter| !is_for_client(counter)).collect();
        assert!(errors.is_empty(), "{addr} has replied {errors:?}");
    }
}

/// Kills a replica, force-deletes its Pod and waits for the replacement.
async fn kill_and_replace_replica(world: &mut World) {
    let replica = world.find(&TargetPod::Replica(0)).await.unwrap();
    let killed_at = Instant::now();
    world.machines.kill(&BTreeSet::from([replica.uid().unwrap()]));
    world.user.delete(&replica, true).await;
    wait_until_formed(world).await;
    wait_until_settled(world, killed_at).await;
}

/// Waits until the nodes themselves report a complete cluster with the expected node timeout.
async fn wait_until_formed(world: &mut World) {
    let expected =
        Expected { shards: Some(3), replicas: Some(1), node_timeout_ms: Some(NODE_TIMEOUT_MS.into()) };
    let began = Instant::now();
    loop {
        let nodes: Vec<SocketAddr> = world.machines.running().into_iter().map(|(_, addr)| addr).collect();
        let problems = ClusterCheck::run(&Access::default(), &nodes).await.problems_against(&expected);
        if problems.is_empty() {
            return;
        }
        assert!(began.elapsed() < WAIT_TIMEOUT, "{}\n{}", problems.join("; "), world.plan_log());
        world.tick().await;
    }
}

/// Waits until the operator has nothing left to do, and nothing is blocked.
async fn wait_until_settled(world: &mut World, since: Instant) {
    world.settle(since).await;
    assert!(since.elapsed() < WAIT_TIMEOUT, "settled after {:?}:\n{}", since.elapsed(), world.plan_log());
    let plan = world.plans().pop().unwrap();
    assert!(!plan.lines().any(|line| line.starts_with("blocked ")), "{plan}");
}
