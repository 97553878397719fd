//! Tests that Kubernetes refuses to evict the last copy of a shard, whatever the operator does.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use kube::api::EvictParams;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::resources::labels;

use crate::harness::context::TestContext;
use crate::harness::fault_guard;
use crate::harness::load::write_load::Load;
use crate::harness::quota;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::{condition, patch};

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a shard's last copy cannot be evicted, even with no spare worker, an exhausted quota or a \
            paused cluster",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);

async fn run(context: &TestContext) -> Result<()> {
    drain_without_capacity(context).await.context("draining without spare capacity")?;
    pause_during_upgrade(context).await.context("pausing during an upgrade")
}

/// Drains a cluster that has no replicas, first with no other schedulable worker and then with an
/// exhausted quota. The drain completes once the user follows the advice in the status.
async fn drain_without_capacity(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 2, "replicas": 0 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let load = Load::start(context, &cluster).await?;
    let only_copy = cluster.primary_of(0).await?;
    let worker = cluster.workers().await?.remove(&only_copy).context("the Pod is not scheduled")?;
    ensure_eviction_refused(&cluster, &only_copy).await.context("on a schedulable worker")?;

    quota::limit_pods(context, &cluster.namespace, 2).await?;
    let mut other_cordons = Vec::new();
    for other in context.workers().await?.iter().filter(|other| **other != worker) {
        other_cordons.push(fault_guard::cordon_worker(context, other).await?);
    }
    let cordon = fault_guard::cordon_worker(context, &worker).await?;
    wait_for_advice(&cluster, "add or uncordon a worker").await?;
    ensure_eviction_refused(&cluster, &only_copy).await.context("without another worker")?;

    drop(other_cordons);
    wait_for_advice(&cluster, "raise the quota").await?;
    ensure_eviction_refused(&cluster, &only_copy).await.context("with an exhausted quota")?;

    quota::remove_limit(context, &cluster.namespace).await?;
    let pod_selector = format!("--pod-selector={}={}", labels::CLUSTER, cluster.name);
    context.kubectl(&["drain", &worker, &pod_selector, "--timeout=120s"]).await?;
    cluster.wait_healthy(2, 0, LIMIT).await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    cordon.repair()?;
    load.stop_and_check_data(context, "a temporarily blocked drain", 1).await.map(drop)
}

/// Pauses a cluster while one shard has a replacement Pod, then tries to evict both copies of the other
/// shard.
async fn pause_during_upgrade(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 2, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let primary = cluster.primary_of(1).await?;
    let replica = cluster.replica_of(1, &primary).await?;
    // The quota allows only the first replacement Pod, so shard 1 is unchanged.
    quota::limit_pods(context, &cluster.namespace, 5).await?;
    patch(&cluster, json!({ "spec": { "restartedAt": "1" } })).await?;
    eventually("the first replacement", LIMIT, async || {
        ensure!(cluster.pods().await?.len() == 5, "the replacement Pod does not exist yet");
        Ok(())
    })
    .await?;
    patch(&cluster, json!({ "spec": { "paused": true } })).await?;

    eventually("the first eviction to be allowed", LIMIT, async || {
        Ok(cluster.pod_api().evict(&replica, &EvictParams::default()).await?)
    })
    .await?;
    ensure_eviction_refused(&cluster, &primary).await?;

    quota::remove_limit(context, &cluster.namespace).await?;
    patch(&cluster, json!({ "spec": { "paused": false } })).await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    cluster.wait_healthy(2, 1, LIMIT).await.map(drop)
}

async fn wait_for_advice(cluster: &Cluster, advice: &str) -> Result<()> {
    let advises =
        |cr: &ValkeyCluster| condition(cr, "DrainBlocked").is_some_and(|c| c.message.contains(advice));
    cluster.wait_for_status(&format!("the advice to {advice}"), LIMIT, advises).await.map(drop)
}

/// Checks that a disruption budget prevents the eviction of `pod`.
async fn ensure_eviction_refused(cluster: &Cluster, pod: &str) -> Result<()> {
    match cluster.pod_api().evict(pod, &EvictParams::default()).await {
        Err(kube::Error::Api(status)) if status.message.contains("disruption budget") => Ok(()),
        Err(error) => Err(error.into()),
        Ok(_) => bail!("{pod} was evicted, although it has the last copy"),
    }
}
