//! Tests slot migration between real servers: atomic where supported, and key by key otherwise. Every key must
//! arrive, including keys with binary names. Servers 0 and 1 are the source and target primaries, and 2 and 3
//! are their replicas.
//!
//! Ignored by default. To run them:
//! `VALKEY_SERVERS=/path/valkey-server[:…] cargo test --lib -- --ignored on_real_servers`.

use std::time::{Duration, Instant};

use testkit::valkey::server_binaries;
use tokio::time::timeout;

use crate::execute::valkey::tests::TestCluster;
use crate::model::valkey_config::SLOT_MIGRATION_SINCE;
use crate::model::{MigrationState, NodeReport, NodeStep, Outcome, Slots};
use crate::valkey::protocol::client_list::is_blocked;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::{ConnectOptions, Connection, Connector, FredConnector, commands};

/// Number of small keys to write before the migration.
const SMALL_KEY_COUNT: usize = 3000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn slots_move_on_real_servers() {
    for program in server_binaries() {
        let (mut env, version) = TestCluster::formed(&program, &[]).await;
        write_keys(&env).await;
        let slots: Slots = "0-99 3290-3310 5000".parse().unwrap();
        let is_atomic = version >= SLOT_MIGRATION_SINCE;
        let start_time = Instant::now();
        move_all(&env, &slots, is_atomic).await;
        eprintln!("{version}: {} slots moved in {:?}", slots.len(), start_time.elapsed());
        let nodes = env
            .wait_until("the slots have moved", |n| {
                slots.is_subset(n[1].slots())
                    && n[0].slots().and(&slots).is_empty()
                    && n[0].keys + n[1].keys == total_keys()
            })
            .await;
        assert!(nodes.iter().all(|n| n.open_slots.is_empty()), "{nodes:#?}");
        assert!(nodes[1].keys >= SMALL_KEY_COUNT as u64, "{} keys arrived", nodes[1].keys);
        env.wait_until("the replicas catch up", |n| n[3].keys == n[1].keys && n[2].keys == n[0].keys).await;
        // Repeating a completed step is a no-op.
        env.run_ok(step(&env, &slots, is_atomic)).await;
        check_rejections(&env, is_atomic).await;
        check_slot_open_on_replica(&env).await;
        check_dead_source(&mut env).await;
    }
}

/// Kills the source and its replica during a key-by-key migration. The keys that have arrived must
/// stay on the target and its replica.
async fn check_dead_source(env: &mut TestCluster) {
    let access = ConnectOptions { username: None, password: None, ..ConnectOptions::default() };
    let target_node = FredConnector.connect(env.servers[1].addr(), &access).await.unwrap();
    let source_slots = env.wait_until("all nodes respond", |n| n.len() == 4).await[0].slots().clone();
    let (slot, key) = key_in(target_node.as_ref(), &source_slots).await;
    let set_importing = ["CLUSTER", "SETSLOT", &slot.to_string(), "IMPORTING", env.ids[0].as_str()];
    target_node.call(&set_importing).await.unwrap().ok().unwrap();
    let replies = target_node.call_many(&[vec!["ASKING"], vec!["SET", &key, "came"]]).await;
    assert!(replies.iter().all(Result::is_ok), "{replies:?}");
    let keys = env.wait_until("the replica has the key", |n| n[1].keys == n[3].keys).await[1].keys;
    let slots: Slots = slot.to_string().parse().unwrap();
    let (from, at) = (env.ids[0].clone(), Some(env.servers[0].ip));
    let step = NodeStep::ClaimImportedSlots { on: env.target(1), from, at, slots: slots.clone() };
    match env.executor.run(&step).await {
        Outcome::Failed(crate::model::Failure { message: why, .. }) | Outcome::Stale(why) => {
            assert!(why.contains("it is alive"), "{why}");
        }
        other => panic!("the step should be rejected while the source is alive, got {other:?}"),
    }
    env.servers[0].kill();
    env.servers[2].kill();
    env.run_ok(step).await;
    let nodes = env
        .wait_until("the target owns the slot", |n| {
            n.len() == 2 && slots.is_subset(n[0].slots()) && n[0].keys == n[1].keys
        })
        .await;
    assert!(nodes.iter().all(|n| n.open_slots.is_empty() && n.keys == keys), "{nodes:#?}");
}

/// Returns one of these slots, and a key in it.
async fn key_in(node: &dyn Connection, slots: &Slots) -> (u16, String) {
    for key in (0..1000).map(|n| format!("k{n}")) {
        let slot = node.call(&["CLUSTER", "KEYSLOT", &key]).await.unwrap().int().unwrap();
        let slot = u16::try_from(slot).unwrap();
        if slots.contains(slot) {
            return (slot, key);
        }
    }
    panic!("none of the 1000 candidate keys hashes to {slots}");
}

/// Checks that `ClearMigrationState` repairs a slot that is `IMPORTING` on a replica but not on its primary.
/// That state arises when the client of `CLUSTER SETSLOT` disconnects while the primary waits for the replica.
async fn check_slot_open_on_replica(env: &TestCluster) {
    let connect = || FredConnector.connect(env.servers[1].addr(), &env.executor.access);
    let (client, primary) = (connect().await.unwrap(), connect().await.unwrap());
    let id = commands::client_id(client.as_ref()).await.unwrap();
    env.servers[3].signal("STOP");
    // Make the primary close the blocked client's connection, with `CLIENT KILL`. If the client closed it, the
    // replica's acknowledgement could reach the primary first, and the primary would open the slot too.
    let disconnect = async {
        while !is_blocked(&commands::client_line(primary.as_ref(), &id).await.unwrap()) {}
        primary.call(&["CLIENT", "KILL", "ID", &id]).await.unwrap();
    };
    let set_importing = ["CLUSTER", "SETSLOT", "200", "IMPORTING", env.ids[0].as_str(), "TIMEOUT", "0"];
    let both = async { tokio::join!(client.call(&set_importing), disconnect) };
    let (reply, ()) =
        timeout(Duration::from_secs(20), both).await.expect("SETSLOT should block on the replica");
    assert_eq!(reply, Err(ValkeyError::Reset));
    env.servers[3].signal("CONT");
    let observations =
        env.wait_until("the replica opens the slot", |n| n.len() == 4 && !n[3].open_slots.is_empty()).await;
    assert!(observations[1].open_slots.is_empty(), "{observations:#?}");
    let slots: Slots = "200".parse().unwrap();
    match env.executor.run(&NodeStep::ClearMigrationState { on: env.target(3), slots: slots.clone() }).await {
        Outcome::Stale(why) if why.contains("become a replica") => {}
        other => panic!("{other:?}"),
    }
    env.run_ok(NodeStep::ClearMigrationState { on: env.target(1), slots }).await;
    env.wait_until("the replica closes the slot", |n| n.len() == 4 && n[3].open_slots.is_empty()).await;
}

/// The small keys, plus the non-UTF-8 key and the large key.
fn total_keys() -> u64 {
    SMALL_KEY_COUNT as u64 + 2
}

fn step(env: &TestCluster, slots: &Slots, is_atomic: bool) -> NodeStep {
    let (on, to, slots) = (env.target(0), env.target(1), slots.clone());
    if is_atomic {
        NodeStep::MigrateSlots { on, to, slots }
    } else {
        NodeStep::MigrateSlotsByKey { on, to, slots }
    }
}

/// Writes many keys to slot 3300 (hash tag `{b}`), including a key with a non-UTF-8 name and a key that is too
/// large to be batched with others.
async fn write_keys(env: &TestCluster) {
    let access = ConnectOptions { username: None, password: None, ..ConnectOptions::default() };
    let node = FredConnector.connect(env.servers[0].addr(), &access).await.unwrap();
    let names: Vec<String> = (0..SMALL_KEY_COUNT).map(|n| format!("{{b}}{n}")).collect();
    let burst: Vec<Vec<&str>> = names.iter().map(|n| vec!["SET", n, "x"]).collect();
    assert!(node.call_many(&burst).await.iter().all(Result::is_ok));
    let large = vec![b'y'; 4 << 20];
    let unusual_writes: Vec<Vec<&[u8]>> =
        vec![vec![b"SET", b"{b}\xff\x00\xfe", b"z"], vec![b"SET", b"{b}large", &large]];
    let results = node.call_many_bytes(&unusual_writes).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    env.wait_until("the replica has the keys", |n| n[2].keys == total_keys()).await;
}

async fn move_all(env: &TestCluster, slots: &Slots, is_atomic: bool) {
    if is_atomic {
        // Start the second migration before the first has finished. The server runs them sequentially.
        let (first, second) = (
            Slots::from_ranges(slots.ranges()[..1].iter().copied()),
            Slots::from_ranges(slots.ranges()[1..].iter().copied()),
        );
        for part in [&first, &second] {
            env.run_ok(step(env, part, true)).await;
        }
        let have_both_ended = |n: &[NodeReport]| {
            n[0].slot_migrations.len() == 2
                && n[0].slot_migrations.iter().all(|migration| migration.state != MigrationState::Running)
        };
        let nodes = env.wait_until("both migrations have ended", have_both_ended).await;
        let migrations: Vec<_> =
            nodes[0].slot_migrations.iter().map(|migration| (&migration.slots, migration.state)).collect();
        assert_eq!(
            migrations,
            [(&second, MigrationState::Done), (&first, MigrationState::Done)],
            "{:?}",
            nodes[0].slot_migrations
        );
        return;
    }
    // Simulate an operator crash that left the slot open on the target only.
    let target_node = FredConnector.connect(env.servers[1].addr(), &env.executor.access).await.unwrap();
    let set_importing = ["CLUSTER", "SETSLOT", "3300", "IMPORTING", env.ids[0].as_str()];
    target_node.call(&set_importing).await.unwrap().ok().unwrap();
    let observations = env.wait_until("the target opens the slot", |n| !n[1].open_slots.is_empty()).await;
    assert_eq!(observations[1].open_slots.incoming[&env.ids[0]].to_string(), "3300");
    for _ in 0..100 {
        env.run_ok(step(env, slots, false)).await;
        if env.wait_until("all nodes respond", |n| n.len() == 4).await[0].slots().and(slots).is_empty() {
            return;
        }
    }
    panic!("the slots have not moved after 100 steps");
}

async fn check_rejections(env: &TestCluster, is_atomic: bool) {
    for (on, to, slots, expected_message) in [
        (env.target(1), env.target(2), "0-9", "become a replica"),
        (env.target(3), env.target(0), "0-9", "become a replica"),
    ] {
        let slots: Slots = slots.parse().unwrap();
        let description = format!("{slots} of {} to {}", on.pod, to.pod);
        let step = if is_atomic {
            NodeStep::MigrateSlots { on, to, slots }
        } else {
            NodeStep::MigrateSlotsByKey { on, to, slots }
        };
        match env.executor.run(&step).await {
            Outcome::Stale(why) if why.contains(expected_message) => {}
            other => panic!("{description}: expected Stale with {expected_message:?}, got {other:?}"),
        }
    }
}
