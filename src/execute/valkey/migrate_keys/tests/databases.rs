//! Tests slot migration on real servers with keys in several databases, and with read commands that are
//! replicated (`PFCOUNT`).
//!
//! Ignored by default. To run them:
//! `VALKEY_SERVERS=/path/valkey-server[:…] cargo test --lib -- --ignored on_real_servers`.

use std::process::Command;
use std::time::{Duration, Instant};

use testkit::valkey::server_binaries;

use crate::execute::valkey::tests::TestCluster;
use crate::model::{MigrationState, NodeStep, Slots};
use crate::valkey::{ConnectOptions, Connection, Connector, FredConnector};

/// Keys per database in the slot that moves.
const KEYS: usize = 500;
/// The slot of the hash tag `{b}`.
const SLOT: &str = "3300";

/// Returns the binaries for Valkey 9.0 and later. Older versions have only one database in cluster
/// mode, and no atomic slot migration.
fn valkey_9_binaries() -> Vec<String> {
    let is_new = |program: &String| {
        let output = Command::new(program).arg("--version").output().unwrap().stdout;
        !String::from_utf8(output).unwrap().contains("v=8")
    };
    let found: Vec<String> = server_binaries().into_iter().filter(is_new).collect();
    assert!(!found.is_empty(), "VALKEY_SERVERS should include version 9.0 or later");
    found
}

async fn client(w: &TestCluster, i: usize, database: &str) -> Box<dyn Connection> {
    let node = FredConnector.connect(w.servers[i].addr(), &ConnectOptions::default()).await.unwrap();
    node.call(&["SELECT", database]).await.unwrap().ok().unwrap();
    node
}

async fn write(w: &TestCluster, database: &str) {
    let names: Vec<String> = (0..KEYS).map(|n| format!("{{b}}{n}")).collect();
    let burst: Vec<Vec<&str>> = names.iter().map(|n| vec!["SET", n, database]).collect();
    assert!(client(w, 0, database).await.call_many(&burst).await.iter().all(Result::is_ok));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn migrates_all_databases_on_real_servers() {
    for program in valkey_9_binaries() {
        let (w, _) = TestCluster::formed(&program, &["--cluster-databases", "16"]).await;
        for database in ["0", "5", "11"] {
            write(&w, database).await;
        }
        // Simulate a migration started by another tool that only handles one database.
        let (source_node, target_node) = (client(&w, 0, "0").await, client(&w, 1, "0").await);
        let setslot = |word, id: usize| ["CLUSTER", "SETSLOT", SLOT, word, w.ids[id].as_str()];
        target_node.call(&setslot("IMPORTING", 0)).await.unwrap().ok().unwrap();
        source_node.call(&setslot("MIGRATING", 1)).await.unwrap().ok().unwrap();
        let slots: Slots = SLOT.parse().unwrap();
        let arrived = |n: &[crate::model::NodeReport]| slots.is_subset(n[1].slots());
        for _ in 0..20 {
            w.run_ok(NodeStep::MigrateSlotsByKey { on: w.target(0), to: w.target(1), slots: slots.clone() })
                .await;
            if arrived(&w.wait_until("four nodes respond", |n| n.len() == 4).await) {
                break;
            }
        }
        assert_has_all_keys(&w, 1, 3).await;
        // Migrate back with `MigrateSlots`, which must fall back to key-by-key migration because
        // several databases have keys.
        for _ in 0..20 {
            w.run_ok(NodeStep::MigrateSlots { on: w.target(1), to: w.target(0), slots: slots.clone() }).await;
            if slots.is_subset(w.wait_until("four nodes respond", |n| n.len() == 4).await[0].slots()) {
                break;
            }
            w.run_ok(NodeStep::MigrateSlotsByKey { on: w.target(1), to: w.target(0), slots: slots.clone() })
                .await;
        }
        assert_has_all_keys(&w, 0, 2).await;
    }
}

/// Checks that the server and its replica have all keys, each in its database.
async fn assert_has_all_keys(w: &TestCluster, primary: usize, replica: usize) {
    let total_keys = 3 * KEYS as u64;
    w.wait_until("the primary and its replica have all keys", |n| {
        n[primary].keys == total_keys && n[replica].keys == total_keys && n[primary].open_slots.is_empty()
    })
    .await;
    for database in ["0", "5", "11"] {
        let node = client(w, primary, database).await;
        for key in ["{b}0", "{b}499"] {
            assert_eq!(node.call(&["GET", key]).await.unwrap().text().unwrap(), database);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn migrates_during_pfcount_on_real_servers() {
    for program in valkey_9_binaries() {
        let (w, _) = TestCluster::formed(&program, &[]).await;
        write(&w, "0").await;
        let node = client(&w, 0, "0").await;
        // Makes the snapshot slow.
        node.call(&["CONFIG", "SET", "rdb-key-save-delay", "1000"]).await.unwrap().ok().unwrap();
        node.call(&["PFADD", "{b}", "0"]).await.unwrap();
        w.run_ok(NodeStep::MigrateSlots { on: w.target(0), to: w.target(1), slots: SLOT.parse().unwrap() })
            .await;
        let (start_time, mut counted) = (Instant::now(), 0);
        while node.call(&["PFADD", "{b}", &counted.to_string()]).await.is_ok() {
            counted += usize::from(node.call(&["PFCOUNT", "{b}"]).await.is_ok());
            assert!(start_time.elapsed() < Duration::from_secs(20), "the slot has not moved");
        }
        let nodes = w
            .wait_until("the migration has ended", |n| {
                n[0].slot_migrations.iter().all(|j| j.state != MigrationState::Running)
            })
            .await;
        assert_eq!(
            nodes[0].slot_migrations.first().map(|j| j.state),
            Some(MigrationState::Done),
            "{:?}",
            nodes[0].slot_migrations
        );
        assert!(counted > 1, "no PFCOUNT ran during the migration");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn rolls_back_all_databases_on_real_servers() {
    for program in valkey_9_binaries() {
        let (w, _) = TestCluster::formed(&program, &["--cluster-databases", "16"]).await;
        for database in ["0", "5", "11"] {
            write(&w, database).await;
        }
        let setslot = |word, id: usize| ["CLUSTER", "SETSLOT", SLOT, word, w.ids[id].as_str()];
        client(&w, 1, "0").await.call(&setslot("IMPORTING", 0)).await.unwrap().ok().unwrap();
        client(&w, 0, "0").await.call(&setslot("MIGRATING", 1)).await.unwrap().ok().unwrap();
        let target = w.servers[1].addr();
        let (host, port) = (target.ip().to_string(), target.port().to_string());
        for (database, key) in [("0", "{b}0"), ("5", "{b}499"), ("11", "{b}0")] {
            let source = client(&w, 0, database).await;
            source.call(&["MIGRATE", &host, &port, key, database, "5000"]).await.unwrap().ok().unwrap();
        }
        let slots = SLOT.parse().unwrap();
        w.run_ok(NodeStep::RollBackSlots { on: w.target(0), to: w.target(1), slots, max_bytes: 1 << 20 })
            .await;
        assert_has_all_keys(&w, 0, 2).await;
        w.wait_until("the target is empty", |n| n[1].keys + n[3].keys == 0).await;
    }
}
