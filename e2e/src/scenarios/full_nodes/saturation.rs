//! Writes at full speed to a store with a continuous backup, and takes one backup after another. The network is
//! healthy, so the operator must not mistake the load for a bad link.
//!
//! It runs for 30 minutes, or for `MINUTES`.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use futures::future::try_join_all;
use kube::ResourceExt as _;
use serde_json::json;
use tokio::time::sleep;

use super::aging::duration;
use super::cases::LIMIT;
use super::trial::{CaseRun, with_field};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::{Suite, TestContext};
use crate::harness::fault_guard::journal_pod;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::overwrites::Overwrites;
use crate::harness::membership::Membership;
use crate::harness::memory_watch::MemoryWatch;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::{back_up, wait_for_journal};

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "full-speed writes with backups cause no failover and no replaced Pod",
    run: |context| run(context).boxed_local(),
};

/// Small values saturate the CPU without filling the disk with the journal.
const VALUES: Values = Values::Strings(100);
/// The total size of the values.
const DATA_BYTES: usize = 30 << 20;
/// The number of clients. While one waits for its replies, the others keep the primaries busy.
const CLIENTS: usize = 3;
/// The time between backups, in which replicas must keep up without the pauses that a fork brings.
const BACKUP_PAUSE: Duration = Duration::from_secs(45);

async fn run(context: &TestContext) -> Result<()> {
    let duration = duration(Suite::Full)?;
    let trial = CaseRun::begin(context, LIMIT).await?;
    let volume = BackupStorage::volume(context, &trial.namespace, "backups", None).await?;
    let backup = with_field(&volume.continuous_backup("demo"), "keep", json!({ "last": 1 }));
    let spec = json!({ "shards": 3, "replicas": 1, "resources": { "limits": { "memory": "256Mi" } },
        "failoverPolicy": { "mode": "Safe" }, "backup": backup });
    let cluster = trial.cluster(spec).await?;
    wait_for_journal(&cluster).await?;
    MemoryWatch::new(context, &trial.namespace).during(saturate(context, &cluster, duration)).await?;
    trial.wait_until_healthy(&cluster).await
}

async fn saturate(context: &TestContext, cluster: &Cluster, duration: Duration) -> Result<()> {
    let (members, journal) = (Membership::of(cluster).await?, journal_pod(cluster).await?.uid());
    let data = BulkData::of(VALUES).fill(cluster, FillLevel::Bytes(DATA_BYTES)).await?;
    let clients = try_join_all((0..CLIENTS).map(|_| Overwrites::start(cluster, &data))).await?;
    let (began, mut backups) = (Instant::now(), 0);
    while began.elapsed() < duration {
        sleep(BACKUP_PAUSE).await;
        back_up(cluster).await?;
        backups += 1;
        members.ensure_unchanged(cluster).await?;
        ensure!(journal_pod(cluster).await?.uid() == journal, "the journal Pod was replaced");
    }
    let rate: u128 = try_join_all(clients.into_iter().map(Overwrites::stop)).await?.into_iter().sum();
    context.say(format_args!("{rate} writes/s and {backups} backups in {} s", began.elapsed().as_secs()));
    Ok(())
}
