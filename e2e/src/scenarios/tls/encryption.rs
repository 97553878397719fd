//! Tests a cluster with TLS on all connections, under write load. Covers invalid certificates, rejected
//! clients, certificate and CA rotation without replacing Pods, scaling, upgrades and a crash.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use ledger::resp::{Access, Connection};
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::resources::labels;

use crate::harness::certificates::Pki;
use crate::harness::context::{Suite, TestContext};
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::operator::operator_metrics::FailureCounts;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::operator::secrets;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "with TLS on all connections, the certificate and CA rotate under load without replacing \
            Pods",
    run: |context| run(context).boxed_local(),
};

/// Timeout for the rotation to start after the Secret changes.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(5);
const IMAGE: &str = "docker.io/valkey/valkey:9.1.2";
const IMAGE_ALIAS: &str = "docker.io/valkey/valkey:9.1";

fn spec(shards: u16, image: &str, pki: &Pki) -> Value {
    json!({ "shards": shards, "replicas": 1, "image": image, "networking": pki.networking() })
}

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("connects to nodes over TLS from outside Kubernetes")?;
    let namespace = context.namespace().await?;
    let pki = Arc::new(Pki::new(&namespace, "demo")?);
    let mut cluster = Cluster::existing(context.kubernetes(), &context.client, &namespace, "demo");
    cluster.pki = Some(Arc::clone(&pki));
    check_wrong_secret(context, &cluster, &pki).await?;
    ensure_no_plaintext(context, &cluster).await?;
    check_rotations(context, &cluster, &pki).await?;
    let load = Load::start(context, &cluster).await?;
    check_unusable_certificate(context, &cluster, &pki).await?;
    load.mark("mutual TLS");
    check_mutual_tls(context, &cluster, &pki, &load).await?;
    // In CI, `external_gateway` covers upgrades with TLS.
    let changes: &[(&str, u16, &str)] = match context.suite {
        Suite::Ci => &[("scale out", 4, IMAGE), ("scale in", 3, IMAGE)],
        Suite::Full => &[("scale out", 4, IMAGE), ("upgrade", 4, IMAGE_ALIAS), ("scale in", 3, IMAGE_ALIAS)],
    };
    for &(what, shards, image) in changes {
        load.mark(what);
        let began = Instant::now();
        cluster.change(spec(shards, image, &pki)).await?;
        cluster.ready(began, LIMIT).await?;
        cluster.wait_healthy(usize::from(shards), 1, LIMIT).await?;
        load.refresh_nodes(&cluster).await?;
        context.say(format_args!("{what}: {:.1} s", began.elapsed().as_secs_f64()));
    }
    load.stop_and_check(context, "changes with TLS enabled", 2, MAX_WRITE_GAP).await?;
    check_primary_crash(context, &cluster).await?;
    secrets::check_no_secret_leaks(context, &cluster, &pki.keys()?).await
}

/// Checks that a missing or invalid Secret is reported and blocks Pod creation until it is fixed.
async fn check_wrong_secret(context: &TestContext, cluster: &Cluster, pki: &Pki) -> Result<()> {
    cluster.change(spec(3, IMAGE, pki)).await?;
    wait_for_certificate_error(cluster, "there is no Secret demo-tls").await?;
    pki.write(&context.client, json!({ "tls.crt": "x", "tls.key": "x" })).await?;
    wait_for_certificate_error(cluster, "it has no ca.crt").await?;
    ensure!(cluster.pods().await?.is_empty(), "no Pod should be created without a valid certificate");
    let began = Instant::now();
    pki.issue(&context.client, pki.first()).await?;
    let took = cluster.ready(began, LIMIT).await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    context.say(format_args!("Ready {:.1} s after the Secret was fixed", took.as_secs_f64()));
    Ok(())
}

async fn wait_for_certificate_error(cluster: &Cluster, expected_text: &str) -> Result<()> {
    let is_reported = |cr: &ValkeyCluster| {
        let degraded = cr.status.iter().flat_map(|s| &s.conditions).find(|c| c.type_ == "Degraded");
        degraded.is_some_and(|c| c.reason == "CertificateRefused" && c.message.contains(expected_text))
    };
    cluster
        .wait_for_status(&format!("the status to say {expected_text:?}"), LIMIT, is_reported)
        .await
        .map(drop)
}

/// Checks that no node replies in plain text, on either port.
pub(crate) async fn ensure_no_plaintext(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let plain = context.kubernetes().access(&cluster.namespace);
    for (name, addr) in cluster.addresses().await? {
        for port in [6379, 16379] {
            let addr = std::net::SocketAddr::new(addr.ip(), port);
            ensure!(!responds_to_ping(&plain, addr).await, "{name} answers in plain text at port {port}");
        }
    }
    Ok(())
}

async fn responds_to_ping(access: &Access, addr: std::net::SocketAddr) -> bool {
    let limit = Duration::from_secs(2);
    let Ok(mut node) = Connection::open(access, addr, limit).await else { return false };
    node.call(&["PING"], limit).await.is_ok()
}

/// Rotates the certificate and then the CA, under a separate write load.
async fn check_rotations(context: &TestContext, cluster: &Cluster, pki: &Pki) -> Result<()> {
    let load = Load::start(context, cluster).await?;
    let failures = FailureCounts::snapshot(context).await?;
    for (what, ca) in [("certificate rotation", pki.first()), ("CA rotation", pki.second())] {
        load.mark(what);
        let before = node_secret(context, cluster).await?.resource_version();
        pki.issue(&context.client, ca).await?;
        check_secret_propagates(context, cluster, what, before).await?;
        check_new_certificate(context, cluster, pki, what).await?;
    }
    let what = "certificate and CA rotation";
    // Failed `Configure` steps are expected. A node rejects the new files until the kubelet has mounted them,
    // and the operator retries to find out when that has happened.
    failures.ensure_none_since(context, what, Some(r#"step="Configure""#)).await?;
    load.stop_and_check(context, what, 2, MAX_WRITE_GAP).await
}

/// Returns the operator's Secret with the certificates that the nodes use, as opposed to the user's Secret.
async fn node_secret(context: &TestContext, cluster: &Cluster) -> Result<Secret> {
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), &cluster.namespace);
    Ok(secrets.get(&labels::certificates_name(&cluster.name)).await?)
}

/// Checks that the operator updates the nodes' Secret as soon as the user's Secret changes. Delivery to
/// the Pods is up to the kubelet.
async fn check_secret_propagates(
    context: &TestContext,
    cluster: &Cluster,
    what: &str,
    before: Option<String>,
) -> Result<()> {
    let began = Instant::now();
    eventually(
        "the operator to give the nodes the new certificate",
        context.bound(DETECTION_TIMEOUT),
        async || {
            ensure!(
                node_secret(context, cluster).await?.resource_version() != before,
                "the nodes' Secret has not changed"
            );
            Ok(())
        },
    )
    .await?;
    context.say(format_args!(
        "{what}: the nodes' Secret was updated after {:.2} s",
        began.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// Checks that every node presents the new certificate, and that the Pods are the same.
async fn check_new_certificate(
    context: &TestContext,
    cluster: &Cluster,
    pki: &Pki,
    what: &str,
) -> Result<()> {
    let (before, began) = (cluster.uids().await?, Instant::now());
    let connector = context.kubernetes().access(&cluster.namespace).connector;
    eventually("every node to present the new certificate", LIMIT, async || {
        for addr in cluster.addresses().await?.into_values() {
            pki.ensure_latest_presented(&connector, addr).await?;
        }
        Ok(())
    })
    .await?;
    let presented_after = began.elapsed();
    eventually("the old certificates to be removed", LIMIT, async || {
        let files: Vec<String> =
            node_secret(context, cluster).await?.data.unwrap_or_default().into_keys().collect();
        // The four files are the settings, the CA, the certificate and its key.
        ensure!(files.len() == 4, "the nodes still have {}", files.join(" "));
        Ok(())
    })
    .await?;
    cluster.ready(began, LIMIT).await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    ensure!(cluster.uids().await? == before, "{what}: Pods were replaced");
    let (presented_after, total) = (presented_after.as_secs_f64(), began.elapsed().as_secs_f64());
    context.say(format_args!(
        "{what}: presented by every node after {presented_after:.1} s, complete after {total:.1} s, no Pod \
         replaced"
    ));
    Ok(())
}

/// Checks that an unusable certificate and a deleted Secret are both reported and leave the nodes
/// unchanged.
async fn check_unusable_certificate(context: &TestContext, cluster: &Cluster, pki: &Pki) -> Result<()> {
    let before = cluster.uids().await?;
    pki.write(&context.client, json!({ "tls.key": "-----BEGIN PRIVATE KEY-----\n" })).await?;
    wait_for_certificate_error(cluster, "the nodes keep their current certificate").await?;
    pki.delete(&context.client).await?;
    wait_for_certificate_error(cluster, "there is no Secret demo-tls").await?;
    let connector = context.kubernetes().access(&cluster.namespace).connector;
    for addr in cluster.addresses().await?.into_values() {
        pki.ensure_latest_presented(&connector, addr).await?;
    }
    let began = Instant::now();
    pki.issue(&context.client, pki.second()).await?;
    check_new_certificate(context, cluster, pki, "recovery from an invalid and then deleted Secret").await?;
    cluster.ready(began, LIMIT).await?;
    ensure!(cluster.uids().await? == before, "an unusable certificate should not cause Pods to be replaced");
    Ok(())
}

/// Turns mutual TLS on and off on running nodes. Existing connections stay open. While it is on, new
/// connections succeed only with a client certificate.
async fn check_mutual_tls(context: &TestContext, cluster: &Cluster, pki: &Pki, load: &Load) -> Result<()> {
    let access = cluster.access().await?;
    // Probe the last Pod, because the primary of the first shard is replaced below.
    let last = *cluster.addresses().await?.values().last().context("there is no Pod")?;
    let wait_for_acceptance = async |expected: bool| {
        eventually(
            &format!("clientAuth to take effect (client should be accepted: {expected})"),
            LIMIT,
            async || {
                ensure!(responds_to_ping(&access, last).await == expected, "client accepted: {}", !expected);
                Ok(())
            },
        )
        .await
    };
    cluster.change(with_client_auth(pki, "Required")?).await?;
    wait_for_acceptance(false).await.context("without a certificate")?;
    pki.issue_client_certificate(pki.second())?;
    wait_for_acceptance(true).await.context("with a certificate")?;
    replace_primary(context, cluster, load).await.context("while clients need a certificate")?;
    cluster.change(with_client_auth(pki, "Optional")?).await?;
    // Until the cluster is Ready, the write checker still needs its certificate to reconnect.
    cluster.ready(Instant::now(), LIMIT).await?;
    pki.clear_client_certificate()?;
    wait_for_acceptance(true).await.context("without a certificate again")?;
    context.say("clientAuth Required rejects clients without a certificate, and can be turned off live");
    Ok(())
}

fn with_client_auth(pki: &Pki, auth: &str) -> Result<Value> {
    let mut spec = spec(3, IMAGE, pki);
    let tls =
        spec.pointer_mut("/networking/tls").and_then(Value::as_object_mut).context("the spec has no TLS")?;
    tls.insert("clientAuth".to_owned(), json!(auth));
    Ok(spec)
}

/// Deletes a primary's Pod, and waits for the failover and the replacement.
pub(super) async fn replace_primary(context: &TestContext, cluster: &Cluster, load: &Load) -> Result<()> {
    let (primary, began) = (cluster.primary_of(0).await?, Instant::now());
    cluster.delete_pod(&primary).await?;
    eventually("the Pod to be replaced", LIMIT, async || {
        ensure!(!cluster.pods().await?.contains_key(&primary), "{primary} is still there");
        Ok(())
    })
    .await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    load.refresh_nodes(cluster).await?;
    load.wait_for_writes().await?;
    context.say(format_args!("a primary's Pod replaced in {:.1} s", began.elapsed().as_secs_f64()));
    Ok(())
}

async fn check_primary_crash(context: &TestContext, cluster: &Cluster) -> Result<()> {
    // Replication is asynchronous, so a kill can lose an acknowledged write. Count only the writes that
    // a replica has confirmed.
    let load = Load::start_confirmed(context, cluster).await?;
    let primary = cluster.primary_of(0).await?;
    crate::harness::fault_guard::kill_server(context, cluster, &primary).await?;
    let began = Instant::now();
    eventually("another primary", LIMIT, async || {
        ensure!(cluster.primary_of(0).await? != primary, "{primary} is still the primary");
        Ok(())
    })
    .await?;
    context.say(format_args!("failover from the killed primary took {:.2} s", began.elapsed().as_secs_f64()));
    cluster.ready(began, LIMIT).await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    let (report, _) = load.end(context, "crash").await?;
    ensure!(report.lost() == 0, "acknowledged writes are lost: {}", report.summary());
    Ok(())
}
