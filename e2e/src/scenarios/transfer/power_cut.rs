//! All workers lose power under write load. With a continuous backup, the cluster recovers
//! automatically.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use futures::future::{join, join_all};
use ledger::resp::{Reply, key_slot};
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;

use super::steps::{LIMIT, contents_when_ready, create_filled_cluster, wait_for_journal, write_durably};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::contents::Contents;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{FaultGuard, partition_worker, power_off};
use crate::harness::load::pipelines::{Command, Pipelines};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "after all workers lose power, the cluster recovers every write that WAITAOF confirmed",
    run: |context| run(context).boxed_local(),
};

/// Hash tags, one for each of three shards.
const TAGS: [&str; 3] = ["b", "c", "a"];
/// A writer that does not use `WAITAOF` may lose the writes acknowledged in at most this period before the
/// outage.
const MAX_LOSS_WINDOW: Duration = Duration::from_secs(2);
/// Timeout for a reply. A writer stops once its node has been unresponsive for this long.
const REPLY_TIMEOUT: Duration = Duration::from_secs(12);

/// A counter's acknowledged values, with timestamps.
type AckLog = RefCell<Vec<(i64, Instant)>>;

async fn run(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let bucket = BackupStorage::bucket(context, &namespace).await?;
    let spec =
        json!({ "shards": 3, "replicas": 1, "backup": { "storage": bucket.spec, "continuous": true } });
    let cluster = create_filled_cluster(context, &namespace, spec).await?;
    let initial = Contents::of(&cluster).await?;
    for round in 0..context.times(1, 10) {
        wait_for_journal(&cluster).await?;
        // `WAITAOF` also flushes other clients' writes to the backup, which would hide how much a client without
        // `WAITAOF` can lose. In every second round, the `WAITAOF` writers therefore stop before the outage.
        run_power_outage(context, &cluster, round % 2 == 0).await?;
        initial.ensure_subset_of(&contents_when_ready(&cluster).await?)?;
    }
    wait_for_journal(&cluster).await.map(drop)
}

/// Powers all workers off and on while each shard has one writer that uses `WAITAOF` (a durable writer) and one
/// that does not. Unless `is_durable_until_outage` is set, the durable writers stop after ten writes.
async fn run_power_outage(
    context: &TestContext,
    cluster: &Cluster,
    is_durable_until_outage: bool,
) -> Result<()> {
    let (sandbox, workers) = (context.require_sandbox("powers off all workers")?, context.workers().await?);
    let last_restore = |cr: &ValkeyCluster| cr.status.as_ref()?.last_restore.clone();
    let before = last_restore(&cluster.get().await?);
    // One entry per writer: its key, whether it uses `WAITAOF`, and its acknowledged values.
    let counters: Vec<(String, bool, AckLog)> = (TAGS.iter().flat_map(|tag| [(tag, true), (tag, false)]))
        .map(|(tag, is_durable)| (format!("{{{tag}}}durable:{is_durable}"), is_durable, AckLog::default()))
        .collect();
    let max_writes = if is_durable_until_outage { usize::MAX } else { 10 };
    let writers = counters.iter().map(|(key, is_durable, acks)| {
        increment_until_outage(cluster, key, is_durable.then_some(max_writes), acks)
    });
    let outage = async {
        eventually("all writers to write", LIMIT, async || {
            let has_written = |(_, is_durable, acks): &(_, bool, AckLog)| {
                acks.borrow().len() >= if *is_durable { 10 } else { 300 }
            };
            ensure!(counters.iter().all(has_written), "some writers have too few acknowledged writes");
            Ok(())
        })
        .await?;
        // Killing a worker's processes takes a while, so disconnect all workers first.
        let partitions =
            workers.iter().map(|worker| partition_worker(sandbox, worker)).collect::<Result<Vec<_>>>()?;
        let power_faults =
            workers.iter().map(|worker| power_off(sandbox, worker)).collect::<Result<Vec<_>>>()?;
        partitions.into_iter().try_for_each(FaultGuard::repair).map(|()| power_faults)
    };
    let (_, power_faults) = join(join_all(writers), outage).await;
    let began = Instant::now();
    power_faults?.into_iter().try_for_each(FaultGuard::repair)?;
    let is_back = |cr: &ValkeyCluster| {
        last_restore(cr) != before && cr.status.as_ref().is_some_and(|s| s.restore.is_none())
    };
    cluster.wait_for_status("the cluster to be refilled", LIMIT, is_back).await?;
    cluster.ready(began, LIMIT).await?;
    let took = began.elapsed().as_secs_f64();
    let restore = last_restore(&cluster.get().await?).context("the restore is gone from the status")?;
    ensure!(restore.warning.is_none(), "the refill finished with a warning: {restore:?}");
    let (confirmed, lost) = check_counters(cluster, &counters).await?;
    context.say(format_args!(
        "Ready {took:.1} s after the power returned; all {confirmed} confirmed writes are there, and {:.2} s of other writes were lost",
        lost.as_secs_f64()
    ));
    ensure!(lost <= context.bound(MAX_LOSS_WINDOW), "{lost:?} of writes were lost");
    Ok(())
}

/// Increments a counter until its node is gone. If `max_durable_writes` is `Some(n)`, uses `WAITAOF` and stops
/// after `n` writes.
async fn increment_until_outage(
    cluster: &Cluster,
    key: &str,
    max_durable_writes: Option<usize>,
    acks: &AckLog,
) -> Result<()> {
    let mut pipelines = Pipelines::new(cluster, REPLY_TIMEOUT).await?;
    while max_durable_writes.is_none_or(|max_writes| acks.borrow().len() < max_writes) {
        let replies = if max_durable_writes.is_some() {
            write_durably(&mut pipelines, key, &[&["INCR", key]]).await?
        } else {
            tokio::time::sleep(Duration::from_millis(10)).await;
            pipelines.send(&[Command { slot: key_slot(key), argv: vec!["INCR", key] }]).await?
        };
        acks.borrow_mut()
            .push((replies.first().and_then(Reply::number).context("INCR was rejected")?, Instant::now()));
    }
    Ok(())
}

/// Checks that no confirmed write was lost. Returns the number of confirmed writes, and the longest time
/// between any counter's first and last lost write.
async fn check_counters(cluster: &Cluster, counters: &[(String, bool, AckLog)]) -> Result<(usize, Duration)> {
    let (mut pipelines, mut confirmed, mut lost) = (Pipelines::new(cluster, LIMIT).await?, 0, Duration::ZERO);
    for (key, is_durable, acks) in counters {
        let replies = pipelines.send(&[Command { slot: key_slot(key), argv: vec!["GET", key] }]).await?;
        let value: i64 =
            replies.first().and_then(Reply::text).with_context(|| format!("{key} is gone"))?.parse()?;
        let acks = acks.borrow();
        let missing: Vec<&(i64, Instant)> =
            acks.iter().filter(|(acknowledged, _)| *acknowledged > value).collect();
        ensure!(
            !is_durable || missing.is_empty(),
            "{key} is {value}, and lacks {} confirmed writes",
            missing.len()
        );
        confirmed += if *is_durable { acks.len() } else { 0 };
        if let (Some((_, first)), Some((_, last))) = (missing.first(), missing.last()) {
            lost = lost.max(*last - *first);
        }
    }
    Ok((confirmed, lost))
}
