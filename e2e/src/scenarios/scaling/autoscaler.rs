//! Tests a CPU-based `HorizontalPodAutoscaler` with a real metrics server. The cluster scales out under
//! load, stays stable while the load lasts, and scales in afterwards.
//!
//! The resulting shard count also verifies the scale selector. The autoscaler multiplies the number of
//! selected Pods by the load ratio, so selecting replicas too would double the cluster.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use kube::Api;
use kube::api::PostParams;
use serde_json::{Value, json};
use valkey_cluster_operator::model::quantity::parse_thousandths;

use super::scale_shards::{LIMIT, check_even_slots, check_scale_selector};
use crate::harness::context::Suite;
use crate::harness::context::TestContext;
use crate::harness::kubectl_watch::KubectlWatch;
use crate::harness::load::cpu_load::CpuLoad;
use crate::harness::load::write_load::Load;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "an autoscaler with a real metrics server scales a loaded cluster out and in, without flapping",
    run: |context| run(context).boxed_local(),
};

/// The shard count before and after the load.
const MIN_SHARDS: u16 = 3;
/// The shard count under load: three shards at 1.6 times their CPU target need 4.8 shards, rounded up. If
/// replicas were counted, the autoscaler would ask for ten.
const SHARDS_UNDER_LOAD: u16 = 5;
/// The CPU request, in millicores.
const REQUEST_MILLICORES: u32 = 200;
/// The target CPU utilisation, as a percentage of the request.
const TARGET_PERCENT: u32 = 60;
/// The total load in millicores, including the servers' other work: 1.6 times the CPU target of `MIN_SHARDS`
/// primaries. If the autoscaler first stops at four shards, they are still 20% over target, well beyond its
/// 10% tolerance.
const LOAD_MILLICORES: u32 = MIN_SHARDS as u32 * REQUEST_MILLICORES * TARGET_PERCENT * 160 / 10_000;
/// Timeout for the metrics server's first results, which take two kubelet scrapes.
const METRICS_TIMEOUT: Duration = Duration::from_mins(3);
/// Timeout for an autoscaler decision. In the sandbox, it runs every 5 s on the last 10 s of metrics.
const DECISION_TIMEOUT: Duration = Duration::from_mins(4);
/// How long the load continues after the scale-out: twelve autoscaler cycles.
const STEADY_PERIOD: Duration = Duration::from_mins(1);
/// The longest time without an acknowledged write to a key.
const MAX_WRITE_GAP: Duration = Duration::from_millis(500);

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("installs a metrics server")?.clone();
    let progress = context.progress.clone();
    tokio::task::spawn_blocking(move || sandbox.install_metrics(&progress)).await??;
    let cluster = context.cluster(spec()).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    check_scale_selector(&cluster, MIN_SHARDS).await?;
    let kubectl_watch = KubectlWatch::start(context, &cluster)?;
    let load = Load::start_light(context, &cluster).await?;
    let idle = mean_primary_cpu(context, &cluster).await?;
    context.say(format_args!("{idle:.0} millicores for each primary before the load"));
    create_autoscaler(context, &cluster).await?;
    let cpu_load = CpuLoad::start(&cluster).await?;
    check_scale_out(context, &cluster, &load, &cpu_load).await?;
    let began = Instant::now();
    cpu_load.set(0);
    wait_for_shards(&cluster, MIN_SHARDS, DECISION_TIMEOUT).await.context("after the load")?;
    wait_until_scaled(context, &cluster, &load, MIN_SHARDS, began).await?;
    let (report, _) = load.end(context, "scaled by an autoscaler").await?;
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

fn spec() -> Value {
    json!({ "replicas": 1, "shards": MIN_SHARDS, "resources": { "requests": { "cpu": format!("{REQUEST_MILLICORES}m") } } })
}

/// Checks that the cluster grows under load, and keeps its size while the load lasts.
async fn check_scale_out(
    context: &TestContext,
    cluster: &Cluster,
    load: &Load,
    cpu_load: &CpuLoad,
) -> Result<()> {
    let began = Instant::now();
    cpu_load.set(LOAD_MILLICORES);
    if context.suite == Suite::Ci {
        // On a busy machine the load gets less CPU than it asks for, so accept any scale-out.
        let scaled_out = async || {
            let shards = cluster.get().await?.spec.shards;
            ensure!(shards > i32::from(MIN_SHARDS), "spec.shards is {shards}");
            Ok(u16::try_from(shards)?)
        };
        let requested =
            eventually("the autoscaler to ask for more shards", DECISION_TIMEOUT, scaled_out).await?;
        context.say(format_args!(
            "the autoscaler requested {requested} shards after {:.0} s",
            began.elapsed().as_secs_f64()
        ));
        return Ok(());
    }
    wait_for_shards(cluster, SHARDS_UNDER_LOAD, DECISION_TIMEOUT).await.context("under load")?;
    wait_until_scaled(context, cluster, load, SHARDS_UNDER_LOAD, began).await?;
    let generation = cluster.get().await?.metadata.generation;
    tokio::time::sleep(STEADY_PERIOD).await;
    let after = cluster.get().await?;
    context.say(format_args!(
        "{:.0} millicores for each primary under load",
        mean_primary_cpu(context, cluster).await?
    ));
    ensure!(
        after.metadata.generation == generation,
        "the autoscaler changed to {} shards under constant load",
        after.spec.shards
    );
    Ok(())
}

/// Waits until the autoscaler has asked for this many shards.
async fn wait_for_shards(cluster: &Cluster, expected: u16, limit: Duration) -> Result<()> {
    eventually(&format!("the autoscaler to ask for {expected} shards"), limit, async || {
        let shards = cluster.get().await?.spec.shards;
        ensure!(shards == i32::from(expected), "spec.shards is {shards}");
        Ok(())
    })
    .await
}

async fn wait_until_scaled(
    context: &TestContext,
    cluster: &Cluster,
    load: &Load,
    shards: u16,
    began: Instant,
) -> Result<()> {
    cluster.wait_healthy(usize::from(shards), 1, LIMIT).await?;
    load.refresh_nodes(cluster).await?;
    load.wait_for_writes().await?;
    cluster.ready(began, LIMIT).await?;
    check_even_slots(cluster, shards).await?;
    check_scale_selector(cluster, shards).await?;
    context.say(format_args!(
        "{shards} shards, balanced and Ready {:.0} s after the load changed",
        began.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// Creates the autoscaler that the manual recommends, with a shorter wait before it removes
/// shards.
async fn create_autoscaler(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let object: HorizontalPodAutoscaler = serde_json::from_value(json!({
        "metadata": { "name": cluster.name },
        "spec": {
            "scaleTargetRef": { "apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster", "name": cluster.name },
            "minReplicas": MIN_SHARDS,
            "maxReplicas": SHARDS_UNDER_LOAD + 1,
            "metrics": [{ "type": "Resource", "resource": {
                "name": "cpu", "target": { "type": "Utilization", "averageUtilization": TARGET_PERCENT } } }],
            "behavior": {
                "scaleUp": { "stabilizationWindowSeconds": 0 },
                "scaleDown": { "stabilizationWindowSeconds": 30 }
            }
        }
    }))?;
    let api: Api<HorizontalPodAutoscaler> = Api::namespaced(context.client.clone(), &cluster.namespace);
    api.create(&PostParams::default(), &object).await?;
    Ok(())
}

/// Returns the primaries' mean CPU usage in millicores, once the metrics server has data for all of
/// them.
async fn mean_primary_cpu(context: &TestContext, cluster: &Cluster) -> Result<f64> {
    let path = format!("/apis/metrics.k8s.io/v1beta1/namespaces/{}/pods", cluster.namespace);
    let primaries = cluster.primaries().await?;
    eventually("the metrics server to report every primary", METRICS_TIMEOUT, async || {
        let text = context.kubectl(&["get", "--raw", &path]).await?;
        let list: Value = serde_json::from_str(&text)?;
        let mut sum = 0.0;
        for pod in &primaries {
            let mut items = list.pointer("/items").and_then(Value::as_array).into_iter().flatten();
            let is_for_pod = |i: &&Value| i.pointer("/metadata/name").is_some_and(|n| n == pod.as_str());
            let item = items.find(is_for_pod).with_context(|| format!("no metrics for {pod}"))?;
            let usage = item.pointer("/containers/0/usage/cpu").and_then(Value::as_str).unwrap_or_default();
            let millicores =
                parse_thousandths(usage).with_context(|| format!("invalid CPU usage {usage:?}"))?;
            sum += f64::from(u32::try_from(millicores)?);
        }
        #[expect(clippy::cast_precision_loss, reason = "a few Pods")]
        Ok(sum / primaries.len() as f64)
    })
    .await
}
