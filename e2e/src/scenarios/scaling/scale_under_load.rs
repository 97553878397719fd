//! Scales a cluster under write load: from one shard and back with `kubectl scale`, shards and replicas
//! together, to a new target in mid-migration, and with a cordoned worker.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};

use super::scale_shards::{LIMIT, check_even_slots, check_scale_selector};
use crate::harness::context::TestContext;
use crate::harness::kubectl_watch::KubectlWatch;
use crate::harness::load::write_load::Load;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scaling::scale_shards::kubectl_scale;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "scaling under load works from one shard, with a replica change, with a new target in \
            mid-migration, and with a cordoned worker",
    run: |context| run(context).boxed_local(),
};

/// The longest time without an acknowledged write to a key.
const MAX_WRITE_GAP: Duration = Duration::from_millis(500);

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(spec(1, 1)).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let kubectl_watch = KubectlWatch::start(context, &cluster)?;
    let load = Load::start(context, &cluster).await?;
    for shards in [3, 1] {
        scale_and_wait(context, &cluster, &load, shards).await?;
    }
    for (shards, replicas) in [(3, 2), (2, 0), (3, 1)] {
        let began = Instant::now();
        cluster.change(spec(shards, replicas)).await?;
        wait_until_scaled(context, &cluster, &load, (shards, replicas), began).await?;
    }
    retarget_during_migration(context, &cluster, &load).await?;
    scale_while_cordoned(context, &cluster, &load).await?;
    let (report, _) = load.end(context, "shard and replica changes").await?;
    for line in kubectl_watch.end()? {
        context.say(line);
    }
    ensure!(report.lost() == 0, "acknowledged writes are lost: {}", report.summary());
    ensure!(
        report.longest_gap() < context.bound(MAX_WRITE_GAP),
        "the longest gap is {:?}",
        report.longest_gap()
    );
    Ok(())
}

fn spec(shards: u16, replicas: u16) -> Value {
    json!({ "shards": shards, "replicas": replicas })
}

/// Runs `kubectl scale`, and waits for the result.
async fn scale_and_wait(context: &TestContext, cluster: &Cluster, load: &Load, shards: u16) -> Result<()> {
    let began = Instant::now();
    kubectl_scale(context, cluster, shards).await?;
    wait_until_scaled(context, cluster, load, (shards, 1), began).await
}

/// Waits until both the nodes and the status report the given shard and replica counts.
async fn wait_until_scaled(
    context: &TestContext,
    cluster: &Cluster,
    load: &Load,
    (shards, replicas): (u16, u16),
    began: Instant,
) -> Result<()> {
    load.mark(&format!("{shards}x{replicas}"));
    cluster
        .wait_healthy(usize::from(shards), usize::from(replicas), LIMIT)
        .await
        .with_context(|| format!("scaling to {shards}x{replicas}"))?;
    let healthy = began.elapsed();
    load.refresh_nodes(cluster).await?;
    load.wait_for_writes().await?;
    let ready = cluster.ready(began, LIMIT).await?;
    check_even_slots(cluster, shards).await?;
    check_scale_selector(cluster, shards).await?;
    let (healthy, ready) = (healthy.as_secs_f64(), ready.as_secs_f64());
    context.say(format_args!(
        "scaled to {shards}x{replicas}: healthy after {healthy:.1} s, Ready after {ready:.1} s"
    ));
    Ok(())
}

/// Scales from 3 to 6 shards, and to 4 as soon as slots move.
async fn retarget_during_migration(context: &TestContext, cluster: &Cluster, load: &Load) -> Result<()> {
    kubectl_scale(context, cluster, 6).await?;
    cluster
        .wait_for_status("slot migration to start", LIMIT, |cr| {
            let operation = cr.status.as_ref().and_then(|s| s.operation.as_ref());
            operation.is_some_and(|o| o.stage == "MovingSlots")
        })
        .await?;
    let began = Instant::now();
    kubectl_scale(context, cluster, 4).await?;
    wait_until_scaled(context, cluster, load, (4, 1), began)
        .await
        .context("changing the target from 6 to 4 shards in mid-migration")
}

/// Scales out and in while Pods are moving off a cordoned worker.
async fn scale_while_cordoned(context: &TestContext, cluster: &Cluster, load: &Load) -> Result<()> {
    let worker = context.workers().await?.into_iter().next().context("there is no worker")?;
    context.kubectl(&["cordon", &worker]).await?;
    let result = scale_out_and_in(context, cluster, load, &worker).await;
    context.kubectl(&["uncordon", &worker]).await?;
    result?;
    cluster.ready(Instant::now(), LIMIT).await?;
    Ok(())
}

async fn scale_out_and_in(context: &TestContext, cluster: &Cluster, load: &Load, worker: &str) -> Result<()> {
    for shards in [5, 3] {
        scale_and_wait(context, cluster, load, shards)
            .await
            .with_context(|| format!("{worker} is cordoned"))?;
        // The cluster can be Ready before the last members have left, since they wait for their
        // replacements.
        eventually("all members to leave the cordoned worker", LIMIT, async || {
            let remaining = cluster.workers().await?.into_iter().find(|(_, pod_worker)| pod_worker == worker);
            ensure!(remaining.is_none(), "{remaining:?} is on {worker}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}
