//! Tests that a cluster that is broken in several ways does not slow down reconciliation of the
//! operator's other clusters.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use futures::future::try_join_all;
use serde_json::{Value, json};

use crate::harness::context::Suite;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{isolate_pod, kill_server, running_server, suspend_server};
use crate::harness::load::outage_report::{LIMIT, median};
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a badly broken cluster does not slow down the operator's other clusters",
    run: |context| run(context).boxed_local(),
};

/// How long the faults last before the other clusters are measured again.
const FAULT_DURATION: Duration = Duration::from_secs(15);
/// The maximum factor by which the healthy clusters may slow down.
const MAX_SLOWDOWN: u32 = 2;
/// If the median time to apply a setting stays within this, the test passes whatever the slowdown, because such
/// short times are mostly noise.
const NOISE_FLOOR: Duration = Duration::from_millis(200);

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("suspends, isolates and kills servers")?;
    let names: Vec<String> = (0..context.times(5, 19)).map(|n| format!("c{n}")).collect();
    let namespace = context.namespace().await?;
    let applied = names.iter().map(|name| context.apply(&namespace, name, spec("noeviction")));
    let clusters = try_join_all(applied).await?;
    for cluster in &clusters {
        cluster.ready(cluster.applied, LIMIT).await.with_context(|| cluster.name.clone())?;
    }
    let broken = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    broken.ready(broken.applied, LIMIT).await?;
    let before = median(time_setting_changes(&clusters, "allkeys-lru").await?);

    let mut primaries = Vec::new();
    for shard in 0..3 {
        primaries.push(broken.primary_of(shard).await?);
    }
    let [first, second, third] = primaries.as_slice() else { anyhow::bail!("expected three primaries") };
    let (addresses, workers) = (broken.addresses().await?, broken.workers().await?);
    let _hung = suspend_server(
        sandbox,
        running_server(context, &broken, &broken.replica_of(0, first).await?).await?,
    )?;
    let isolated =
        addresses.get(second).zip(workers.get(second)).context("the primary has no address or worker")?;
    let _isolation = isolate_pod(sandbox, isolated.1, isolated.0.ip())?;
    kill_server(context, &broken, third).await?;
    broken
        .change(json!({ "shards": 3, "replicas": 2, "image": "docker.io/valkey/valkey:missing",
        "config": { "no-such-setting": "1" } }))
        .await?;
    tokio::time::sleep(FAULT_DURATION).await;
    let during = median(time_setting_changes(&clusters, "allkeys-lfu").await?);

    context.say(format_args!(
        "median time to apply a setting across {} clusters: {before:?} normally, {during:?} alongside \
         a broken cluster",
        clusters.len()
    ));
    let factor = if context.suite == Suite::Ci { 10 * MAX_SLOWDOWN } else { MAX_SLOWDOWN };
    ensure!(
        during <= (before * factor).max(NOISE_FLOOR),
        "the broken cluster slowed changes from {before:?} to {during:?}"
    );
    Ok(())
}

fn spec(policy: &str) -> Value {
    json!({ "shards": 1, "replicas": 1, "config": { "maxmemory-policy": policy } })
}

/// Changes a setting of one cluster after another, and returns how long each took to be Ready.
async fn time_setting_changes(clusters: &[Cluster], policy: &str) -> Result<Vec<Duration>> {
    let mut durations = Vec::new();
    for cluster in clusters {
        let began = Instant::now();
        cluster.change(spec(policy)).await?;
        durations.push(cluster.ready(began, LIMIT).await.with_context(|| cluster.name.clone())?);
    }
    Ok(durations)
}
