//! An external client writes through the sample `HAProxy` gateway, which routes to nodes by TLS server
//! name (SNI). External access is enabled and disabled under load, and rejected where it would be
//! unsafe.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use kube::api::DeleteParams;
use ledger::resp::{Connection, Endpoint};
use serde_json::json;

use super::changes::{Change, VALKEY_8};
use super::exposed_cluster::{ExposedCluster, LIMIT, ensure_internal_only};
use super::loads::{ExternalLoad, InternalLoad};
use super::sample::{DOMAIN, GATEWAY, NAME, apply_gateway, wait_for_gateway};
use crate::harness::context::TestContext;
use crate::harness::environment::worker_connector;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a client without a route to Pods writes through HAProxy while roles, Pods and slots change; nothing is lost",
    run: |context| run(context).boxed_local(),
};

/// Timeout for connecting and for each reply.
const TIMEOUT: Duration = Duration::from_secs(2);

async fn run(context: &TestContext) -> Result<()> {
    let mut exposed = ExposedCluster::prepare(context).await?;
    let namespace = exposed.cluster.namespace.clone();
    let _balancers = apply_gateway(context, &namespace, &exposed.zone).await?;
    // This first certificate does not cover the external hostnames.
    exposed.pki.issue(&context.client, exposed.pki.first()).await?;
    exposed.apply(json!({ "image": VALKEY_8, "networking": { "external": null } })).await?;
    ensure_authentication_required(context, &namespace).await?;
    exposed.wait_until_settled().await?;
    wait_for_gateway(context, &namespace).await?;

    enable_external_access(&mut exposed).await?;
    let load = ExternalLoad::start(&exposed).await?;
    ensure_gateway_rejects_unknown_hosts(&exposed).await?;
    load.run_changes(&Change::ALL, &mut exposed).await?;
    load.during("port change", move_to_port_443(&mut exposed)).await?;
    load.during("per-node Services", add_per_node_services(&mut exposed)).await?;
    load.verify(&exposed).await?;

    let load = InternalLoad::start(&exposed).await?;
    exposed.change(json!({ "networking": { "external": null, "perNodeServices": null } })).await?;
    ensure_internal_only(&exposed.cluster).await?;
    exposed.ensure_no_service_is_exposed().await?;
    load.verify(&exposed, "external access disabled").await
}

/// Checks that a cluster without authentication cannot be exposed. Without TLS, admission rejects the spec. With
/// TLS, the spec is admitted, but the operator refuses to expose the cluster.
async fn ensure_authentication_required(context: &TestContext, namespace: &str) -> Result<()> {
    let mut insecure = Cluster::existing(context.kubernetes(), &context.client, namespace, "open");
    let mut networking = serde_json::Map::new();
    networking.insert("discovery".to_owned(), json!({ "preferredEndpointType": "Hostname" }));
    networking.insert("external".to_owned(), json!({ "mode": "NodePort", "domain": DOMAIN }));
    let Err(refusal) = insecure.change(json!({ "shards": 1, "networking": networking })).await else {
        bail!("a cluster without authentication or TLS was accepted");
    };
    ensure!(
        format!("{refusal:#}").contains("exposed without authentication"),
        "unexpected rejection message: {refusal:#}"
    );

    insecure.enable_tls().await?;
    let pki = insecure.pki.clone().context("the cluster has no certificate")?;
    pki.issue_with_extra_name(&context.client, &format!("*.{DOMAIN}")).await?;
    networking.extend(pki.networking().as_object().cloned().unwrap_or_default());
    insecure.change(json!({ "shards": 1, "replicas": 0, "networking": networking })).await?;
    insecure.ready(insecure.applied, LIMIT).await?;
    ensure_refused(&insecure, "ExternalRefused", "exposed without authentication").await?;
    let types = context.kubectl(&["get", "services", "-n", namespace, "-ojsonpath={..spec.type}"]).await?;
    ensure!(!types.contains("NodePort"), "the unauthenticated cluster has a NodePort Service");
    insecure.api().delete(&insecure.name, &DeleteParams::default()).await?;
    Ok(())
}

/// Waits until the status has `reason` and mentions `message`, then checks that no external endpoint is announced.
async fn ensure_refused(cluster: &Cluster, reason: &str, message: &str) -> Result<()> {
    let reported = cluster.wait_for_status(reason, LIMIT, |cr| {
        cr.status.as_ref().is_some_and(|status| status.reason == reason && status.message.contains(message))
    });
    reported.await?;
    ensure_internal_only(cluster).await
}

/// Enables external access, which takes effect only once the certificate covers the external hostnames.
async fn enable_external_access(exposed: &mut ExposedCluster<'_>) -> Result<()> {
    let load = InternalLoad::start(exposed).await?;
    exposed.apply(json!({ "networking": { "external": { "mode": "SNI", "domain": DOMAIN } } })).await?;
    ensure_refused(&exposed.cluster, "CertificateRefused", &format!("*.{DOMAIN}")).await?;
    exposed.issue_external_certificate().await?;
    let endpoints = [format!("valkey-{NAME}.{DOMAIN}:{CLIENT_PORT}")];
    let published = exposed.cluster.wait_for_status("status.endpoints", LIMIT, |cr| {
        cr.status.as_ref().is_some_and(|status| status.endpoints == endpoints)
    });
    let took = published.await?.as_secs_f64();
    exposed.context.say(format_args!("status.endpoints is {endpoints:?} {took:.1} s after the certificate"));
    exposed.ensure_reachable().await?;
    exposed.wait_until_settled().await?;
    exposed.ensure_no_service_is_exposed().await?;
    load.verify(exposed, "external access enabled").await
}

/// Checks that unknown hostnames are rejected. The wildcard certificate covers them, so the rejection
/// must come from the gateway.
async fn ensure_gateway_rejects_unknown_hosts(exposed: &ExposedCluster<'_>) -> Result<()> {
    for label in ["other", "valkey-open-0-0", "valkey-edge-9-9"] {
        let endpoint = Endpoint { host: format!("{label}.{DOMAIN}"), port: CLIENT_PORT };
        let opened = exposed.client.open(&endpoint, exposed.cluster.login.clone(), TIMEOUT).await;
        ensure!(opened.is_err(), "the gateway should reject {endpoint}");
    }
    Ok(())
}

/// Adds port 443 to the gateway's Service, then makes the nodes announce that port.
async fn move_to_port_443(exposed: &mut ExposedCluster<'_>) -> Result<()> {
    let port = json!({ "spec": { "ports": [{ "name": "https", "port": 443, "targetPort": "client" }] } });
    let namespace = &exposed.cluster.namespace;
    exposed.context.kubectl(&["patch", "service", GATEWAY, "-n", namespace, "-p", &port.to_string()]).await?;
    exposed.change(json!({ "networking": { "external": { "port": 443 } } })).await?;
    let seed = exposed.seed_endpoint().await?;
    ensure!(seed.port == 443, "status.endpoints has {seed}");
    Ok(())
}

/// Enables the per-node Services that Gateway API routes need, and checks that each routes to its node.
async fn add_per_node_services(exposed: &mut ExposedCluster<'_>) -> Result<()> {
    exposed.change(json!({ "networking": { "perNodeServices": {} } })).await?;
    let (cluster, services) = (&exposed.cluster, exposed.services().await?);
    let sandbox = exposed.context.require_sandbox("connects to Services from a worker")?;
    let mut access = cluster.client_access();
    let worker = sandbox.workers().next().context("there is no worker")?;
    access.connector = exposed.pki.connector(worker_connector(sandbox, worker));
    let routes = cluster.routes().await?;
    for (pod, address) in cluster.addresses().await? {
        let service = routes.service_of(address.ip()).and_then(|name| services.get(&name));
        let ip = service.and_then(|service| service.spec.as_ref()?.cluster_ip.as_ref());
        let service =
            SocketAddr::new(ip.with_context(|| format!("{pod} has no Service"))?.parse()?, CLIENT_PORT);
        exposed.client.ensure_no_route(service).await?;
        let opened = eventually("the per-node Service to respond", LIMIT, async || {
            Ok(Connection::open(&access, service, TIMEOUT).await?)
        });
        let actual = opened.await?.call(&["CLUSTER", "MYID"], DEFAULT_TIMEOUT).await?;
        let expected = Server::at(cluster, address).await?.call(&["CLUSTER", "MYID"]).await?;
        ensure!(actual == expected, "{pod}'s Service routes to another Pod");
    }
    Ok(())
}
