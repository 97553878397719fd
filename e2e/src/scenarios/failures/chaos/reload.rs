//! Refills and rewinds under the mixed workload. The write checker is not running, since both lose writes that only
//! replicas had.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use tokio::time::sleep;
use valkey_cluster_operator::model::Moment;

use crate::harness::comparison::data::ClusterData;
use crate::harness::comparison::nodes::confirm_writes;
use crate::harness::context::TestContext;
use crate::harness::load::mixed_workload::MixedWorkload;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::transfer::rewind::{now, request_rewind, wait_for_rewind};
use crate::scenarios::transfer::steps::{expect_refill, kill_shards};

/// How long the workload writes before a reload.
const WRITE_TIME: Duration = Duration::from_secs(2);
/// Timeout for a refilled cluster to become Ready.
const READY_TIMEOUT: Duration = Duration::from_mins(3);

/// Kills all servers of a shard while `workload` runs, and waits for the refill.
///
/// # Errors
/// If the refill ends with a warning.
pub(super) async fn refill(
    context: &TestContext,
    cluster: &Cluster,
    shard: u16,
    workload: impl Future<Output = Result<MixedWorkload>>,
) -> Result<()> {
    let workload = workload.await?;
    sleep(WRITE_TIME).await;
    // A repeated round may name a shard that only earlier rounds added.
    let shard = shard % u16::try_from(cluster.get().await?.spec.shards)?;
    expect_refill(cluster, kill_shards(context, cluster, &[shard])).await?;
    cluster.ready(Instant::now(), READY_TIMEOUT).await?;
    workload.stop().await.map(drop)
}

/// Runs `workload` for a moment, and rewinds to the time before it. Returns false if the journal has no timestamps for
/// that time, as happens if the machine stalls.
///
/// # Errors
/// If the rewind is refused for another reason, ends with a warning, or gives other data than there was.
pub(super) async fn rewind(
    cluster: &Cluster,
    workload: impl Future<Output = Result<MixedWorkload>>,
) -> Result<bool> {
    confirm_writes(cluster).await?;
    let target = now();
    let before = ClusterData::of(cluster).await?.primaries;
    let workload = workload.await?;
    sleep(WRITE_TIME).await;
    workload.stop().await?;
    let last = cluster.get().await?.status.and_then(|status| status.rewind);
    let number = last.map_or(1, |rewind| rewind.number + 1);
    request_rewind(cluster, number, target).await?;
    if let Err(refusal) = wait_for_rewind(cluster, number).await {
        return if is_untimed(cluster, target).await? { Ok(false) } else { Err(refusal) };
    }
    before.ensure_equal(&ClusterData::of(cluster).await?.primaries).context("after the rewind")?;
    let report = cluster.get().await?.status.and_then(|status| status.last_restore);
    let warning = report.context("the status has no last restore")?.warning;
    ensure!(warning.is_none(), "the rewind gave the right data, but warns: {warning:?}");
    Ok(true)
}

async fn is_untimed(cluster: &Cluster, time: Moment) -> Result<bool> {
    let journal = cluster.get().await?.status.and_then(|status| status.backup?.continuous);
    let bounds = |period: &String| {
        let (from, until) = period.split_once('/')?;
        Some(Moment::from_rfc_3339(from)?..=Moment::from_rfc_3339(until)?)
    };
    Ok(journal.unwrap_or_default().untimed.iter().filter_map(bounds).any(|period| period.contains(&time)))
}
