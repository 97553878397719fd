//! Measures the operator's overhead when scaling an empty cluster, then scales a large dataset under
//! write load.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::json;

use super::scale_shards::{LIMIT, OLD_IMAGE, check_even_slots, kubectl_scale};
use crate::harness::context::TestContext;
use crate::harness::kubectl_watch::KubectlWatch;
use crate::harness::load::test_data::{count_keys, write_keys};
use crate::harness::load::write_load::Load;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "the operator adds little overhead to scaling, and a large dataset scales under write load",
    run: |context| run(context).boxed_local(),
};

/// The maximum time that the operator may add to scaling an empty cluster.
const MAX_OVERHEAD: Duration = Duration::from_secs(2);
/// How long Valkey makes a newly started primary reject writes. It does not count as the operator's overhead.
const WRITABLE_DELAY: Duration = Duration::from_secs(2);
/// Number of keys in the full suite.
const FULL_SUITE_KEYS: usize = 125_000;
/// The size of each value, in bytes.
const VALUE_BYTES: usize = 4096;
/// The longest time without an acknowledged write to a key.
const MAX_WRITE_GAP: Duration = Duration::from_millis(500);

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    for shards in [4, 3] {
        measure_overhead(context, &cluster, shards).await?;
    }
    // 120 MB, or 500 MB in the full suite.
    write_keys(context, &cluster, context.times(30_000, FULL_SUITE_KEYS), VALUE_BYTES).await?;
    let kubectl_watch = KubectlWatch::start(context, &cluster)?;
    scale_out_and_in(context, &cluster).await?;
    for line in kubectl_watch.end()? {
        context.say(line);
    }
    for _ in 0..context.times(0, 1) {
        check_key_by_key_migration(context).await.context(OLD_IMAGE)?;
    }
    Ok(())
}

/// Repeats the test on a Valkey version without atomic slot migration.
async fn check_key_by_key_migration(context: &TestContext) -> Result<()> {
    context.clean().await?;
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1, "image": OLD_IMAGE })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    write_keys(context, &cluster, FULL_SUITE_KEYS, VALUE_BYTES).await?;
    scale_out_and_in(context, &cluster).await
}

/// Adds a shard and removes it again, and checks that the number of keys stays the same.
async fn scale_out_and_in(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let before = count_keys(cluster).await?;
    for shards in [4, 3] {
        scale_under_load(context, cluster, shards)
            .await
            .with_context(|| format!("scaling to {shards} shards"))?;
    }
    let after = count_keys(cluster).await?;
    ensure!(after == before, "the key count changed from {before} to {after}");
    Ok(())
}

/// Scales an empty cluster and checks the operator's overhead: the time until the nodes report a healthy cluster
/// with `shards` shards, minus the unavoidable startup time of any new servers.
async fn measure_overhead(context: &TestContext, cluster: &Cluster, shards: u16) -> Result<()> {
    let known: Vec<SocketAddr> = cluster.addresses().await?.into_values().collect();
    let began = Instant::now();
    kubectl_scale(context, cluster, shards).await?;
    // When the operator's overhead starts to count: at once for a scale-in, otherwise once the new shard can
    // accept writes.
    let started = async {
        if shards < 4 {
            return Ok(began);
        }
        // The new shard has two servers.
        eventually("the new servers to answer", LIMIT, async || {
            let new: Vec<SocketAddr> =
                cluster.addresses().await?.into_values().filter(|a| !known.contains(a)).collect();
            let answered = cluster.check_nodes(&new).await?.answered().count();
            ensure!(answered == 2, "{answered} of 2 servers replied");
            Ok(Instant::now() + WRITABLE_DELAY)
        })
        .await
    };
    let healthy = async {
        cluster.wait_healthy(usize::from(shards), 1, LIMIT).await?;
        Ok::<_, anyhow::Error>(Instant::now())
    };
    let (started, healthy) = tokio::try_join!(started, healthy)?;
    let overhead = healthy.saturating_duration_since(started);
    let total = healthy.saturating_duration_since(began).as_secs_f64();
    context.say(format_args!(
        "empty cluster scaled to {shards} shards in {total:.2} s, including {:.2} s of operator \
         overhead",
        overhead.as_secs_f64()
    ));
    ensure!(overhead < context.bound(MAX_OVERHEAD), "the operator's overhead is {overhead:?}");
    cluster.ready(began, LIMIT).await?;
    Ok(())
}

/// Changes the number of shards under write load. Checks that no write is lost and no gap exceeds
/// `MAX_WRITE_GAP`.
async fn scale_under_load(context: &TestContext, cluster: &Cluster, shards: u16) -> Result<()> {
    let load = Load::start(context, cluster).await?;
    let scaled = Instant::now();
    kubectl_scale(context, cluster, shards).await?;
    cluster.wait_healthy(usize::from(shards), 1, LIMIT).await?;
    load.refresh_nodes(cluster).await?;
    load.wait_for_writes().await?;
    cluster.ready(scaled, LIMIT).await?;
    check_even_slots(cluster, shards).await?;
    let (report, _) = load.end(context, &format!("scaling to {shards} shards")).await?;
    ensure!(report.lost() == 0, "acknowledged writes are lost: {}", report.summary());
    ensure!(
        report.longest_gap() < context.bound(MAX_WRITE_GAP),
        "the longest gap is {:?}",
        report.longest_gap()
    );
    Ok(())
}
