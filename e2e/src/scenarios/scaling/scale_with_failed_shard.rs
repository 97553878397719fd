//! Adds a shard while another shard has no primary. Slots migrate from the healthy shards first, and
//! the rest follow when the primary is back.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use kube::ResourceExt;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::model::Slots;

use super::scale_shards::kubectl_scale;
use super::scale_shards::{LIMIT, check_even_slots};
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{running_server, suspend_server};
use crate::harness::load::write_load::{Load, longest_gap_outside};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a scale-out proceeds on the healthy shards while one shard hangs, and completes when that \
            shard recovers",
    run: |context| run(context).boxed_local(),
};

/// The maximum write gap on the healthy shards, the same as for any scaling operation.
const MAX_WRITE_GAP: Duration = Duration::from_millis(500);
/// The shard whose only server hangs. It has no replica to promote, and the operator must not replace the server,
/// because a hang does not prove that its data is gone.
const HUNG_SHARD: u16 = 1;
/// The number of slots per shard with four shards.
const SLOTS_PER_SHARD: usize = 4096;

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("suspends a server")?;
    let config = json!({ "cluster-node-timeout": "2000" });
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 0, "config": config })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let hung = cluster.primary_of(HUNG_SHARD).await?;
    let uid = uid(&cluster, &hung).await?;
    let load = Load::start(context, &cluster).await?;
    load.mark("a server hangs");
    let stopped = suspend_server(sandbox, running_server(context, &cluster, &hung).await?)?;
    let is_primary_lost = |cr: &ValkeyCluster| cr.status.as_ref().is_some_and(|s| s.reason == "PrimaryLost");
    cluster.wait_for_status("the status to say that a shard has no primary", LIMIT, is_primary_lost).await?;
    load.mark("scale-out");
    let began = Instant::now();
    kubectl_scale(context, &cluster, 4).await?;
    wait_for_partial_migration(&cluster).await?;
    let partial_migration_time = began.elapsed();
    load.mark("server resumed");
    let resumed_at = Instant::now();
    stopped.repair()?;
    cluster.wait_healthy(4, 0, LIMIT).await.context("after the server resumed")?;
    load.refresh_nodes(&cluster).await?;
    load.wait_for_writes().await?;
    cluster.ready(resumed_at, LIMIT).await?;
    check_even_slots(&cluster, 4).await?;
    ensure!(self::uid(&cluster, &hung).await? == uid, "{hung} was replaced although it had the only copy");
    context.say(format_args!(
        "the healthy shards migrated their slots in {:.1} s; scaling completed {:.1} s after the \
         server resumed",
        partial_migration_time.as_secs_f64(),
        resumed_at.elapsed().as_secs_f64()
    ));
    let (report, _) = load.end(context, "scale-out with a hung shard").await?;
    ensure!(report.lost() == 0, "acknowledged writes are lost: {}", report.summary());
    let gap = longest_gap_outside(&report, &Slots::share(HUNG_SHARD, 3));
    context.say(format_args!("longest gap of the other shards: {} ms", gap.as_millis()));
    ensure!(
        gap < context.bound(MAX_WRITE_GAP),
        "a healthy shard accepted no writes for {gap:?}: {}",
        report.summary()
    );
    Ok(())
}

/// Waits until the two healthy shards report that they have migrated their surplus slots to the new
/// shard.
async fn wait_for_partial_migration(cluster: &Cluster) -> Result<()> {
    eventually("the healthy shards to migrate their slots", LIMIT, async || {
        let check = cluster.check().await?;
        let mut owned: Vec<usize> =
            check.shards().iter().filter(|s| s.primary_addr.is_some()).map(|s| s.slots).collect();
        owned.sort_unstable();
        ensure!(
            matches!(owned[..], [new, SLOTS_PER_SHARD, SLOTS_PER_SHARD] if new > 0 && new < SLOTS_PER_SHARD),
            "the responsive shards own {owned:?} slots"
        );
        Ok(())
    })
    .await
}

async fn uid(cluster: &Cluster, pod: &str) -> Result<Option<String>> {
    Ok(cluster.pods().await?.get(pod).and_then(ResourceExt::uid))
}
