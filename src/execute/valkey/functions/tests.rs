//! Tests on real servers that function libraries are loaded before a node's first slots and match on
//! all primaries.
//!
//! Ignored by default. To run them:
//! `VALKEY_SERVERS=/path/valkey-server[:…] cargo test --lib -- --ignored on_real_servers`.

use std::time::{Duration, Instant};

use testkit::valkey::server_binaries;

use super::*;
use crate::execute::valkey::tests::{TestCluster, form};
use crate::model::valkey_config::SLOT_MIGRATION_SINCE;
use crate::model::{NodeId, NodeStep, Outcome, Slots};
use crate::valkey::{ConnectOptions, Connector, FredConnector};

/// A key in slot 3300, which the test migrates, and a key in a slot that stays on server 0.
const KEYS: [&str; 2] = ["{b}", "{a}"];

/// Returns a library with a function that returns this text.
fn library(reply: &str) -> String {
    format!("#!lua name=lib\nserver.register_function('f', function(keys) return '{reply}' end)")
}

async fn client(env: &TestCluster, i: usize) -> Box<dyn Connection> {
    FredConnector.connect(env.servers[i].addr(), &ConnectOptions::default()).await.unwrap()
}

/// Calls the function with `key` on server `i`. Retries on `CLUSTERDOWN`, which a new primary returns
/// for 2 s.
async fn call_function(env: &TestCluster, i: usize, key: &str) -> String {
    let start_time = Instant::now();
    loop {
        match client(env, i).await.call(&["FCALL", "f", "1", key]).await {
            Ok(reply) => return reply.text().unwrap().to_owned(),
            Err(ValkeyError::Server(why)) if why.starts_with("CLUSTERDOWN") => {
                assert!(start_time.elapsed() < Duration::from_secs(10), "{why}");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(why) => return why.to_string(),
        }
    }
}

/// Adds an empty server, introduces it to the servers in `peers`, and returns its index.
async fn add_empty_server(env: &mut TestCluster, peers: &[usize]) -> usize {
    env.add(1);
    let new = env.servers.len() - 1;
    let nodes = env.wait_until("the new node responds", |_| true).await;
    env.ids.push(nodes.iter().find(|n| !env.ids.contains(&n.id)).unwrap().id.clone());
    env.run_ok(NodeStep::EnableReplication { on: env.target(new) }).await;
    env.run_ok(NodeStep::Meet { on: env.target(new), with: peers.iter().map(|i| env.target(*i)).collect() })
        .await;
    let peer_count = peers.len();
    let knows_all_peers =
        |n: &crate::model::NodeReport| n.peers.len() == peer_count && n.peers.values().all(|p| !p.handshake);
    env.wait_until("all nodes know the new node", |n| n.iter().all(knows_all_peers)).await;
    new
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn functions_load_before_slots_on_real_servers() {
    for program in server_binaries() {
        let mut env = TestCluster::new(&program);
        env.add(2);
        let nodes = env.wait_until("two nodes respond", |n| n.len() == 2).await;
        env.ids = nodes.iter().map(|n| n.id.clone()).collect();
        env.wait_until("all nodes are 3 s old", |n| n.iter().all(|n| n.uptime_ms >= 3000)).await;
        form(&env, 1).await;
        client(&env, 0).await.call(&["FUNCTION", "LOAD", &library("one")]).await.unwrap();
        let new = add_empty_server(&mut env, &[0, 1]).await;
        client(&env, new)
            .await
            .call(&["FUNCTION", "LOAD", "#!lua name=old\nserver.register_function('o', function() end)"])
            .await
            .unwrap();

        let slots: Slots = "3300".parse().unwrap();
        let (on, to) = (env.target(0), env.target(new));
        let is_atomic = nodes[0].version >= SLOT_MIGRATION_SINCE;
        let step = if is_atomic {
            NodeStep::MigrateSlots { on, to, slots }
        } else {
            NodeStep::MigrateSlotsByKey { on, to, slots }
        };
        env.run_ok(step).await;
        env.wait_until("the slot has moved", |n| !n[new].slots().is_empty() && n[0].slots().len() == 16383)
            .await;
        assert_eq!(call_function(&env, new, KEYS[0]).await, "one", "{program}");
        let remaining = functions::list_libraries(client(&env, new).await.as_ref()).await.unwrap();
        assert_eq!(remaining.into_keys().collect::<Vec<_>>(), ["lib"], "extra libraries should be deleted");

        check_changed_library(&env, new).await;
        check_lost_shard(&mut env, new).await;
    }
}

/// Checks that a `Library` step can replace, delete and reload a library on server 0, copying it from server
/// `new`, and that an outdated step is rejected.
async fn check_changed_library(env: &TestCluster, new: usize) {
    let old_digest = Some(library_digest(library("one").as_bytes()));
    let step = |old_digest, from| NodeStep::Library {
        on: env.target(0),
        name: "lib".to_owned(),
        was: old_digest,
        from,
    };
    client(env, new).await.call(&["FUNCTION", "LOAD", "REPLACE", &library("two")]).await.unwrap();
    env.run_ok(step(old_digest.clone(), Some(env.target(new)))).await;
    assert_eq!(call_function(env, 0, KEYS[1]).await, "two");
    // A step planned before the change must not overwrite the newer library.
    assert!(matches!(env.executor.run(&step(old_digest, Some(env.target(new)))).await, Outcome::Stale(_)));
    let new_digest = Some(library_digest(library("two").as_bytes()));
    env.run_ok(step(new_digest, None)).await;
    assert!(call_function(env, 0, KEYS[1]).await.contains("not found"));
    env.run_ok(step(None, Some(env.target(new)))).await;
    assert_eq!(call_function(env, 0, KEYS[1]).await, "two");
}

/// Checks that an empty server that takes over a lost shard's slots gets the libraries from `survivor`.
async fn check_lost_shard(env: &mut TestCluster, survivor: usize) {
    let dead: Vec<NodeId> = env.ids[..2].to_vec();
    let slots = env.wait_until("all nodes respond", |n| n.len() == 3).await[0].slots().clone();
    env.servers[0].kill();
    env.servers[1].kill();
    let dead_ips = [env.servers[0].ip, env.servers[1].ip];
    env.run_ok(NodeStep::Forget { id: dead[1].clone(), on: [env.target(survivor)].into() }).await;
    env.run_ok(NodeStep::ForgetLostPrimary {
        id: dead[0].clone(),
        at: Some(dead_ips[0]),
        on: vec![env.target(survivor)],
    })
    .await;
    let new = add_empty_server(env, &[survivor]).await;
    env.run_ok(NodeStep::ReassignLostSlots { on: env.target(new), slots }).await;
    assert_eq!(call_function(env, new, KEYS[1]).await, "two");
}

#[test]
fn ranks_possible_slot_owners() {
    use crate::execute::valkey::guard::testing::{facts, ip};
    let view =
        ["a1 master", "b2 master 0-9 !", "c3 slave:d", "d4 master", "e5 master,fail 10-19", "f6 master 20"];
    assert_eq!(super::possible_owners(&facts(0, &view)), [6, 4, 3, 2].map(ip));
}
