//! Counts the full syncs that a large primary performs when its replica's worker is briefly
//! unreachable.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures::FutureExt;
use serde_json::json;

use super::contender::{SHARDS, finish_writes, start_writes};
use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Figure, Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::harness::fault_guard::partition_worker;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::outage_report::LIMIT;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::failures::workers::{leader_worker, wait_for_worker};

pub(in crate::benchmark) const MEASUREMENT: Measurement = Measurement {
    name: "short_absence",
    run: Run::OnSandbox(|context, table| run(context, table).boxed_local()),
};

/// How long the worker is partitioned.
const PARTITION_DURATION: Duration = Duration::from_secs(10);
/// Shard size in megabytes. It exceeds 256 MiB, because for a smaller shard the operator replaces an
/// unreachable replica immediately instead of waiting for it.
const SHARD_MEGABYTES: usize = 300;

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let spec = json!({ "shards": SHARDS, "replicas": 1, "resources": { "limits": { "memory": "1Gi" } } });
    let cluster = context.cluster(spec).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let (shard, worker) = replica_not_on(&cluster, &leader_worker(context).await?).await?;
    let data = BulkData::of(Values::Strings(20_000)).in_shard(&cluster, shard).await?;
    data.fill(&cluster, FillLevel::Bytes(SHARD_MEGABYTES * 1_000_000)).await?;
    let primary = cluster.primary_of(shard).await?;
    let full_syncs = async || Server::of_pod(&cluster, &primary).await?.info(["sync_full"]).await;
    let [before] = full_syncs().await?;
    let checker = start_writes(&cluster, 1).await?;

    let partition = partition_worker(context.require_sandbox("partitions workers")?, &worker)?;
    tokio::time::sleep(PARTITION_DURATION).await;
    partition.repair()?;
    wait_for_worker(context, &worker).await?;
    cluster.wait_healthy(SHARDS.into(), 1, LIMIT).await?;
    cluster.ready(Instant::now(), LIMIT).await?;

    let [after] = full_syncs().await?;
    let syncs = Figure::new(u32::try_from(after - before)?.into(), "full syncs");
    let description = format!(
        "the worker of a replica with {SHARD_MEGABYTES} MB is back after {} s",
        PARTITION_DURATION.as_secs()
    );
    table.add(Row::new(description, syncs).with_goal(Goal::AtMost(0.0)));
    finish_writes(checker, 0).await.map(drop)
}

/// Returns a shard whose replica is not on the worker `excluded`, along with the replica's worker.
async fn replica_not_on(cluster: &Cluster, excluded: &str) -> Result<(u16, String)> {
    let mut workers = cluster.workers().await?;
    let mut placement = None;
    for shard in 0..SHARDS {
        let replica = cluster.replica_of(shard, &cluster.primary_of(shard).await?).await?;
        placement = placement
            .or(workers.remove(&replica).filter(|worker| worker != excluded).map(|worker| (shard, worker)));
    }
    placement.with_context(|| format!("all replicas are on {excluded}"))
}
