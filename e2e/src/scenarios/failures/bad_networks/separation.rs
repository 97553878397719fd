//! Cases in which two workers cannot reach each other, while the third reaches both.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use tokio::time::sleep;
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::model::Slots;

use super::pair::{Member, Pair, sandbox_of};
use super::writer::{Route, Writer, Writes};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::fault_guard::separate_workers;
use crate::harness::operator::operator_metrics::counts_by_pod;
use crate::harness::server::Server;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};
use crate::scenarios::failures::workers::{leader_worker, operator_workers, primary_on, separate_operators};
use crate::scenarios::full_nodes::trial::CaseRun;
use crate::scenarios::transfer::steps::patch;

/// How long confirmations must be steady.
const STEADY_SPAN: Duration = Duration::from_secs(5);
/// Timeout for confirmations to be steady again. A journal Pod gives up by itself only after two minutes.
const JOURNAL_TIMEOUT: Duration = Duration::from_secs(75);
/// How long the separated leader is watched. It exceeds the node timeout, after which the nodes suspect each other.
const LEADER_SEPARATION: Duration = Duration::from_secs(25);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn replica_moves(trial: &CaseRun<'_>) -> Result<()> {
    let pair = Pair::create(trial, json!({})).await?;
    let writer = pair.start_writer(Writes::Acknowledged).await?;
    let _separation = separate_workers(pair.sandbox, &pair.primary.worker, &pair.replica.worker)?;
    pair.wait_until_degraded(&[&pair.primary.worker, &pair.replica.worker]).await?;
    pair.wait_for_copy_on_third_worker().await?;
    writer.stop_and_ensure_none_lost(&pair.cluster, 0).await
}

pub(super) async fn journal_moves(trial: &CaseRun<'_>) -> Result<()> {
    let bucket = BackupStorage::bucket(trial.context, &trial.namespace).await?;
    let (mut pair, old_worker) = Pair::create_with_journal(trial, &bucket, "Fast").await?;
    if old_worker == pair.primary.worker {
        pair.swap_roles().await?;
    }
    // Without the replica, the journal Pod is alone on its worker.
    patch(&pair.cluster, json!({ "spec": { "replicas": 0 } })).await?;
    trial.wait_until_healthy(&pair.cluster).await?;
    let writer = pair.start_writer(Writes::Confirmed).await?;
    let separation = separate_workers(pair.sandbox, &pair.primary.worker, &old_worker)?;
    let began = Instant::now();
    writer.wait_for_steady_writes(STEADY_SPAN, JOURNAL_TIMEOUT).await?;
    trial.record_measurement(format_args!("no confirmation for {:.1?}", writer.longest_gap_since(began)));
    eventually("the old journal Pod to leave", trial.limit, async || {
        ensure!(pair.journal_worker().await? != old_worker, "it is still on {old_worker}");
        Ok(())
    })
    .await?;
    separation.repair()?;
    writer.stop_and_ensure_none_lost(&pair.cluster, 0).await?;
    trial.wait_until_healthy(&pair.cluster).await
}

pub(super) async fn serving_primary_is_not_lost(trial: &CaseRun<'_>) -> Result<()> {
    let (context, sandbox) = (trial.context, sandbox_of(trial.context)?);
    separate_operators(context).await?;
    let cluster = trial.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    let leader = leader_worker(context).await?;
    let standby = operator_workers(context).await?.into_iter().find(|worker| *worker != leader);
    let standby = standby.context("there is no standby")?;
    let (shard, pod, hidden) = primary_on(&cluster, |worker| worker != leader && worker != standby).await?;
    let route = Route {
        worker: &standby,
        address: Member::find(&cluster, pod).await?.address,
        slot: Slots::share(shard, 3).iter().next().context("the shard has no slots")?,
    };
    let writer = Writer::start(sandbox, &cluster, route, Writes::Acknowledged).await?;
    let separation = separate_workers(sandbox, &leader, &hidden)?;
    let began = Instant::now();
    let names_worker =
        |cr: &ValkeyCluster| cr.status.as_ref().is_some_and(|status| status.message.contains(&leader));
    cluster.wait_for_status("the status to name the leader's worker", DEFAULT_TIMEOUT, names_worker).await?;
    while began.elapsed() < LEADER_SEPARATION {
        let series = ["valkey_operator_shards{", &cluster.namespace, r#"state="lost""#];
        let lost = counts_by_pod(context, &series).await?;
        ensure!(lost.values().all(|count| *count == 0), "shards count as lost: {lost:?}");
        sleep(SAMPLE_INTERVAL).await;
    }
    eventually("the standby to take over", trial.limit, async || {
        ensure!(leader_worker(context).await? == standby, "the leader is not on {standby}");
        Ok(())
    })
    .await?;
    eventually("every shard to have a working replica", trial.limit, async || {
        for shard in 0..3 {
            let mut primary = Server::primary(&cluster, shard).await?;
            ensure!(primary.number(&["WAIT", "1", "1000"]).await? > 0, "shard {shard} has none");
        }
        Ok(())
    })
    .await?;
    writer.wait_for_steady_writes(Duration::ZERO, DEFAULT_TIMEOUT).await?;
    separation.repair()?;
    writer.stop_and_ensure_none_lost(&cluster, shard).await
}
