//! Tests the deletion of a namespace against an in-process API server, on virtual time.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::Api;
use kube::api::{DeleteParams, ObjectMeta};
use simulation::api_server::ApiServer;
use simulation::api_server::controller::{cluster, pod, start_watches, start_watches_with_leadership};
use tokio::time::sleep;
use valkey_cluster_operator::controller::namespace_deletion;
use valkey_cluster_operator::error::Error;
use valkey_cluster_operator::kubernetes::leader_election::{Election, LeaseSettings};
use valkey_cluster_operator::kubernetes::watch::Namespaces;
use valkey_cluster_operator::state::ClusterMemory;
use valkey_cluster_operator::telemetry::Metrics;

/// Returns the namespace "ns". The finalizer keeps the object until the namespace controller has
/// finished.
fn namespace() -> Namespace {
    let finalizers = Some(vec!["kubernetes".to_owned()]);
    Namespace {
        metadata: ObjectMeta { name: Some("ns".into()), finalizers, ..ObjectMeta::default() },
        ..Namespace::default()
    }
}

async fn delete_namespace(server: &ApiServer) {
    let api: Api<Namespace> = Api::all(server.client("ns"));
    api.delete("ns", &DeleteParams::default()).await.unwrap();
}

fn with_grace_period(mut pod: Pod, seconds: i64) -> Pod {
    pod.spec.as_mut().unwrap().termination_grace_period_seconds = Some(seconds);
    pod
}

#[tokio::test(start_paused = true)]
async fn deletes_pods_in_terminating_namespace() {
    let server = ApiServer::default();
    server.put(&namespace());
    let (a, b) = (server.put(&cluster("ns", "a")), server.put(&cluster("other", "b")));
    server.put(&with_grace_period(pod(&a, "valkey-a-0-0"), 300));
    server.put(&with_grace_period(pod(&a, "valkey-a-1-0"), 5));
    server.put(&pod(&b, "valkey-b-0-0"));
    let ctx = start_watches(&server, &Namespaces::All).await;
    // `start_watches` returns before the namespaces have been listed, so wait for that list.
    sleep(Duration::from_millis(100)).await;
    let mut triggered = ctx.triggers.triggered_clusters();
    let mut memory = ClusterMemory::default();
    namespace_deletion::delete_pods_of_terminating_namespace(&ctx, &a, &mut memory).await.unwrap();
    assert!(server.writes().is_empty() && !memory.is_namespace_deleted);

    delete_namespace(&server).await;
    sleep(Duration::from_millis(100)).await;
    assert_eq!(triggered.try_recv().unwrap().name, "a", "the namespace's cluster should be woken");
    assert!(triggered.try_recv().is_err());
    namespace_deletion::delete_pods_of_terminating_namespace(&ctx, &a, &mut memory).await.unwrap();
    namespace_deletion::delete_pods_of_terminating_namespace(&ctx, &b, &mut ClusterMemory::default())
        .await
        .unwrap();
    let deletions = ["delete namespaces /ns", "delete pods ns/valkey-a-0-0", "delete pods ns/valkey-a-1-0"];
    assert_eq!(server.writes(), deletions);
    assert!(memory.is_namespace_deleted, "the namespace deletion should be recorded");
    let grace_periods: Vec<_> =
        server.all::<Pod>().into_iter().map(|p| p.metadata.deletion_grace_period_seconds).collect();
    assert_eq!(grace_periods, [Some(15), Some(5), None], "grace periods should be capped at 15 s");
}

#[tokio::test(start_paused = true)]
async fn pod_deletion_requires_lease() {
    let server = ApiServer::default();
    server.put(&namespace());
    delete_namespace(&server).await;
    let a = server.put(&cluster("ns", "a"));
    server.put(&pod(&a, "valkey-a-0-0"));
    let api = kube::Api::namespaced(server.client("ns"), "ns");
    let (_election, leadership) = Election::new(api, LeaseSettings::new("l", "i"), Metrics::new().unwrap());
    let ctx = start_watches_with_leadership(&server, &Namespaces::All, leadership).await;
    sleep(Duration::from_millis(100)).await;
    let result =
        namespace_deletion::delete_pods_of_terminating_namespace(&ctx, &a, &mut ClusterMemory::default())
            .await;
    assert!(matches!(result, Err(Error::NotLeading)));
    assert_eq!(server.all::<Pod>().len(), 1);
}
