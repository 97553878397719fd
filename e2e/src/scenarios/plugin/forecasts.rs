//! Compares the predictions of `kubectl valkey plan` with what each change actually does.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Result, ensure};
use kubectl_valkey::forecast::Forecast;
use kubectl_valkey::forecast::change::{self, Assignment};
use serde_json::{Value, json};
use valkey_cluster_operator::model::Slots;

use super::program::Plugin;
use crate::harness::context::TestContext;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::load::test_data::{count_keys, write_keys};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

/// Each change as a `plan --set` argument, with the resulting shard and replica counts. CI runs only the
/// first four, which are the fastest.
const CHANGES: [(&str, u16, u16); 8] = [
    ("config.maxmemory-policy=allkeys-lru", 3, 1),
    ("image=docker.io/valkey/valkey:9.1", 3, 1),
    ("shards=4", 4, 1),
    ("shards=3", 3, 1),
    ("replicas=2", 3, 2),
    ("replicas=1", 3, 1),
    ("resources.limits.memory=256Mi", 3, 1),
    ("networking.tls.certificates.server.secretName=demo-tls", 3, 1),
];

/// Applies each change, and compares the Pods and slots that it affects with the prediction.
pub(super) async fn check_forecasts(context: &TestContext, plugin: &Plugin, cluster: &Cluster) -> Result<()> {
    let mut cluster = cluster.clone();
    let mut spec = json!({ "shards": 3, "replicas": 1 });
    for (change, shards, replicas) in CHANGES.into_iter().take(context.times(4, CHANGES.len())) {
        if change.contains("tls") && cluster.pki.is_none() {
            cluster.enable_tls().await?;
        }
        let began = Instant::now();
        let applying = forecast_and_apply(plugin, &cluster, &mut spec, change, (shards, replicas));
        let (predicted, actual) = if change.starts_with("image=") {
            plugin.upgrade_recording().during(context, applying).await?
        } else {
            applying.await?
        };
        ensure!(
            predicted == actual,
            "{change}: plan predicted {predicted:?}, but the actual cost was {actual:?}"
        );
        context.say(format_args!("{change}: {actual:?}, {:.1} s", began.elapsed().as_secs_f64()));
    }
    write_keys(context, &cluster, 100, 10).await?;
    check_purge_forecast(plugin, &cluster, spec).await
}

/// The Pod replacements and slot migration that a change causes.
#[derive(Debug, PartialEq, Eq)]
struct ChangeCost {
    /// The number of Pods deleted.
    pods_deleted: usize,
    /// The number of Pods created.
    pods_created: usize,
    /// The number of slots migrated.
    slots_moved: u16,
}

/// Plans and applies a change. Returns the predicted and the actual cost.
async fn forecast_and_apply(
    plugin: &Plugin,
    cluster: &Cluster,
    spec: &mut Value,
    change: &str,
    (shards, replicas): (u16, u16),
) -> Result<(ChangeCost, ChangeCost)> {
    let predicted: Forecast =
        serde_json::from_str(&plugin.run(&["plan", "demo", "--set", change, "-o", "json"])?)?;
    let predicted = ChangeCost {
        pods_deleted: predicted.replaced + predicted.removed,
        pods_created: predicted.replaced + predicted.added,
        slots_moved: predicted.slots,
    };
    let (pods, slots) = (cluster.uids().await?, slots_by_shard(cluster).await?);
    assign(spec, &[change])?;
    cluster.change(spec.clone()).await?;
    plugin.run(&["status", "demo", "--until", "Ready"])?;
    let members = usize::from(shards) * usize::from(1 + replicas);
    cluster.wait_healthy(shards.into(), replicas.into(), LIMIT).await?;
    let now = eventually("the old Pods to be gone", LIMIT, async || {
        let now = cluster.uids().await?;
        ensure!(now.len() == members, "{} Pods", now.len());
        Ok(now)
    });
    let now = now.await?;
    let (pods_deleted, pods_created) = (pods.difference(&now).count(), now.difference(&pods).count());
    Ok((
        predicted,
        ChangeCost {
            pods_deleted,
            pods_created,
            slots_moved: moved_slots(&slots, &slots_by_shard(cluster).await?),
        },
    ))
}

/// Checks that `plan` warns when a change drops all keys.
async fn check_purge_forecast(plugin: &Plugin, cluster: &Cluster, mut spec: Value) -> Result<()> {
    let changes = ["purgeKeysOnRebalance=true", "shards=2"];
    let args = ["plan", "demo", "-o", "json", "--set", changes[0], "--set", changes[1]];
    let predicted: Forecast = serde_json::from_str(&plugin.run(&args)?)?;
    let before = count_keys(cluster).await?;
    ensure!(
        predicted.drops_keys && before > 0,
        "plan should predict dropping the {before} keys: {predicted:?}"
    );
    assign(&mut spec, &changes)?;
    cluster.change(spec).await?;
    plugin.run(&["status", "demo", "--until", "Ready"])?;
    let left = count_keys(cluster).await?;
    ensure!(left == 0, "plan predicted dropping all keys, but {left} of {before} remain");
    Ok(())
}

/// Applies `--set` assignments to `spec`.
fn assign(spec: &mut Value, changes: &[&str]) -> Result<()> {
    let parsed = changes.iter().map(|change| change.parse::<Assignment>().map_err(anyhow::Error::msg));
    change::add_assignments(spec, &parsed.collect::<Result<Vec<_>>>()?);
    Ok(())
}

/// Returns each shard's slots according to the status.
async fn slots_by_shard(cluster: &Cluster) -> Result<BTreeMap<i32, Slots>> {
    let status = cluster.get().await?.status.unwrap_or_default();
    let slots = |text: &str| text.parse::<Slots>().map_err(|why| anyhow::anyhow!("{text}: {why}"));
    status.topology.iter().map(|t| Ok((t.shard, slots(&t.slots)?))).collect()
}

/// Returns how many slots moved to a different shard.
fn moved_slots(before: &BTreeMap<i32, Slots>, now: &BTreeMap<i32, Slots>) -> u16 {
    let none = Slots::none();
    now.iter().map(|(shard, slots)| slots.minus(before.get(shard).unwrap_or(&none)).len()).sum()
}
