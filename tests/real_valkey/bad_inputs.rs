//! Tests that an invalid spec or unreadable object does not block failovers and repairs.

use k8s_openapi::api::core::v1::Service;
use serde_json::json;
use simulation::sim::run::script::TargetPod;
use valkey_cluster_operator::util::mutex::lock;

use crate::world::{NAMESPACE, World};

/// Kills the primary, and waits until its replica has taken over and has a replica of its own.
async fn crash_and_recover(world: &mut World) {
    let ((primary, _), (replica, _)) =
        (world.member(TargetPod::Primary(0)).await, world.member(TargetPod::Replica(0)).await);
    world.machines.kill(&[primary].into());
    let is_repaired = async |world: &World| {
        let nodes = world.nodes().await;
        nodes.get(&replica).is_some_and(|node| node.slots().is_all() && node.online_replicas.len() == 1)
            && world.status().ready_shards == 1
    };
    world.until("the shard has failed over and is repaired", is_repaired).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn repairs_use_last_working_spec_after_restart() {
    let _serial = crate::SERIAL.lock().await;
    let mut world = World::one_shard(None, json!({})).await;
    world.restart_operator();
    world.until_reason("ClusterHealthy").await;
    let sidecar = json!({"name": "agent", "image": "agent", "env": [{"name": "DEBUG", "value": true}]});
    for (spec, reason) in [
        (json!({"containers": [sidecar]}), "InvalidSpec"),
        (json!({"containers": null, "image": "missing"}), "ImagePullBackOff"),
    ] {
        world.set_operators(0);
        world.user.patch(json!({ "spec": spec })).await;
        world.restart_operator();
        world.until_reason(reason).await;
        crash_and_recover(&mut world).await;
        world.until_reason(reason).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn unreadable_objects_block_only_themselves() {
    let _serial = crate::SERIAL.lock().await;
    let mut world = World::one_shard(None, json!({})).await;
    world.user.set_certificate("l", &["a".to_owned()]).await;
    world.restart_operator();
    world.until_reason("ClusterHealthy").await;
    lock(&world.faults).forbidden.extend(["certs", "valkey-c"]);
    world.api.remove::<Service>(NAMESPACE, "valkey-c");
    world.restart_operator();
    world
        .until("the status reports both unreadable objects", async |world| {
            world.status().message.matches("cannot be read").count() == 2
        })
        .await;
    crash_and_recover(&mut world).await;
    lock(&world.faults).forbidden.clear();
    world.until_reason("ClusterHealthy").await;
}
