//! Tests required spread, where a shard's copies (its primary and replicas) must never share a worker,
//! with exactly as many workers as copies.
//!
//! An upgrade still succeeds. A cordoned worker keeps its copies, with an explanation in the status,
//! until `kubectl drain` evicts them. They are recreated once the worker is uncordoned.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::resources::labels;

use crate::harness::context::TestContext;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "required spread holds through an upgrade and a drain with no spare worker",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(5);
const OLD_IMAGE: &str = "docker.io/valkey/valkey:9.1.2";
/// Another tag for the same version, so that every Pod is replaced.
const NEW_IMAGE: &str = "docker.io/valkey/valkey:9.1";
/// Timeout for the status to report why members cannot be scheduled.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// A short grace period, in seconds, which the operator raises to its minimum of 30 s. A terminating member
/// that cannot be replaced keeps serving until 15 s before the period ends.
const SHORT_GRACE_SECS: u16 = 20;
/// A loose lower bound on how long a terminating member without a replacement keeps serving. With the minimum grace
/// period of 30 s, it can serve for about 15 s.
const MIN_TERMINATION_WAIT: Duration = Duration::from_secs(4);

fn spec(image: &str) -> Value {
    spec_with_scheduling(image, &json!({}))
}

/// Returns the spec with additional scheduling constraints.
fn spec_with_scheduling(image: &str, constraints: &Value) -> Value {
    let mut scheduling = json!({ "node": { "spread": { "shard": { "mode": "Required" } } } });
    if let (Some(all), Some(constraints)) = (scheduling.as_object_mut(), constraints.as_object()) {
        all.extend(constraints.clone());
    }
    json!({
        "shards": 3, "replicas": 2, "image": image, "terminationGracePeriodSeconds": SHORT_GRACE_SECS,
        "scheduling": scheduling
    })
}

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(spec(OLD_IMAGE)).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let workers = check_spread(&cluster).await?;
    ensure!(workers.len() == 3, "the scenario needs exactly three schedulable workers, found {workers:?}");
    check_unsatisfiable_constraints(context, &cluster).await?;
    let load = Load::start(context, &cluster).await?;
    load.mark("an upgrade with as many workers as copies");
    let began = Instant::now();
    cluster.change(spec(NEW_IMAGE)).await?;
    cluster.ready(began, LIMIT).await?;
    cluster.wait_healthy(3, 2, LIMIT).await?;
    check_spread(&cluster).await?;
    context.say(format_args!("upgrade of 3x2 on three workers: {:.1} s", began.elapsed().as_secs_f64()));
    if let Err(why) = context.require_sandbox("drains a worker, including unrelated workloads") {
        context.skip_part("draining without a spare worker", &why);
        return load.stop_and_check(context, "spread", 3, MAX_WRITE_GAP).await;
    }
    let Some(worker) = workers.first() else { return Ok(()) };
    load.mark("cordoned without a spare worker");
    context.kubectl(&["cordon", worker]).await?;
    let cordon_result = check_cordon_without_spare(context, &cluster, worker).await;
    let uncordoned_at = Instant::now();
    context.kubectl(&["uncordon", worker]).await?;
    cordon_result?;
    cluster.ready(uncordoned_at, LIMIT).await?;
    cluster.wait_healthy(3, 2, LIMIT).await?;
    check_spread(&cluster).await?;
    load.stop_and_check(context, "spread", 3, MAX_WRITE_GAP).await?;
    drain_without_spare(context, &cluster, worker).await.context("drained without a spare worker")
}

/// Checks that the status names the field with an unsatisfiable constraint, and that no member moves.
async fn check_unsatisfiable_constraints(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let before = cluster.uids().await?;
    for (constraints, expected_text) in [
        (
            json!({ "nodeSelector": { "disk": "scenario" } }),
            "spec.scheduling.nodeSelector requires disk=scenario",
        ),
        (json!({ "zone": { "pinning": { "zones": ["scenario"] } } }), "spec.scheduling.zone.pinning"),
    ] {
        cluster.change(spec_with_scheduling(OLD_IMAGE, &constraints)).await?;
        let is_reported = |cr: &ValkeyCluster| {
            cr.status.as_ref().is_some_and(|s| s.reason == "NoWorker" && s.message.contains(expected_text))
        };
        cluster
            .wait_for_status("the status to name the field", context.bound(REPORT_TIMEOUT), is_reported)
            .await?;
    }
    let corrected = Instant::now();
    cluster.change(spec(OLD_IMAGE)).await?;
    cluster.ready(corrected, LIMIT).await?;
    ensure!(cluster.uids().await? == before, "a member was replaced");
    Ok(())
}

/// Drains a worker when there is no spare. `kubectl drain` evicts the copies one by one. Each serves
/// for as long as its grace period allows, and a primary does a planned failover first.
async fn drain_without_spare(context: &TestContext, cluster: &Cluster, worker: &str) -> Result<()> {
    let load = Load::start(context, cluster).await?;
    load.mark("drained");
    let began = Instant::now();
    // Other Pods on the worker are not part of this scenario.
    let pod_selector = format!("--pod-selector={}={}", labels::CLUSTER, cluster.name);
    let result = async {
        context.kubectl(&["drain", worker, &pod_selector, "--timeout=120s"]).await?;
        let took = began.elapsed();
        ensure!(
            took >= MIN_TERMINATION_WAIT,
            "members without a replacement terminated too early, after {took:?}"
        );
        ensure_under_replicated(cluster, worker).await?;
        Ok(took)
    };
    let result: Result<Duration> = result.await;
    let uncordoned_at = Instant::now();
    context.kubectl(&["uncordon", worker]).await?;
    let took = result?;
    cluster.ready(uncordoned_at, LIMIT).await?;
    cluster.wait_healthy(3, 2, LIMIT).await?;
    check_spread(cluster).await?;
    context.say(format_args!(
        "no spare worker: drained after {:.1} s, fully replicated {:.1} s after uncordoning",
        took.as_secs_f64(),
        uncordoned_at.elapsed().as_secs_f64()
    ));
    load.refresh_nodes(cluster).await?;
    load.stop_and_check(context, "drained without a spare worker", 2, MAX_WRITE_GAP).await
}

/// Checks that the worker is empty, every shard is missing a copy, and the status reports that the
/// replacements cannot be scheduled.
async fn ensure_under_replicated(cluster: &Cluster, worker: &str) -> Result<()> {
    let left = cluster.workers().await?.into_values().filter(|w| w == worker).count();
    ensure!(left == 0, "{left} Pods are still on {worker}");
    let is_unschedulable = |reason: &str| reason == "NoWorker" || reason.contains("Unschedulable");
    let is_reported = |cr: &ValkeyCluster| {
        cr.status.as_ref().is_some_and(|s| s.ready_shards == 0 && is_unschedulable(&s.reason))
    };
    cluster
        .wait_for_status("the status to report unschedulable replacements", LIMIT, is_reported)
        .await
        .map(drop)
}

/// Checks that primaries move off the cordoned worker, its Pods stay, and the status asks for another
/// worker.
async fn check_cordon_without_spare(context: &TestContext, cluster: &Cluster, worker: &str) -> Result<()> {
    let is_reported = |cr: &ValkeyCluster| {
        cr.status.as_ref().is_some_and(|s| s.reason == "NoWorker" && s.message.contains("node.spread.shard"))
    };
    let reported_after =
        cluster.wait_for_status("the status to say that a worker is missing", LIMIT, is_reported).await?;
    let moved = eventually("the primaries to leave the worker", LIMIT, async || {
        let placement = cluster.workers().await?;
        for shard in 0..3 {
            let primary = cluster.primary_of(shard).await?;
            ensure!(placement.get(&primary).is_some_and(|w| w != worker), "{primary} is on {worker}");
        }
        Ok(())
    });
    moved.await?;
    let remaining = cluster.workers().await?.into_values().filter(|w| w == worker).count();
    ensure!(
        remaining == 3,
        "{remaining} copies are on {worker} instead of 3: none may leave before another is in sync"
    );
    context.say(format_args!(
        "no spare worker: reported after {:.1} s, primaries moved",
        reported_after.as_secs_f64()
    ));
    Ok(())
}

/// Checks that no two copies of a shard share a worker, and returns the workers that have Pods.
async fn check_spread(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let mut by_shard: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let pods = cluster.pods().await?;
    for (name, pod) in pods.iter().filter(|(_, p)| p.metadata.deletion_timestamp.is_none()) {
        let shard = pod.metadata.labels.as_ref().and_then(|l| l.get("valkey.io/shard-index")).cloned();
        let worker = pod.spec.as_ref().and_then(|s| s.node_name.clone()).unwrap_or_default();
        let is_first_on_worker =
            by_shard.entry(shard.unwrap_or_default()).or_default().insert(worker.clone());
        ensure!(is_first_on_worker, "{name} shares worker {worker} with another copy of its shard");
    }
    Ok(by_shard.into_values().flatten().collect())
}
