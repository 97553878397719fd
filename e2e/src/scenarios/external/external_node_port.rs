//! An external client writes through node ports. Without external access the cluster announces IP
//! addresses, so enabling or disabling it makes the nodes change their endpoint type, hostname and port
//! all at once.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use sandbox::IpFamily;
use serde_json::json;

use super::changes::Change;
use super::exposed_cluster::{ExposedCluster, LIMIT, ensure_internal_only};
use super::loads::{ExternalLoad, InternalLoad};
use super::sample::{DOMAIN, NAME};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::wait::eventually;
use crate::scenarios::plugin::program::Plugin;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::back_up;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a client without a route to Pods writes through node ports while roles, Pods and slots change; nothing is lost",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    check_with_tls(context).await?;
    context.clean().await?;
    check_without_tls(context).await.context("without TLS")
}

/// Repeats the test without TLS, where a different setting controls the announced port.
async fn check_without_tls(context: &TestContext) -> Result<()> {
    let mut exposed = ExposedCluster::prepare(context).await?.without_tls();
    point_domain_at_workers(&exposed)?;
    let networking = json!({ "external": { "mode": "NodePort" }, "allowedClients": null });
    exposed.change(json!({ "networking": networking })).await?;
    context.say("without TLS:");
    let load = ExternalLoad::start(&exposed).await?;
    load.run_changes(&[Change::PlannedFailover, Change::ScaleOut], &mut exposed).await?;
    load.verify(&exposed).await
}

/// Publishes a wildcard DNS record that resolves every external hostname to the workers' IPv4 addresses.
fn point_domain_at_workers(exposed: &ExposedCluster<'_>) -> Result<()> {
    let workers = exposed.context.require_sandbox("connects to its workers")?.workers();
    let addresses = workers.filter_map(|worker| match IpFamily::Ipv4.primary().worker(worker) {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    });
    exposed.zone.publish([(format!("*.{DOMAIN}"), addresses.collect())].into());
    Ok(())
}

async fn check_with_tls(context: &TestContext) -> Result<()> {
    let mut exposed = ExposedCluster::prepare(context).await?;
    let plugin =
        Plugin::new(context, context.require_sandbox("runs the plugin")?, &exposed.cluster.namespace).await?;
    point_domain_at_workers(&exposed)?;
    exposed.issue_external_certificate().await?;
    let internal_only =
        json!({ "networking": { "external": null, "discovery": null, "allowedClients": null } });
    exposed.change(internal_only.clone()).await?;

    let load = InternalLoad::start(&exposed).await?;
    let node_port_networking = json!({ "discovery": { "preferredEndpointType": "Hostname" },
        "external": { "mode": "NodePort", "domain": DOMAIN } });
    exposed.change(json!({ "networking": node_port_networking })).await?;
    load.verify(&exposed, "external access enabled").await?;

    let before = node_ports(&exposed).await?;
    ensure!(before.len() == 10, "expected 9 node Services and a seed Service: {before:?}");
    let load = ExternalLoad::start(&exposed).await?;
    load.run_changes(&Change::ALL, &mut exposed).await?;
    load.during("backup", back_up_to_volume(&mut exposed)).await?;
    load.verify(&exposed).await?;
    delete_primary_service(&exposed).await?;
    let after = node_ports(&exposed).await?;
    let are_unchanged = before.iter().all(|(name, port)| after.get(name) == Some(port));
    // The scale-out has added a shard, and with it three node Services.
    ensure!(are_unchanged && after.len() == 13, "the node ports went from {before:?} to {after:?}");
    let probed = plugin.run(&["probe", NAME, "--user", "app", "--for", "1s"])?;
    ensure!(probed.contains("  0 lost  "), "{probed}");

    let load = InternalLoad::start(&exposed).await?;
    exposed.change(internal_only).await?;
    ensure_internal_only(&exposed.cluster).await?;
    exposed.ensure_no_service_is_exposed().await?;
    load.verify(&exposed, "external access disabled").await
}

/// Returns the node port of each Service.
async fn node_ports(exposed: &ExposedCluster<'_>) -> Result<BTreeMap<String, i32>> {
    let services = exposed.services().await?.into_iter();
    Ok(services
        .filter_map(|(name, service)| Some((name, service.spec?.ports?.first()?.node_port?)))
        .collect())
}

/// Takes a backup. The backup Pod runs inside Kubernetes and must not use the announced external ports.
async fn back_up_to_volume(exposed: &mut ExposedCluster<'_>) -> Result<()> {
    let volume = BackupStorage::volume(exposed.context, &exposed.cluster.namespace, "backups", None).await?;
    exposed.change(json!({ "backup": { "storage": volume.spec } })).await?;
    back_up(&exposed.cluster).await?;
    ensure!(!volume.backups()?.is_empty(), "the volume has no backup");
    Ok(())
}

/// Deletes a Service that is in use, and waits until clients reach its Pod again.
async fn delete_primary_service(exposed: &ExposedCluster<'_>) -> Result<()> {
    let cluster = &exposed.cluster;
    let primary = cluster.address(&cluster.primary_of(0).await?).await?;
    let service = cluster.routes().await?.service_of(primary.ip()).context("the primary has no Service")?;
    exposed.context.kubectl(&["delete", "service", "-n", &cluster.namespace, &service]).await?;
    eventually("the Service to be recreated", LIMIT, async || {
        exposed.services().await?.get(&service).context("the Service is missing")?;
        exposed.ensure_reachable().await
    })
    .await
}
