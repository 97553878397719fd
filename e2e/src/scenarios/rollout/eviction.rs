//! Tests that deleted and evicted Pods keep serving until they are replaced.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Pod;
use kube::api::EvictParams;
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::harness::context::TestContext;
use crate::harness::failovers::FailoverBaseline;
use crate::harness::load::bulk_data::fill_one_shard;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a deleted or evicted primary keeps serving until it is replaced, even without replicas",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    fill_one_shard(&cluster, 0).await?;
    for evict in [false, true] {
        lose_primary(context, &cluster, 3, 1, evict).await?;
    }
    // The requested grace period is too short for a replacement to start, so the operator must use a
    // longer one.
    let single_node =
        context.cluster(json!({ "shards": 1, "replicas": 0, "terminationGracePeriodSeconds": 10 })).await?;
    single_node.ready(single_node.applied, LIMIT).await?;
    fill_one_shard(&single_node, 0).await?;
    lose_primary(context, &single_node, 1, 0, false).await
}

/// Deletes shard 0's primary under write load, or evicts it if `evict` is set. Expects a planned failover.
async fn lose_primary(
    context: &TestContext,
    cluster: &Cluster,
    shards: usize,
    replicas: usize,
    evict: bool,
) -> Result<()> {
    let load = Load::start(context, cluster).await?;
    let primary = cluster.primary_of(0).await?;
    let uid = cluster.pods().await?.get(&primary).and_then(ResourceExt::uid).context("no such Pod")?;
    let what = format!("{shards}x{replicas} primary {}", if evict { "evicted" } else { "deleted" });
    let failovers = FailoverBaseline::snapshot(cluster).await?;
    load.mark(&what);
    let began = Instant::now();
    if evict {
        let api: Api<Pod> = cluster.pod_api();
        eventually("the eviction to be allowed", LIMIT, async || {
            Ok(api.evict(&primary, &EvictParams::default()).await?)
        })
        .await?;
    } else {
        cluster.delete_pod(&primary).await?;
    }
    let gone_after = eventually("the Pod to be gone", LIMIT, async || {
        let pods = cluster.pods().await?;
        if pods.values().any(|p| p.uid().as_deref() == Some(&uid)) {
            bail!("{primary} is still there");
        }
        Ok(began.elapsed())
    })
    .await?;
    cluster.wait_healthy(shards, replicas, LIMIT).await?;
    cluster.ready(began, LIMIT).await?;
    context.say(format_args!("{what}: gone after {:.1} s", gone_after.as_secs_f64()));
    let pods = cluster.addresses().await?.len();
    ensure!(pods == shards * (replicas + 1), "{pods} Pods for {shards}x{replicas}");
    failovers.ensure_planned(context).await?;
    load.stop_and_check(context, &what, replicas + 1, MAX_WRITE_GAP).await
}
