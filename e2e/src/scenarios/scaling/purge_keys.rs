//! Tests `purgeKeysOnRebalance`. A shard count or image change drops all keys exactly once, so
//! the change completes as soon as the new Pods run. Nothing else drops keys.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::events::v1::Event;
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::scale_shards::{LIMIT, check_even_slots, check_scale_selector};
use crate::harness::context::TestContext;
use crate::harness::load::test_data::{count_keys, write_keys};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scaling::scale_shards::kubectl_scale;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "with purgeKeysOnRebalance, only shard count and image changes drop the keys, and each \
            purge is reported once",
    run: |context| run(context).boxed_local(),
};

/// Another tag for the default version, so that Pods are replaced but still support atomic slot migration.
const OTHER_IMAGE: &str = "docker.io/valkey/valkey:9.1";
/// Enough keys to distinguish an emptied cluster from one that was not emptied.
const KEY_COUNT: usize = 3000;
/// The number of changes in this test that drop the keys: a scale-out, a scale-in and an image change.
const EXPECTED_PURGES: i32 = 3;
/// The size of each value, in bytes.
const VALUE_BYTES: usize = 100;

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(spec(3, true, None)).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    write_keys(context, &cluster, KEY_COUNT, VALUE_BYTES).await?;
    check_pod_loss_keeps_keys(context, &cluster).await?;
    for shards in [4, 3] {
        let began = Instant::now();
        kubectl_scale(context, &cluster, shards).await?;
        ensure_purged(context, &cluster, shards, began)
            .await
            .with_context(|| format!("scaling to {shards} shards"))?;
        write_keys(context, &cluster, KEY_COUNT, VALUE_BYTES).await?;
    }
    let began = Instant::now();
    cluster.change(spec(3, true, Some(OTHER_IMAGE))).await?;
    ensure_purged(context, &cluster, 3, began).await.context("changing the image")?;
    write_keys(context, &cluster, KEY_COUNT, VALUE_BYTES).await?;
    let reported = purge_events(context, &cluster).await?;
    ensure!(reported == EXPECTED_PURGES, "expected three purge events, found {reported}");
    check_without_purge(context, &cluster).await
}

fn spec(shards: u16, purge: bool, image: Option<&str>) -> Value {
    let mut spec = json!({ "shards": shards, "replicas": 1, "purgeKeysOnRebalance": purge });
    if let (Some(spec), Some(image)) = (spec.as_object_mut(), image) {
        spec.insert("image".to_owned(), json!(image));
    }
    spec
}

/// Checks that the keys are gone and the cluster has the desired size.
async fn ensure_purged(context: &TestContext, cluster: &Cluster, shards: u16, began: Instant) -> Result<()> {
    let ready_secs = cluster.ready(began, LIMIT).await?.as_secs_f64();
    cluster.wait_healthy(usize::from(shards), 1, LIMIT).await?;
    check_even_slots(cluster, shards).await?;
    check_scale_selector(cluster, shards).await?;
    let left = count_keys(cluster).await?;
    ensure!(left == 0, "{left} keys survived the purge");
    context.say(format_args!("{shards} shards: Ready after {ready_secs:.1} s, no key is left"));
    Ok(())
}

/// Checks that the loss of a primary drops no keys.
async fn check_pod_loss_keeps_keys(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let before = count_keys(cluster).await?;
    let primary = cluster.primary_of(1).await?;
    cluster.delete_pod(&primary).await?;
    eventually("the deleted primary to be replaced", LIMIT, async || {
        ensure!(!cluster.pods().await?.contains_key(&primary), "{primary} is still there");
        Ok(())
    })
    .await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    let after = count_keys(cluster).await?;
    ensure!(after == before, "deleting a primary changed the key count from {before} to {after}");
    context.say(format_args!("a primary's Pod deleted: {after} keys, as before"));
    Ok(())
}

/// Checks that scaling keeps the keys when `purgeKeysOnRebalance` is off.
async fn check_without_purge(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let before = count_keys(cluster).await?;
    cluster.change(spec(2, false, Some(OTHER_IMAGE))).await?;
    cluster.wait_healthy(2, 1, LIMIT).await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    let after = count_keys(cluster).await?;
    ensure!(after == before, "with purging off, the key count changed from {before} to {after}");
    context.say(format_args!("with purging off: all {after} keys kept"));
    Ok(())
}

/// Returns the number of `KeysPurged` events, counting every occurrence in a series.
async fn purge_events(context: &TestContext, cluster: &Cluster) -> Result<i32> {
    let api: Api<Event> = Api::namespaced(context.client.clone(), &cluster.namespace);
    eventually("the KeysPurged events", Duration::from_secs(20), async || {
        let all = api.list(&ListParams::default()).await?.items;
        let purged = all.iter().filter(|e| e.reason.as_deref() == Some("KeysPurged"));
        let count = purged
            .inspect(|e| context.say(e.note.clone().unwrap_or_default()))
            .map(|e| e.series.as_ref().map_or(1, |s| s.count))
            .sum();
        ensure!(count >= EXPECTED_PURGES, "only {count} purges were reported");
        Ok(count)
    })
    .await
}
