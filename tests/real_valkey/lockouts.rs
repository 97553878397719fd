//! Tests that certificates, passwords and `maxclients` do not lock out the operator, and that the
//! manual remedies work when Valkey rejects all connections.

use std::time::{Duration, Instant, SystemTime};

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;
use simulation::sim::run::script::TargetPod;
use valkey_cluster_operator::resources::labels::{CLUSTER_UID, secret_name};
use valkey_cluster_operator::valkey::{ConnectOptions, Connector, FredConnector};

use crate::world::{NAMESPACE, World};

/// The password that an administrator sets by hand after the Secret is lost.
const PASSWORD: &str = "ChosenByTheUser0123456789";

/// Asserts that the status neither advises deleting anything nor reports a lost primary.
fn assert_suggests_no_deletion(world: &World) {
    let status = serde_json::to_string(&world.status()).unwrap();
    assert!(!status.contains("delete") && !status.contains("PrimaryLost"), "{status}");
}

/// Lets a certificate from CA `old_ca` expire, restarts the operator to drop its connections, and renews
/// the certificate with CA `new_ca`. `round` makes the certificates' names unique.
async fn expire_and_renew(world: &mut World, round: &str, old_ca: &str, new_ca: &str) {
    let (expiring, expires_at) = (format!("{round}-expiring"), SystemTime::now() + Duration::from_secs(8));
    world.user.issued.issue_until(&expiring, old_ca, expires_at);
    let changed_at = Instant::now();
    world.user.set_certificate(&expiring, &[old_ca.to_owned()]).await;
    world.settle(changed_at).await;
    world
        .until("the certificate has expired", async |_| {
            SystemTime::now() > expires_at + Duration::from_secs(1)
        })
        .await;
    world.restart_operator();
    world
        .until("the status reports the expiry", async |world| {
            world.status().message.starts_with("The nodes' certificate")
        })
        .await;
    assert_suggests_no_deletion(world);
    world.user.set_certificate(&format!("{round}-renewed"), &[new_ca.to_owned()]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn recovers_from_expired_certificate() {
    let _serial = crate::SERIAL.lock().await;
    let mut world = World::one_shard(None, json!({})).await;
    world.user.set_certificate("0", &["a".to_owned()]).await;
    world.restart_operator();
    world.until_reason("ClusterHealthy").await;
    let pods = world.machines.running();

    expire_and_renew(&mut world, "1", "a", "b").await;
    world.until_reason("ClusterHealthy").await;

    world.user.patch(json!({"spec": {"networking": {"tls": {"clientAuth": "Required"}}}})).await;
    expire_and_renew(&mut world, "2", "b", "b").await;
    world.until_reason("ClusterHealthy").await;

    // With mutual TLS and a new CA, the nodes reject all of the operator's certificates.
    expire_and_renew(&mut world, "3", "b", "c").await;
    let remedy = "config set tls-auth-clients no";
    world.until("the status suggests a fix", async |world| world.status().message.contains(remedy)).await;
    assert_suggests_no_deletion(&world);
    world.exec_everywhere(remedy);
    world.until_reason("ClusterHealthy").await;
    assert_eq!(world.machines.running(), pods);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn replaced_and_lost_passwords_are_recovered() {
    let _serial = crate::SERIAL.lock().await;
    let mut world = World::one_shard(None, json!({})).await;
    world.restart_operator();
    world.until_reason("ClusterHealthy").await;
    let (pods, name) = (world.machines.running(), secret_name("c"));

    // Simulate restoring the Secret from an old backup: the nodes accept neither password.
    let mut secret: Secret = world.api.find(NAMESPACE, &name).unwrap();
    for key in ["_operator", "_operator.previous"] {
        secret
            .data
            .as_mut()
            .unwrap()
            .insert(key.to_owned(), ByteString(b"FromAnOldBackup0123456789".to_vec()));
    }
    world.api.put(&secret);
    world.settle(Instant::now()).await;
    world.restart_operator();
    world.settle(Instant::now()).await;
    assert_eq!(world.status().reason, "ClusterHealthy");

    world.set_operators(0);
    world.api.remove::<Secret>(NAMESPACE, &name);
    world.restart_operator();
    world.until_reason("CredentialsLost").await;
    assert_suggests_no_deletion(&world);
    world.exec_everywhere(&format!("acl setuser _operator on >{PASSWORD}"));
    let annotations = json!({CLUSTER_UID: secret.metadata.annotations.unwrap()[CLUSTER_UID]});
    let labels = json!({"app.kubernetes.io/managed-by": "valkey-cluster-operator"});
    world.api.put_value::<Secret>(&json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": {"name": name, "namespace": NAMESPACE, "annotations": annotations, "labels": labels},
        "data": {"_operator": ByteString(PASSWORD.into())},
    }));
    world.until_reason("ClusterHealthy").await;
    assert_eq!(world.machines.running(), pods);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn manages_node_at_maxclients() {
    let _serial = crate::SERIAL.lock().await;
    let mut world = World::one_shard(None, json!({})).await;
    world.restart_operator();
    world.settle(Instant::now()).await;
    let (_, primary) = world.member(TargetPod::Primary(0)).await;
    let admin = FredConnector.connect(primary, &ConnectOptions::default()).await.unwrap();
    let setting = async |key: &str| {
        admin.call(&["CONFIG", "GET", key]).await.unwrap().text_fields().unwrap()[key].clone()
    };

    // The write fence: settings that make a primary reject writes unless a replica is in sync. The operator
    // must reset them although the node accepts no new client.
    let tripped_fence = ["min-replicas-to-write", "1", "min-replicas-max-lag", "2"];
    admin.call(&[["CONFIG", "SET", "maxclients", "1"], tripped_fence].concat()).await.unwrap();
    world.until("the fence is reset", async |_| setting("min-replicas-to-write").await == "0").await;
    world.user.patch(json!({"spec": {"config": {"maxclients": "500"}}})).await;
    world.until("maxclients is raised", async |_| setting("maxclients").await == "500").await;
}
