//! Damages a replica on purpose, and checks that the operator keeps the right data.

use std::collections::BTreeMap;

use serde_json::json;
use simulation::sim::run::script::TargetPod;
use valkey_cluster_operator::valkey::{ConnectOptions, Connector, FredConnector};

use crate::world::World;

async fn run(world: &mut World, on: TargetPod, commands: &[&str]) {
    let (_, address) = world.member(on).await;
    let node = FredConnector.connect(address, &ConnectOptions::default()).await.unwrap();
    for command in commands {
        node.call(&command.split(' ').collect::<Vec<_>>()).await.unwrap();
    }
}

/// Returns how many of the two test keys each responsive node has, by Pod UID. The world's clients keep writing others.
async fn key_counts(world: &World) -> BTreeMap<String, i64> {
    let mut counts = BTreeMap::new();
    for (uid, address) in world.machines.running() {
        let Ok(node) = FredConnector.connect(address, &ConnectOptions::default()).await else { continue };
        let mut replies = node.call_many(&[vec!["READONLY"], vec!["EXISTS", "{a}1", "{a}2"]]).await;
        if let Some(Ok(reply)) = replies.pop() {
            counts.insert(uid, reply.int().unwrap());
        }
    }
    counts
}

/// Returns a healthy shard whose primary has keys that its replica lacks, and the UIDs of these two Pods.
async fn shard_with_damaged_replica() -> (World, String, String) {
    let mut world = World::one_shard(None, json!({})).await;
    world.restart_operator();
    world.until_reason("ClusterHealthy").await;
    run(&mut world, TargetPod::Primary(0), &["MSET {a}1 x {a}2 x", "WAIT 1 0"]).await;
    world.until("the replica was compared", async |world| world.steps_done("CompareCopies") > 0).await;
    let flush = ["CONFIG SET replica-read-only no", "FLUSHALL", "CONFIG SET replica-read-only yes"];
    run(&mut world, TargetPod::Replica(0), &flush).await;
    let (primary, _) = world.member(TargetPod::Primary(0)).await;
    let (replica, _) = world.member(TargetPod::Replica(0)).await;
    (world, primary, replica)
}

/// Waits until the `damaged` Pod is replaced. Checks all the while that the `intact` one keeps its keys.
async fn await_repair(world: &mut World, intact: &str, damaged: &str) {
    let is_repaired = async |world: &World| {
        let (counts, status) = (key_counts(world).await, world.status());
        assert!(counts.get(intact).is_none_or(|keys| *keys == 2), "{counts:?}");
        let has_equal_copies = counts.len() == 2 && counts.values().all(|keys| *keys == 2);
        has_equal_copies && !counts.contains_key(damaged) && status.copies.repaired_at.is_some()
    };
    world.until("the damaged copy is replaced", is_repaired).await;
    world.until_reason("ClusterHealthy").await;
    assert_eq!(key_counts(world).await.get(intact), Some(&2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn planned_failover_does_not_promote_damaged_replica() {
    let _serial = crate::SERIAL.lock().await;
    let (mut world, primary, replica) = shard_with_damaged_replica().await;
    world.user.patch(json!({ "metadata": { "annotations": { "valkey.io/hand-over": "0" } } })).await;
    await_repair(&mut world, &primary, &replica).await;
    assert_eq!(world.status().last_loss, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn user_chooses_if_the_primary_may_be_damaged() {
    let _serial = crate::SERIAL.lock().await;
    let (mut world, intact, damaged) = shard_with_damaged_replica().await;
    run(&mut world, TargetPod::Replica(0), &["CLUSTER FAILOVER"]).await;
    world.until_reason("StaleCopy").await;
    assert_eq!(key_counts(&world).await, [(intact.clone(), 2), (damaged.clone(), 0)].into());
    let id = world.nodes().await[&intact].id.to_string();
    assert!(world.status().message.contains(&format!("valkey.io/accept-loss={id}")));
    world.user.patch(json!({ "metadata": { "annotations": { "valkey.io/accept-loss": id } } })).await;
    await_repair(&mut world, &intact, &damaged).await;
}
