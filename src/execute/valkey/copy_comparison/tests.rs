//! Compares real servers. Server 0 is a primary, and server 2 is its replica.
//!
//! Ignored by default. To run them:
//! `VALKEY_SERVERS=/path/valkey-server[:…] cargo test --lib -- --ignored on_real_servers`.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use testkit::valkey::server_binaries;

use super::*;
use crate::execute::valkey::tests::TestCluster;
use crate::model::copy_sample::KeyDifference;
use crate::model::{NodeStep, Version};
use crate::valkey::{ConnectOptions, Connector, FredConnector};

async fn client(env: &TestCluster, i: usize) -> Box<dyn Connection> {
    FredConnector.connect(env.servers[i].addr(), &ConnectOptions::default()).await.unwrap()
}

async fn run(node: &dyn Connection, command: &str) {
    node.call(&command.split(' ').collect::<Vec<_>>()).await.unwrap();
}

async fn compare_once(env: &TestCluster, primary: usize, replica: usize) -> Outcome {
    let (replicas, required) = (vec![env.target(replica)], [env.ids[replica].clone()].into());
    env.executor.run(&NodeStep::CompareCopies { on: env.target(primary), replicas, required }).await
}

/// Repeats the comparison until it has a result. A replica may miss the timeout on a loaded machine.
async fn compare_until_conclusive(env: &TestCluster, primary: usize, replica: usize) -> Outcome {
    for _ in 0..100 {
        match compare_once(env, primary, replica).await {
            Outcome::Stale(_) => {}
            outcome => return outcome,
        }
    }
    panic!("100 comparisons in a row were inconclusive");
}

async fn count(node: &dyn Connection, counter: impl Fn(&Info) -> u64) -> u64 {
    counter(&commands::info(node, &["stats", "commandstats"]).await.unwrap())
}

/// Deletes all keys on a replica, without its primary's knowledge.
async fn flush_alone(replica: &dyn Connection) {
    run(replica, "CONFIG SET replica-read-only no").await;
    run(replica, "FLUSHALL").await;
    run(replica, "CONFIG SET replica-read-only yes").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn expiry_and_eviction_cause_no_difference_on_real_servers() {
    for program in server_binaries() {
        // The backlog counts towards `maxmemory`. A larger one would leave no room for a key to reach its expiry.
        let settings = ["--maxmemory-policy", "allkeys-random", "--repl-backlog-size", "64kb"];
        let (env, _) = TestCluster::formed(&program, &settings).await;
        let (primary, writer) = (client(&env, 0).await, client(&env, 0).await);
        let used = commands::info(primary.as_ref(), &["memory"]).await.unwrap().count("used_memory");
        run(primary.as_ref(), &format!("CONFIG SET maxmemory {}", used + (1 << 20))).await;
        let is_done = AtomicBool::new(false);
        let write = async {
            let value = "x".repeat(2000);
            for n in (0_u64..).take_while(|_| !is_done.load(Relaxed)) {
                let (lasting, expiring) = (format!("{{b}}{n}"), format!("{{b}}ttl{n}"));
                writer
                    .call_many(&[vec!["SET", &lasting, &value], vec!["SET", &expiring, "x", "PX", "5"]])
                    .await;
            }
        };
        let compare = async {
            let start_time = Instant::now();
            loop {
                assert_eq!(compare_until_conclusive(&env, 0, 2).await, Outcome::Done);
                let info = commands::info(primary.as_ref(), &["stats", "commandstats"]).await.unwrap();
                let counts =
                    [info.calls("client|pause"), info.count("evicted_keys"), info.count("expired_keys")];
                if counts.iter().all(|count| *count >= 50) {
                    break;
                }
                let is_in_time = start_time.elapsed() < Duration::from_mins(1);
                assert!(is_in_time, "too few pauses, evictions or expirations: {counts:?}");
            }
            is_done.store(true, Relaxed);
        };
        tokio::join!(write, compare);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn finds_damaged_copy_and_its_origin_on_real_servers() {
    for program in server_binaries() {
        let (env, _) = TestCluster::formed(&program, &[]).await;
        let (primary, replica) = (client(&env, 0).await, client(&env, 2).await);
        run(primary.as_ref(), "MSET {b}1 x {b}2 x").await;
        assert_eq!(compare_until_conclusive(&env, 0, 2).await, Outcome::Done);
        flush_alone(replica.as_ref()).await;
        let difference = |replica: usize, primary_keys, replica_keys, is_primary_original| {
            let replica = env.ids[replica].clone();
            Outcome::CopiesDiffer(vec![KeyDifference {
                replica,
                database: 0,
                primary_keys,
                replica_keys,
                is_primary_original,
            }])
        };
        assert_eq!(compare_until_conclusive(&env, 0, 2).await, difference(2, 2, 0, true));

        run(replica.as_ref(), "CLUSTER FAILOVER").await;
        env.wait_until("the roles are swapped", |n| n[2].online_replicas.contains(&env.servers[0].ip)).await;
        assert_eq!(compare_until_conclusive(&env, 2, 0).await, difference(0, 0, 2, false));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn lifts_only_its_own_pause_on_real_servers() {
    for program in server_binaries() {
        let (env, version) = TestCluster::formed(&program, &[]).await;
        let primary = client(&env, 0).await;
        let compare_paused =
            async || compare_while_paused(primary.as_ref(), Vec::new(), &mut Comparison::default()).await;
        let unpauses = async || count(primary.as_ref(), |info| info.calls("client|unpause")).await;
        // On a loaded machine, the pause may run out before it is lifted.
        for attempt in 0.. {
            compare_paused().await.unwrap();
            if unpauses().await == 1 {
                break;
            }
            assert!(attempt < 100, "the pause was never lifted");
        }
        if version >= Version::new(8, 1, 0) {
            run(primary.as_ref(), "CLIENT PAUSE 60000 WRITE").await;
            compare_paused().await.unwrap();
            assert_eq!(unpauses().await, 1);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn frozen_replica_causes_no_pause_on_real_servers() {
    for program in server_binaries() {
        let (env, _) = TestCluster::formed(&program, &[]).await;
        let (primary, replica) = (client(&env, 0).await, Arc::from(client(&env, 2).await));
        env.servers[2].signal("STOP");
        run(primary.as_ref(), "SET {b} x").await;
        let comparison = compare(primary.as_ref(), vec![(&env.target(2), replica)]).await.unwrap();
        env.servers[2].signal("CONT");
        assert_eq!(comparison, Comparison::default());
        assert_eq!(count(primary.as_ref(), |info| info.calls("client|pause")).await, 0);
    }
}
