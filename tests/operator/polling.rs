//! Tests the requeue interval while a new cluster's Pods are starting.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::runtime::controller::Action;
use serde_json::json;
use simulation::api_server::ApiServer;
use simulation::api_server::controller::{cluster, start_watches, wait_until_idle, worker};
use valkey_cluster_operator::controller::reconcile::reconcile;
use valkey_cluster_operator::kubernetes::watch::Namespaces;

#[tokio::test(start_paused = true)]
async fn polls_faster_once_pods_run() {
    let server = ApiServer::default();
    server.put(&worker("w1"));
    server.use_real_timestamps();
    let new_cluster = Arc::new(server.put(&cluster("ns", "a")));
    let ctx = start_watches(&server, &Namespaces::All).await;
    let reconcile_once = async || {
        let action = Box::pin(reconcile(Arc::clone(&new_cluster), Arc::clone(&ctx))).await.unwrap();
        wait_until_idle().await;
        action
    };
    let requeue_after = |ms| Action::requeue(Duration::from_millis(ms));
    assert_eq!(reconcile_once().await, requeue_after(20), "creating Pods should requeue immediately");
    assert_eq!(reconcile_once().await, requeue_after(1000), "pending Pods should be polled slowly");

    let mut pod = server.all::<Pod>().remove(0);
    let container = json!({ "name": "server", "image": "", "imageID": "", "ready": true, "restartCount": 0,
        "state": { "running": {} } });
    pod.status =
        serde_json::from_value(json!({ "phase": "Running", "containerStatuses": [container] })).unwrap();
    server.put(&pod);
    wait_until_idle().await;
    assert_eq!(reconcile_once().await, requeue_after(250), "a starting server must be polled");
}
