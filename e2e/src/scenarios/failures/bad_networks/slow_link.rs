//! Cases in which the replica's link carries only half of what clients write.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use sandbox::link_faults::Rate;
use serde_json::json;
use valkey_cluster_operator::api::{StatusReason, ValkeyCluster};

use super::pair::Pair;
use super::writer::{WRITE_INTERVAL, Writer, Writes};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::fault_guard::{FaultGuard, kill_server, slow_link};
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};
use crate::scenarios::full_nodes::trial::CaseRun;

const SLOW_RATE: Rate = Rate::mbit(2);
/// A lag of two seconds of writes, in bytes.
const SMALL_LAG: u64 = 1_000_000;
/// A lag in bytes that exceeds the socket's send buffer, which the kernel may still deliver after a crash.
const LARGE_LAG: u64 = 6_000_000;
/// How long confirmations must be steady. Without a remedy, none arrives after the first seconds.
const STEADY_SPAN: Duration = Duration::from_secs(10);
/// Timeout for a hand-over. A primary that waited for the lagging replica would serve for 285 s.
const HAND_OVER_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) async fn replica_is_replaced(trial: &CaseRun<'_>) -> Result<()> {
    let pair = Pair::create(trial, json!({})).await?;
    let (link, writer) = make_replica_lag(&pair, SMALL_LAG).await?;
    pair.wait_until_degraded(&[&pair.replica.pod, &pair.replica.worker]).await?;
    pair.wait_for_copy_on_third_worker().await?;
    eventually("the lagging replica to leave", trial.limit, async || {
        let is_left =
            pair.cluster.addresses().await?.values().any(|address| *address == pair.replica.address);
        ensure!(!is_left, "{} is still a member", pair.replica.pod);
        Ok(())
    })
    .await?;
    link.repair()?;
    writer.stop_and_ensure_none_lost(&pair.cluster, 0).await
}

pub(super) async fn crash_reports_loss(trial: &CaseRun<'_>) -> Result<()> {
    // The lagging replica must remain the only one, so no replacement may find a worker.
    let apart = json!({ "scheduling": { "node": { "spread": { "shard": { "mode": "Required" } } } } });
    let (pair, _cordon) = Pair::create_without_room(trial, apart).await?;
    let (link, writer) = make_replica_lag(&pair, LARGE_LAG).await?;
    kill_server(trial.context, &pair.cluster, &pair.primary.pod).await?;
    pair.wait_for_new_primary().await?;
    link.repair()?;
    let span = WRITE_INTERVAL * u32::try_from(writer.stop_and_count_lost(&pair.cluster, 0).await?)?;
    trial.record_measurement(format_args!("{span:.1?} of writes lost"));
    ensure!(span > Duration::from_secs(2), "only {span:?} of writes are lost, which need not be reported");
    let is_reported = |cr: &ValkeyCluster| {
        let loss = cr.status.as_ref().and_then(|status| status.last_loss.as_ref());
        loss.is_some_and(|loss| loss.reason == StatusReason::WritesLost.as_str())
    };
    pair.cluster.wait_for_status("the loss to be reported", DEFAULT_TIMEOUT, is_reported).await.map(drop)
}

pub(super) async fn confirmations_resume(trial: &CaseRun<'_>) -> Result<()> {
    let bucket = BackupStorage::bucket(trial.context, &trial.namespace).await?;
    let (mut pair, journal_worker) = Pair::create_with_journal(trial, &bucket, "Safe").await?;
    if journal_worker == pair.replica.worker {
        pair.swap_roles().await?;
    }
    let writer = pair.start_writer(Writes::Confirmed).await?;
    let began = Instant::now();
    let (link, bulk) = make_replica_lag(&pair, SMALL_LAG).await?;
    writer.wait_for_steady_writes(STEADY_SPAN, STEADY_SPAN + DEFAULT_TIMEOUT).await?;
    trial.record_measurement(format_args!("no confirmation for {:.1?}", writer.longest_gap_since(began)));
    drop(bulk);
    link.repair()?;
    writer.stop_and_ensure_none_lost(&pair.cluster, 0).await?;
    trial.wait_until_healthy(&pair.cluster).await
}

pub(super) async fn deleted_primary_hands_over(trial: &CaseRun<'_>) -> Result<()> {
    let pair = Pair::create(trial, json!({})).await?;
    let (_link, writer) = make_replica_lag(&pair, SMALL_LAG).await?;
    let began = Instant::now();
    pair.cluster.delete_pod(&pair.primary.pod).await?;
    let successor = pair.wait_for_new_primary().await?;
    let took = began.elapsed();
    trial.record_measurement(format_args!("handed over after {took:.1?}"));
    ensure!(successor.address != pair.replica.address, "the lagging replica {} took over", successor.pod);
    ensure!(took < HAND_OVER_TIMEOUT, "the hand-over took {took:?}");
    writer.stop_and_ensure_none_lost(&pair.cluster, 0).await
}

/// Slows the replica's link, and writes until the replica is `lag` bytes behind. Both go on until they are dropped.
async fn make_replica_lag(pair: &Pair<'_>, lag: u64) -> Result<(FaultGuard, Writer)> {
    let link = slow_link(pair.sandbox, &pair.replica.worker, SLOW_RATE)?;
    let writer = pair.start_writer(Writes::Bulky).await?;
    eventually("the replica to lag", 3 * DEFAULT_TIMEOUT, async || {
        let written = pair.primary.offset(&pair.cluster).await?;
        let behind = written.saturating_sub(pair.replica.offset(&pair.cluster).await?);
        ensure!(behind >= lag, "it is {behind} bytes behind");
        Ok(())
    })
    .await?;
    Ok((link, writer))
}
