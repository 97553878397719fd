//! A cluster announces the same addresses before and after each change, and every address still routes
//! to a node. Traffic stops going to a crashed Pod even while the operator is down.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};

use super::changes::{Change, LIMIT, wait_until_settled};
use super::topology::{announced_hosts, ensure_announces, service_address, wait_until_all_route};
use crate::harness::context::{Suite, TestContext};
use crate::harness::fault_guard::kill_server;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::operator::operator_install::scale_operator;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "addresses survive deleted Pods, shards and Services, and stop routing to a crashed Pod",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("connects to Services")?;
    let spec = json!({ "shards": 3, "replicas": 1, "config": { "cluster-node-timeout": "2000" } });
    let cluster = context.cluster(spec).await?;
    wait_until_settled(&cluster).await?;
    let hosts = announced_hosts(&cluster).await?;

    let load = Load::start(context, &cluster).await?;
    delete_primary(context, &cluster).await?;
    ensure_announces(&cluster, &hosts, "after a deleted primary").await?;
    // Skipped in CI, where `default_clients` makes the same check for a restart.
    for change in [Change::Restart, Change::Drain].into_iter().filter(|_| context.suite == Suite::Full) {
        load.mark(change.name());
        drop(change.make(context, &cluster).await?);
        wait_until_settled(&cluster).await?;
        ensure_announces(&cluster, &hosts, &format!("after a {}", change.name())).await?;
    }
    load.stop_and_check(context, "planned changes", 2, MAX_WRITE_GAP).await?;

    delete_services(context, &cluster, &hosts).await.context("deleted Services")?;
    lose_primary_without_operator(context, &cluster, &hosts).await.context("without an operator")?;
    Change::ScaleIn.make(context, &cluster).await?;
    wait_until_all_route(&cluster, &hosts).await
}

/// Deletes a primary, and checks that this causes exactly one planned failover and replaces no other
/// Pod. The primaries must end up on different workers, or another failover would follow to spread them.
async fn delete_primary(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let (pods, before) = (cluster.uids().await?, count_planned_failovers(context, cluster).await?);
    Change::DeletedPrimary.make(context, cluster).await?;
    let count = count_planned_failovers(context, cluster).await? - before;
    ensure!(count == 1, "deleting a Pod caused {count} planned failovers");
    let replaced = pods.difference(&cluster.uids().await?).count();
    ensure!(replaced == 1, "{replaced} Pods were replaced");
    let workers = cluster.workers().await?;
    let primary_workers: BTreeSet<_> =
        cluster.primaries().await?.iter().map(|pod| workers.get(pod)).collect();
    ensure!(
        primary_workers.len() == 3,
        "the primaries are on {primary_workers:?}, so another failover is due"
    );
    Ok(())
}

async fn count_planned_failovers(context: &TestContext, cluster: &Cluster) -> Result<usize> {
    let selector = "--field-selector=reason=HandOverStarted,involvedObject.kind=ValkeyCluster";
    Ok(context
        .kubectl(&["get", "events", "-n", &cluster.namespace, selector, "-oname"])
        .await?
        .lines()
        .count())
}

/// Deletes the Services that provide the stable addresses, and checks that the same addresses come back.
/// The first Service's cluster IP is kept allocated for a while, so the operator's first attempt to reuse it fails.
async fn delete_services(context: &TestContext, cluster: &Cluster, hosts: &BTreeSet<String>) -> Result<()> {
    let name = |index| format!("valkey-{}-0-{index}", cluster.name);
    let delayed_ip = service_address(context, cluster, &name(0)).await?.ip().to_string();
    // A finalizer delays the release, because a cluster IP stays allocated while its `IPAddress` object exists.
    let finalizer_result =
        context.set_finalizers(&["ipaddress", &delayed_ip], json!(["valkey.io/e2e"])).await;
    if let Err(why) = &finalizer_result {
        context.skip_part("an address that is released late (needs Kubernetes 1.33)", why);
    }
    let recreation_result = async {
        let selector = "--selector=app.kubernetes.io/component=node-service";
        context.kubectl(&["delete", "services", "-n", &cluster.namespace, selector, "--wait=false"]).await?;
        // The operator creates Services in order, so once the second exists, it has tried to create the first.
        let second_service = async || service_address(context, cluster, &name(1)).await;
        eventually("the second Service to be recreated", LIMIT, second_service).await
    }
    .await;
    if finalizer_result.is_ok() {
        context.set_finalizers(&["ipaddress", &delayed_ip], Value::Null).await?;
    }
    recreation_result?;
    wait_until_all_route(cluster, hosts).await?;
    // Retry: while its own Service was missing, a node may have announced its shard's spare address (the
    // extra one for joining members).
    let check_announced = async || ensure_announces(cluster, hosts, "after its Services were deleted").await;
    eventually("the nodes to announce their addresses", LIMIT, check_announced).await?;
    wait_until_settled(cluster).await?;
    check_announced().await
}

/// Crashes a primary while the operator is down. Valkey elects a new primary, and Kubernetes stops
/// routing to the crashed Pod's IP.
async fn lose_primary_without_operator(
    context: &TestContext,
    cluster: &Cluster,
    hosts: &BTreeSet<String>,
) -> Result<()> {
    let (primary, load) = (cluster.primary_of(0).await?, Load::start_confirmed(context, cluster).await?);
    scale_operator(&context.client, 0).await?;
    let result = async {
        kill_server(context, cluster, &primary).await?;
        eventually("Valkey to elect a primary", LIMIT, async || cluster.primary_of(0).await).await?;
        eventually("the crashed Pod to leave its Services", LIMIT, async || {
            let ready = "-o=jsonpath={.items[*].endpoints[?(@.conditions.ready==true)].targetRef.name}";
            let selector = "--selector=app.kubernetes.io/component=node-service";
            let pods = context
                .kubectl(&["get", "endpointslices", "-n", &cluster.namespace, selector, ready])
                .await?;
            ensure!(pods.contains("valkey-") && !pods.contains(&primary), "the endpoints are {pods}");
            Ok(())
        })
        .await
    }
    .await;
    scale_operator(&context.client, 2).await?;
    result?;
    wait_until_settled(cluster).await?;
    let (report, _) = load.end(context, "without an operator").await?;
    ensure!(report.lost() == 0, "confirmed writes were lost: {}", report.summary());
    ensure_announces(cluster, hosts, "after Valkey's own election").await
}
