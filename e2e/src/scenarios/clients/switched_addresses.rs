//! Switches a running cluster between Pod addresses and stable addresses (one Service per node) under
//! write load. Covers IP addresses, hostnames, and a quota that allows no Services.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;

use super::changes::{Change, LIMIT, patch, wait_until_settled};
use super::topology::{announced_hosts, ensure_announces};
use crate::harness::context::TestContext;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::quota;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a cluster switches to stable addresses and back without replacing Pods; an exhausted quota is reported",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("connects to Services")?;
    check_with_ip_addresses(context).await?;
    context.clean().await?;
    check_with_host_names(context).await
}

/// Tests the switch on a cluster that announces IP addresses, at first under a quota that allows no Services.
async fn check_with_ip_addresses(context: &TestContext) -> Result<()> {
    let cluster =
        context.cluster(json!({ "shards": 2, "replicas": 1, "networking": { "addresses": "Pod" } })).await?;
    wait_until_settled(&cluster).await?;
    let (uids, load) = (cluster.uids().await?, Load::start(context, &cluster).await?);
    let pods: BTreeSet<String> = cluster.addresses().await?.values().map(|at| at.ip().to_string()).collect();
    ensure_announces(&cluster, &pods, "at first").await?;

    quota::limit_services(context, &cluster.namespace, 0).await?;
    patch(&cluster, json!({ "networking": { "addresses": "Service" } })).await?;
    let mentions_field = |cr: &ValkeyCluster| {
        cr.status.as_ref().is_some_and(|status| status.message.contains("spec.networking.addresses"))
    };
    cluster.wait_for_status("the status to suggest a fix", LIMIT, mentions_field).await?;
    ensure_announces(&cluster, &pods, "without Services").await?;

    quota::remove_limit(context, &cluster.namespace).await?;
    switch(&cluster, "Service").await?;
    let stable_ips = announced_hosts(&cluster).await?;
    ensure!(
        stable_ips.is_disjoint(&pods),
        "the cluster announces {stable_ips:?}, and its Pods have {pods:?}"
    );
    switch(&cluster, "Pod").await?;
    ensure_announces(&cluster, &pods, "after the switch back").await?;
    ensure!(cluster.uids().await? == uids, "Pods were replaced");
    load.stop_and_check(context, "switching addresses and back", 2, MAX_WRITE_GAP).await
}

/// Tests the switch on a cluster that announces hostnames. With `addresses: Pod`, each Pod has a hostname
/// of its own. Pods that are created after the switch to `Service` have none, but switching back must still
/// replace no Pod.
async fn check_with_host_names(context: &TestContext) -> Result<()> {
    let mut cluster =
        context.apply_tls(&context.namespace().await?, "demo", json!({ "shards": 2, "replicas": 1 })).await?;
    let by_name = json!({ "addresses": "Pod", "discovery": { "preferredEndpointType": "Hostname" } });
    patch(&cluster, json!({ "networking": by_name })).await?;
    wait_until_settled(&cluster).await?;
    drop(Change::Restart.make(context, &cluster).await?);
    let routes = cluster.routes().await?;
    cluster.address_map = Some(Arc::new(move |at| Some(SocketAddr::new(routes.resolve(&at.host)?, at.port))));
    let load = Load::start(context, &cluster).await?;
    switch(&cluster, "Service").await?;
    drop(Change::Restart.make(context, &cluster).await?);
    let names = announced_hosts(&cluster).await?;
    drop(Change::Restart.make(context, &cluster).await?);
    ensure_announces(&cluster, &names, "after a restart").await?;
    let uids = cluster.uids().await?;
    switch(&cluster, "Pod").await?;
    ensure!(cluster.uids().await? == uids, "Pods were replaced");
    load.stop_and_check(context, "with host names", 2, MAX_WRITE_GAP).await
}

/// Sets `spec.networking.addresses`, and waits until the change is complete.
async fn switch(cluster: &Cluster, addresses: &str) -> Result<()> {
    patch(cluster, json!({ "networking": { "addresses": addresses } })).await?;
    let has_switched = |cr: &ValkeyCluster| {
        cr.status.as_ref().is_some_and(|status| {
            let is_current = status.observed_generation == cr.metadata.generation;
            is_current && json!(status.addresses) == addresses && status.reason == "ClusterHealthy"
        })
    };
    cluster.wait_for_status("the switch to end", LIMIT, has_switched).await?;
    wait_until_settled(cluster).await
}
