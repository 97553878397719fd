//! Tests slot migration on real servers with several databases, with an eviction policy, and with read commands that
//! are replicated (`PFCOUNT`). Servers 0 and 1 are primaries, and 2 and 3 are their replicas.
//!
//! Ignored by default. To run them:
//! `VALKEY_SERVERS=/path/valkey-server[:…] cargo test --lib -- --ignored on_real_servers`.

use std::process::Command;
use std::time::{Duration, Instant};

use testkit::valkey::server_binaries;

use crate::execute::valkey::tests::TestCluster;
use crate::model::{MigrationState, NodeStep, Outcome, Slots};
use crate::valkey::{ConnectOptions, Connection, Connector, FredConnector};

/// Keys per database in the slot that moves.
const KEYS_PER_DATABASE: usize = 500;
/// The slot of the hash tag `{b}`.
const SLOT: &str = "3300";

/// Returns the binaries for Valkey 9.0 and later. Older versions have only one database in cluster
/// mode, and no atomic slot migration.
fn valkey_9_binaries() -> Vec<String> {
    let is_valkey_9 = |program: &String| {
        let output = Command::new(program).arg("--version").output().unwrap().stdout;
        !String::from_utf8(output).unwrap().contains("v=8")
    };
    let binaries: Vec<String> = server_binaries().into_iter().filter(is_valkey_9).collect();
    assert!(!binaries.is_empty(), "VALKEY_SERVERS should include version 9.0 or later");
    binaries
}

async fn client(env: &TestCluster, i: usize, database: &str) -> Box<dyn Connection> {
    let node = FredConnector.connect(env.servers[i].addr(), &ConnectOptions::default()).await.unwrap();
    node.call(&["SELECT", database]).await.unwrap().ok().unwrap();
    node
}

/// Writes keys to one database on server 0. Each key's value is the database number.
async fn write_keys(env: &TestCluster, database: &str) {
    let names: Vec<String> = (0..KEYS_PER_DATABASE).map(|n| format!("{{b}}{n}")).collect();
    let burst: Vec<Vec<&str>> = names.iter().map(|n| vec!["SET", n, database]).collect();
    assert!(client(env, 0, database).await.call_many(&burst).await.iter().all(Result::is_ok));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn migrates_all_databases_on_real_servers() {
    for program in valkey_9_binaries() {
        let (env, _) = TestCluster::formed(&program, &["--cluster-databases", "16"]).await;
        for database in ["0", "5", "11"] {
            write_keys(&env, database).await;
        }
        // Simulate a migration started by another tool that only handles one database.
        let (source_node, target_node) = (client(&env, 0, "0").await, client(&env, 1, "0").await);
        let setslot = |state, id: usize| ["CLUSTER", "SETSLOT", SLOT, state, env.ids[id].as_str()];
        target_node.call(&setslot("IMPORTING", 0)).await.unwrap().ok().unwrap();
        source_node.call(&setslot("MIGRATING", 1)).await.unwrap().ok().unwrap();
        let slots: Slots = SLOT.parse().unwrap();
        let has_slot_moved = |n: &[crate::model::NodeReport]| slots.is_subset(n[1].slots());
        for _ in 0..20 {
            env.run_ok(NodeStep::MigrateSlotsByKey {
                on: env.target(0),
                to: env.target(1),
                slots: slots.clone(),
            })
            .await;
            if has_slot_moved(&env.wait_until("four nodes respond", |n| n.len() == 4).await) {
                break;
            }
        }
        assert_has_all_keys(&env, 1, 3).await;
    }
}

/// Asserts that a step is skipped for this reason.
async fn assert_skipped(env: &TestCluster, step: &NodeStep, reason: &str) {
    match env.executor.run(step).await {
        Outcome::Stale(why) if why.contains(reason) => {}
        other => panic!("{step}: expected Stale with {reason:?}, got {other:?}"),
    }
}

fn atomic_migration(env: &TestCluster) -> NodeStep {
    NodeStep::MigrateSlots { on: env.target(0), to: env.target(1), slots: SLOT.parse().unwrap() }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn empty_second_database_prevents_atomic_migration_on_real_servers() {
    for program in valkey_9_binaries() {
        let (env, _) = TestCluster::formed(&program, &["--cluster-databases", "2"]).await;
        write_keys(&env, "0").await;
        assert_skipped(&env, &atomic_migration(&env), "several databases").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn eviction_policy_and_atomic_import_exclude_each_other_on_real_servers() {
    for program in valkey_9_binaries() {
        let (env, _) = TestCluster::formed(&program, &[]).await;
        write_keys(&env, "0").await;
        let set_policy = |policy: &str| NodeStep::Configure {
            on: env.target(1),
            settings: [("maxmemory-policy".to_owned(), policy.to_owned())].into(),
            only_empty: false,
        };
        env.run_ok(set_policy("volatile-lru")).await;
        assert_skipped(&env, &atomic_migration(&env), "may evict keys").await;
        env.run_ok(set_policy("noeviction")).await;
        // At a second per key, the import lasts until it is cancelled.
        let source = client(&env, 0, "0").await;
        source.call(&["CONFIG", "SET", "rdb-key-save-delay", "1000000"]).await.unwrap().ok().unwrap();
        env.run_ok(atomic_migration(&env)).await;
        env.wait_until("the import has started", |n| n[1].runs_slot_migration()).await;
        assert_skipped(&env, &set_policy("allkeys-lru"), "must not evict keys").await;
        source.call(&["CLUSTER", "CANCELSLOTMIGRATIONS"]).await.unwrap().ok().unwrap();
        env.wait_until("the import has ended", |n| !n[1].runs_slot_migration()).await;
        env.run_ok(set_policy("allkeys-lru")).await;
    }
}

/// Checks that the server and its replica have all keys, each in its database.
async fn assert_has_all_keys(env: &TestCluster, primary: usize, replica: usize) {
    let total_keys = 3 * KEYS_PER_DATABASE as u64;
    env.wait_until("the primary and its replica have all keys", |n| {
        n[primary].keys == total_keys && n[replica].keys == total_keys && n[primary].open_slots.is_empty()
    })
    .await;
    for database in ["0", "5", "11"] {
        let node = client(env, primary, database).await;
        for key in ["{b}0", "{b}499"] {
            assert_eq!(node.call(&["GET", key]).await.unwrap().text().unwrap(), database);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn migrates_during_pfcount_on_real_servers() {
    for program in valkey_9_binaries() {
        let (env, _) = TestCluster::formed(&program, &[]).await;
        write_keys(&env, "0").await;
        let node = client(&env, 0, "0").await;
        // Slow down the migration's snapshot, so that the `PFCOUNT` calls overlap with it.
        node.call(&["CONFIG", "SET", "rdb-key-save-delay", "1000"]).await.unwrap().ok().unwrap();
        node.call(&["PFADD", "{b}", "0"]).await.unwrap();
        env.run_ok(NodeStep::MigrateSlots {
            on: env.target(0),
            to: env.target(1),
            slots: SLOT.parse().unwrap(),
        })
        .await;
        let (start_time, mut pfcount_calls) = (Instant::now(), 0);
        while node.call(&["PFADD", "{b}", &pfcount_calls.to_string()]).await.is_ok() {
            pfcount_calls += usize::from(node.call(&["PFCOUNT", "{b}"]).await.is_ok());
            assert!(start_time.elapsed() < Duration::from_secs(20), "the slot has not moved");
        }
        let nodes = env
            .wait_until("the migration has ended", |n| {
                n[0].slot_migrations.iter().all(|migration| migration.state != MigrationState::Running)
            })
            .await;
        assert_eq!(
            nodes[0].slot_migrations.first().map(|migration| migration.state),
            Some(MigrationState::Done),
            "{:?}",
            nodes[0].slot_migrations
        );
        assert!(pfcount_calls > 1, "no PFCOUNT ran during the migration");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn rolls_back_all_databases_on_real_servers() {
    for program in valkey_9_binaries() {
        let (env, _) = TestCluster::formed(&program, &["--cluster-databases", "16"]).await;
        for database in ["0", "5", "11"] {
            write_keys(&env, database).await;
        }
        let setslot = |state, id: usize| ["CLUSTER", "SETSLOT", SLOT, state, env.ids[id].as_str()];
        client(&env, 1, "0").await.call(&setslot("IMPORTING", 0)).await.unwrap().ok().unwrap();
        client(&env, 0, "0").await.call(&setslot("MIGRATING", 1)).await.unwrap().ok().unwrap();
        let target = env.servers[1].addr();
        let (host, port) = (target.ip().to_string(), target.port().to_string());
        for (database, key) in [("0", "{b}0"), ("5", "{b}499"), ("11", "{b}0")] {
            let source = client(&env, 0, database).await;
            source.call(&["MIGRATE", &host, &port, key, database, "5000"]).await.unwrap().ok().unwrap();
        }
        let slots = SLOT.parse().unwrap();
        env.run_ok(NodeStep::RollBackSlots {
            on: env.target(0),
            to: env.target(1),
            slots,
            max_bytes: 1 << 20,
        })
        .await;
        assert_has_all_keys(&env, 0, 2).await;
        env.wait_until("the target is empty", |n| n[1].keys + n[3].keys == 0).await;
    }
}
