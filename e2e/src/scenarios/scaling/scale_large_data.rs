//! Scales a large dataset under write load.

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
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a large dataset scales under write load",
    run: |context| run(context).boxed_local(),
};

/// Number of keys in the full suite.
const FULL_SUITE_KEYS: usize = 125_000;
/// The size of each value, in bytes.
const VALUE_BYTES: usize = 4096;
/// The longest time without an acknowledged write to a key.
const MAX_WRITE_GAP: Duration = Duration::from_millis(500);

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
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
