//! Compares the time to create ten clusters concurrently with the time to start the same number of bare
//! Valkey Pods.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::try_join_all;
use futures::{FutureExt, TryStreamExt as _};
use k8s_openapi::api::core::v1::Pod;
use kube::api::PostParams;
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, Resource, ResourceExt as _};
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::harness::load::outage_report::{LIMIT, median};
use crate::harness::operator::operator_install::SANDBOX_IMAGE;

pub(super) const MEASUREMENT: Measurement = Measurement {
    name: "many_at_once",
    run: Run::OnSandbox(|context, table| run(context, table).boxed_local()),
};

/// Number of samples per median.
const ROUNDS: usize = 3;
const CLUSTERS: usize = 10;
/// The number of Pods in three shards with one replica each.
const PODS_PER_CLUSTER: usize = 6;
/// The goal for forming all clusters, as a multiple of the bare Pods' startup time. Formation follows startup, and
/// competes with Kubernetes for CPU.
const MAX_SLOWDOWN: f64 = 2.0;
/// Time for the workers to remove a round's containers, so that cleanup does not slow down the next
/// round.
const COOLDOWN: Duration = Duration::from_secs(15);

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let bare = time_bare_pods(context).await?;
        cool_down(context).await?;
        let (formed, ready) = time_clusters(context).await?;
        cool_down(context).await?;
        context.say(format_args!(
            "bare Pods run after {bare:.1?}; formed after {formed:.1?}, Ready after {ready:.1?}"
        ));
        times.push((bare, formed));
    }
    let (bare, formed) = times.into_iter().unzip();
    let (bare, formed) = (median(bare), median(formed));
    let row = Row::new("ten 3×1 are formed concurrently", formed).against("60 bare Pods are running", bare);
    table.add(row.with_goal(Goal::RatioAtMost(MAX_SLOWDOWN)));
    Ok(())
}

async fn cool_down(context: &TestContext) -> Result<()> {
    context.clean().await?;
    tokio::time::sleep(COOLDOWN).await;
    Ok(())
}

/// Starts as many Valkey Pods as the clusters have, without the operator. Returns the time until all are
/// running.
async fn time_bare_pods(context: &TestContext) -> Result<Duration> {
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &context.namespace().await?);
    let restricted = json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] },
        "runAsNonRoot": true, "runAsUser": 999, "seccompProfile": { "type": "RuntimeDefault" } });
    let server = json!({ "name": "server", "image": SANDBOX_IMAGE, "args": ["--save", ""], "securityContext": restricted });
    let pod: Pod = serde_json::from_value(json!({ "metadata": { "generateName": "bare-" },
        "spec": { "containers": [server], "automountServiceAccountToken": false } }))?;
    let (began, params) = (Instant::now(), PostParams::default());
    try_join_all((0..CLUSTERS * PODS_PER_CLUSTER).map(|_| pods.create(&params, &pod))).await?;
    let is_running = |pod: &Pod| pod.status.as_ref().is_some_and(|s| s.phase.as_deref() == Some("Running"));
    watch_until(pods, CLUSTERS * PODS_PER_CLUSTER, is_running).await?;
    Ok(began.elapsed())
}

/// Returns the times until all clusters are formed, and until all are Ready.
async fn time_clusters(context: &TestContext) -> Result<(Duration, Duration)> {
    let namespace = context.namespace().await?;
    let names: Vec<String> = (0..CLUSTERS).map(|number| format!("c{number}")).collect();
    let began = Instant::now();
    let spec = json!({ "shards": 3, "replicas": 1 });
    let clusters =
        try_join_all(names.iter().map(|name| context.apply(&namespace, name, spec.clone()))).await?;
    // Use the condition, because `status.formed` is already set when formation begins.
    let is_formed = |cluster: &ValkeyCluster| {
        let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
        conditions.any(|c| c.type_ == "ClusterFormed" && c.status == "True")
    };
    watch_until(Api::namespaced(context.client.clone(), &namespace), CLUSTERS, is_formed).await?;
    let formed = began.elapsed();
    for cluster in &clusters {
        cluster.ready(began, LIMIT).await?;
    }
    Ok((formed, began.elapsed()))
}

/// Watches until `count` objects have met the condition. Polling would distort the measurement.
async fn watch_until<K>(api: Api<K>, count: usize, condition: impl Fn(&K) -> bool) -> Result<()>
where
    K: Resource + Clone + std::fmt::Debug + serde::de::DeserializeOwned + Send + 'static,
{
    let mut watch = std::pin::pin!(watcher(api, watcher::Config::default()).applied_objects());
    let mut matched = std::collections::BTreeSet::new();
    while matched.len() < count {
        let changed = tokio::time::timeout(LIMIT, watch.try_next()).await??;
        matched.extend(changed.filter(&condition).map(|object| object.name_any()));
    }
    Ok(())
}
