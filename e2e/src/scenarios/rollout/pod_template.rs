//! Tests Pod and Service customisation, planned failovers on request, and zone pinning.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::{Api, ResourceExt};
use ledger::resp::Connection;
use serde_json::{Value, json};
use valkey_cluster_operator::api::status::HandOverState;
use valkey_cluster_operator::resources::labels;

use crate::harness::context::TestContext;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "container overrides, memory limits, labels, annotations, requested failovers and zone \
            pinning all take effect",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(4);
/// Two memory limits, and the percentage of the limit that becomes `maxmemory`.
const SMALL_LIMIT: &str = "1Gi";
const LARGE_LIMIT: &str = "2Gi";
const MAXMEMORY_PERCENT: u64 = 65;
/// The zone label on workers.
const ZONE_LABEL: &str = "topology.kubernetes.io/zone";

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(spec(SMALL_LIMIT, "blue")).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    wait_for_spec(context, &cluster, SMALL_LIMIT, "blue").await?;
    check_maxmemory(&cluster, 1 << 30).await?;
    let load = Load::start(context, &cluster).await?;
    check_metadata_change(context, &cluster).await?;
    check_container_change(context, &cluster).await?;
    load.refresh_nodes(&cluster).await?;
    run_planned_failover(context, &cluster).await?;
    load.stop_and_check(context, "template changes and a requested failover", 2, MAX_WRITE_GAP).await?;
    match context.require_sandbox("labels workers with zones") {
        Ok(_) => check_with_zone_labels(context).await,
        Err(why) => {
            context.skip_part("pinned zones", &why);
            Ok(())
        }
    }
}

/// Returns a spec with `memory` as both the memory limit and the `SCENARIO` environment variable, and
/// with `colour` in its labels and annotations.
fn spec(memory: &str, colour: &str) -> Value {
    json!({
        "shards": 3, "replicas": 1,
        "resources": { "requests": { "memory": "32Mi" }, "limits": { "memory": memory } },
        "containers": [{ "name": "server", "env": [{ "name": "SCENARIO", "value": memory }] }],
        "podMetadata": { "labels": { format!("team-{colour}"): "a" }, "annotations": { "example.com/colour": colour } },
        "serviceMetadata": { "labels": { "team": colour }, "annotations": { "example.com/colour": colour } }
    })
}

/// Waits until all Pods and the Service match the spec.
async fn wait_for_spec(context: &TestContext, cluster: &Cluster, memory: &str, colour: &str) -> Result<()> {
    let services: Api<Service> = Api::namespaced(context.client.clone(), &cluster.namespace);
    eventually("the Pods and the Service to match the spec", LIMIT, async || {
        for (name, pod) in cluster.pods().await? {
            let teams: Vec<&String> = pod.labels().keys().filter(|k| k.starts_with("team-")).collect();
            ensure!(teams == [&format!("team-{colour}")], "{name} has the labels {teams:?}");
            let actual = pod.annotations().get("example.com/colour");
            ensure!(actual.is_some_and(|c| c == colour), "{name} has the colour {actual:?}");
            let variable = scenario_variable(&pod);
            ensure!(variable.as_deref() == Some(memory), "{name} has SCENARIO={variable:?}");
        }
        let service = services.get(&labels::common_name(&cluster.name)).await?;
        ensure!(
            service.labels().get("team").is_some_and(|c| c == colour),
            "the Service has {:?}",
            service.labels()
        );
        let actual = service.annotations().get("example.com/colour");
        ensure!(actual.is_some_and(|c| c == colour), "the Service has the colour {actual:?}");
        Ok(())
    })
    .await
}

/// Returns the server container's `SCENARIO` environment variable.
fn scenario_variable(pod: &Pod) -> Option<String> {
    let server = pod.spec.as_ref()?.containers.iter().find(|c| c.name == "server")?;
    server.env.as_ref()?.iter().find(|e| e.name == "SCENARIO")?.value.clone()
}

/// Checks that labels and annotations change on the existing Pods.
async fn check_metadata_change(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let (before, began) = (cluster.uids().await?, Instant::now());
    cluster.change(spec(SMALL_LIMIT, "red")).await?;
    wait_for_spec(context, cluster, SMALL_LIMIT, "red").await?;
    context.say(format_args!("labels and annotations updated in {:.1} s", began.elapsed().as_secs_f64()));
    ensure!(cluster.uids().await? == before, "a metadata change should not replace Pods");
    Ok(())
}

/// Checks that every node's `maxmemory` is the expected percentage of `limit`.
async fn check_maxmemory(cluster: &Cluster, limit: u64) -> Result<()> {
    let access = cluster.access().await?;
    for (pod, addr) in cluster.addresses().await? {
        let mut node = Connection::open(&access, addr, DEFAULT_TIMEOUT).await?;
        let reply = node.call(&["CONFIG", "GET", "maxmemory"], DEFAULT_TIMEOUT).await?;
        let actual = reply.items().and_then(|pair| pair.last()?.text()?.parse::<u64>().ok());
        ensure!(
            actual == Some(limit * MAXMEMORY_PERCENT / 100),
            "{pod} has the wrong maxmemory {actual:?} for a limit of {limit} bytes"
        );
    }
    Ok(())
}

/// Changes a container, which triggers a rolling update of every Pod.
async fn check_container_change(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let (before, began) = (cluster.uids().await?, Instant::now());
    cluster.change(spec(LARGE_LIMIT, "red")).await?;
    cluster.ready(began, LIMIT).await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    wait_for_spec(context, cluster, LARGE_LIMIT, "red").await?;
    check_maxmemory(cluster, 2 << 30).await?;
    ensure!(cluster.uids().await?.is_disjoint(&before), "every Pod should have been replaced");
    context.say(format_args!(
        "environment variable and memory limit rolled out in {:.1} s",
        began.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// Requests a planned failover of shard 0 with the `valkey.io/hand-over` annotation, and waits for it
/// to complete.
pub(crate) async fn run_planned_failover(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let before = cluster.primary_of(0).await?;
    let replica = cluster.replica_of(0, &before).await?;
    let (resource, request) = (format!("vkc/{}", cluster.name), format!("valkey.io/hand-over={replica}"));
    let began = Instant::now();
    context.kubectl(&["annotate", "-n", &cluster.namespace, &resource, &request]).await?;
    eventually("the requested Pod to become the primary", LIMIT, async || {
        let primary = cluster.primary_of(0).await?;
        ensure!(primary == replica, "the primary is {primary}, not {replica}");
        Ok(())
    })
    .await?;
    context.say(format_args!("requested failover completed in {:.1} s", began.elapsed().as_secs_f64()));
    cluster
        .wait_for_status("the status to report the failover as done", LIMIT, |cr| {
            let hand_over = cr.status.as_ref().and_then(|s| s.hand_over.as_ref());
            hand_over.is_some_and(|h| h.request == replica && h.state == HandOverState::Done)
        })
        .await?;
    cluster.ready(began, LIMIT).await?;
    Ok(())
}

/// Labels each worker with its own zone, runs `check_zone_pinning`, and removes the labels.
async fn check_with_zone_labels(context: &TestContext) -> Result<()> {
    let workers = context.workers().await?;
    let zone = |worker: &str| format!("zone-of-{worker}");
    for worker in &workers {
        let label = format!("{ZONE_LABEL}={}", zone(worker));
        context.kubectl(&["label", "node", worker, &label, "--overwrite"]).await?;
    }
    let result = check_zone_pinning(context, &workers.iter().map(|w| zone(w)).collect::<Vec<_>>()).await;
    for worker in &workers {
        context.kubectl(&["label", "node", worker, &format!("{ZONE_LABEL}-")]).await?;
    }
    result
}

/// Checks that copies are in the zones that they are pinned to, and that a deleted Pod is replaced in the same
/// zone.
async fn check_zone_pinning(context: &TestContext, zones: &[String]) -> Result<()> {
    let pinning =
        json!({ "shards": 3, "replicas": 1, "scheduling": { "zone": { "pinning": { "zones": zones } } } });
    let cluster = context.cluster(pinning).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    ensure_pinned_zones(&cluster, zones).await?;
    let deleted_pod = cluster.primary_of(1).await?;
    cluster.delete_pod(&deleted_pod).await?;
    let began = Instant::now();
    eventually("the deleted Pod to be replaced", LIMIT, async || {
        ensure!(!cluster.pods().await?.contains_key(&deleted_pod), "{deleted_pod} still exists");
        Ok(())
    })
    .await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    cluster.ready(began, LIMIT).await?;
    ensure_pinned_zones(&cluster, zones).await?;
    context.say(format_args!(
        "copies pinned to {} zones; {deleted_pod} was replaced within its zone",
        zones.len()
    ));
    Ok(())
}

/// Checks that the two members of shard `n` are in zones `n` and `n + 1`, wrapping around.
async fn ensure_pinned_zones(cluster: &Cluster, zones: &[String]) -> Result<()> {
    let pods = cluster.pods().await?;
    let mut zones_by_shard: BTreeMap<usize, BTreeSet<String>> = BTreeMap::new();
    for (name, worker) in cluster.workers().await? {
        let shard = pods.get(&name).and_then(|p| p.labels().get(labels::SHARD_INDEX)?.parse().ok());
        let shard = shard.with_context(|| format!("{name} has no shard"))?;
        zones_by_shard.entry(shard).or_default().insert(format!("zone-of-{worker}"));
    }
    for (shard, actual_zones) in &zones_by_shard {
        let expected = (*shard..*shard + 2).filter_map(|i| zones.get(i % zones.len().max(1)).cloned());
        let expected: BTreeSet<String> = expected.collect();
        ensure!(*actual_zones == expected, "shard {shard} is in {actual_zones:?} but pinned to {expected:?}");
    }
    ensure!(zones_by_shard.len() == 3, "{} shards have Pods", zones_by_shard.len());
    Ok(())
}
