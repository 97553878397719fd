//! Drains workers with plain `kubectl drain` under a write load, while the operator moves the members to
//! other workers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use serde_json::json;

use crate::external_cluster::WRITE_CHECKER_LABEL;
use crate::harness::context::TestContext;
use crate::harness::failovers::FailoverBaseline;
use crate::harness::load::bulk_data::fill_one_shard;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "draining workers under write load loses no writes and keeps every shard fully replicated",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(3);
/// Timeout for the primaries to spread evenly over the remaining workers after a drain.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(30);

async fn run(context: &TestContext) -> Result<()> {
    if !std::env::var("DRAIN_WORKERS").is_ok_and(|consent| consent == "yes") {
        context.require_sandbox(
            "drains every worker, including unrelated workloads; set DRAIN_WORKERS=yes to allow that",
        )?;
    }
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    fill_one_shard(&cluster, 0).await?;
    let workers: Vec<String> = context.workers().await?;
    let mut errors = Vec::new();
    for worker in workers.iter().take(context.times(1, workers.len())) {
        let drained = drain(context, &cluster, worker, &workers).await;
        // Uncordon the worker for the next scenario, whatever the result.
        context.kubectl(&["uncordon", worker.as_str()]).await?;
        if let Err(error) = drained {
            errors.push(format!("{worker}: {error:#}"));
        }
        cluster.wait_healthy(3, 1, LIMIT).await?;
    }
    ensure!(errors.is_empty(), "{}", errors.join("; "));
    let result = drain_two_workers(context, &cluster, &workers).await;
    for worker in &workers {
        context.kubectl(&["uncordon", worker]).await?;
    }
    result.context("draining two workers concurrently")
}

/// Drains two of three workers concurrently. All members must move to the remaining worker without
/// losing writes.
async fn drain_two_workers(context: &TestContext, cluster: &Cluster, all_workers: &[String]) -> Result<()> {
    let [first, second, rest @ ..] = all_workers else { bail!("fewer than two workers") };
    ensure!(!rest.is_empty(), "no worker would be left");
    let load = Load::start(context, cluster).await?;
    let failovers = FailoverBaseline::snapshot(cluster).await?;
    let began = Instant::now();
    // Cordon both first. Otherwise a replacement could land on the other worker after its drain has
    // listed the Pods to evict.
    context.kubectl(&["cordon", first, second]).await?;
    let (first_result, second_result) =
        tokio::join!(kubectl_drain(context, first), kubectl_drain(context, second));
    first_result?;
    second_result?;
    let drained = began.elapsed();
    cluster.wait_healthy(3, 1, LIMIT).await?;
    let placement = cluster.workers().await?;
    ensure!(
        placement.values().all(|w| rest.contains(w)),
        "Pods are still on a drained worker: {placement:?}"
    );
    context.say(format_args!(
        "{first} and {second} at once: both drains ended after {:.1} s",
        drained.as_secs_f64()
    ));
    failovers.ensure_planned(context).await?;
    load.stop_and_check(context, "two workers drained at once", 2, MAX_WRITE_GAP).await
}

async fn drain(context: &TestContext, cluster: &Cluster, worker: &str, all_workers: &[String]) -> Result<()> {
    let load = Load::start(context, cluster).await?;
    let member_count = cluster.workers().await?.into_values().filter(|w| w == worker).count();
    let failovers = FailoverBaseline::snapshot(cluster).await?;
    load.mark(worker);
    let began = Instant::now();
    kubectl_drain(context, worker).await?;
    let drained = began.elapsed();
    cluster.wait_healthy(3, 1, LIMIT).await?;
    let schedulable: Vec<&String> = all_workers.iter().filter(|w| *w != worker).collect();
    let balanced_after = eventually(
        "primaries to spread evenly over the schedulable workers",
        context.bound(REBALANCE_TIMEOUT),
        async || {
            let spread = count_primaries_by_worker(cluster, &schedulable).await?;
            let (most, least) = (spread.values().max(), spread.values().min());
            ensure!(most.zip(least).is_some_and(|(m, l)| m - l <= 1), "{spread:?}");
            Ok(began.elapsed())
        },
    )
    .await?;
    let left = cluster.workers().await?.into_values().filter(|w| w == worker).count();
    ensure!(left == 0, "{left} Pods are still on {worker}");
    context.say(format_args!(
        "{worker} with {member_count} members: drained after {:.1} s, primaries balanced after {:.1} s",
        drained.as_secs_f64(),
        balanced_after.as_secs_f64()
    ));
    failovers.ensure_planned(context).await?;
    load.stop_and_check(context, &format!("drain {worker}"), 2, MAX_WRITE_GAP).await
}

/// Evicts every Pod except the write checker, which runs on a worker unless this is the sandbox.
async fn kubectl_drain(context: &TestContext, worker: &str) -> Result<()> {
    let others = format!("--pod-selector={}!={}", WRITE_CHECKER_LABEL.0, WRITE_CHECKER_LABEL.1);
    context.kubectl(&["drain", worker, &others, "--ignore-daemonsets", "--timeout=170s"]).await.map(drop)
}

/// Returns the number of primaries on each of these workers.
async fn count_primaries_by_worker(
    cluster: &Cluster,
    workers: &[&String],
) -> Result<BTreeMap<String, usize>> {
    let placement = cluster.workers().await?;
    let mut counts: BTreeMap<String, usize> = workers.iter().map(|w| ((*w).clone(), 0)).collect();
    for shard in 0..3 {
        if let Some(worker) = placement.get(&cluster.primary_of(shard).await?) {
            *counts.entry(worker.clone()).or_default() += 1;
        }
    }
    Ok(counts)
}
