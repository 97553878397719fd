//! Scales out a cluster while its journal's uploads are slow. One segment then covers both the start of the new
//! shard and its first import.
//!
//! Valkey hides the slots and keys that a node is importing, so the journal could take such a node for empty. The
//! comparison that ends every scenario finds the keys that a restore would then lack.

use std::time::Instant;

use anyhow::{Result, anyhow, ensure};
use futures::FutureExt;
use serde_json::json;

use super::steps::{LIMIT, wait_for_journal};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::comparison::nodes::confirm_writes;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{FaultGuard, suspend_bucket};
use crate::harness::load::test_data::{count_keys, write_keys};
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::clients::changes::{patch, wait_until_settled};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a restore has every key after a scale-out during slow uploads of the journal",
    run: |context| run(context).boxed_local(),
};

const KEYS: usize = 6000;
const VALUE_BYTES: usize = 1000;
/// How often per second the new node updates its memory statistics. Until it does, an import leaves no trace in `INFO`
/// (measured on 9.1.2). At the default of 10, that time is shorter than the journal's 100 ms between polls.
const HZ: &str = "1";
/// The source's pause after each key that it exports, in microseconds. It makes an import span several polls.
const EXPORT_DELAY_US: &str = "200";
/// How long an upload hangs before the journal reads the new shard, in milliseconds. After 5 s the journal would report
/// a problem, and the operator would move slots without waiting for it.
const UPLOAD_DELAY_MS: &str = "3000";
/// A key whose slot stays with shard 0.
const PENDING_KEY: &str = "{b}pending";
const NEW_POD: &str = "valkey-demo-1-0";

async fn run(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let bucket = BackupStorage::bucket(context, &namespace).await?;
    let spec = json!({ "shards": 1, "replicas": 0, "backup": bucket.continuous_backup("demo") });
    let cluster = context.apply(&namespace, "demo", spec).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    wait_for_journal(&cluster).await?;
    write_keys(context, &cluster, KEYS, VALUE_BYTES).await?;
    let mut source = Server::primary(&cluster, 0).await?;
    source.call(&["SET", PENDING_KEY, "0"]).await?;
    source.call(&["CONFIG", "SET", "rdb-key-save-delay", EXPORT_DELAY_US]).await?;

    patch(&cluster, json!({ "shards": 2 })).await?;
    eventually("the new node to start", LIMIT, async || {
        Server::of_pod(&cluster, NEW_POD).await?.call(&["CONFIG", "SET", "hz", HZ]).await
    })
    .await?;
    let hang = hang_upload_until_reader_starts(&cluster, &bucket, &mut source).await?;
    eventually("the new shard to have slots", LIMIT, async || {
        ensure!(cluster.check().await?.shards().len() == 2, "it has none");
        Ok(())
    })
    .await?;
    hang.repair()?;

    wait_until_settled(&cluster).await?;
    let keys = count_keys(&cluster).await?;
    ensure!(usize::try_from(keys)? == KEYS + 1, "the primaries have {keys} of {} keys", KEYS + 1);
    confirm_writes(&cluster).await?;
    if bucket.backups()?.len() > 1 {
        let why =
            anyhow!("the journal needed a new backup, as it does if the machine delays an upload further");
        context.skip_part("the replay of a scale-out", &why);
    }
    Ok(())
}

/// Causes one slow upload after another. Returns once the journal reads the new shard, while an upload still hangs.
async fn hang_upload_until_reader_starts(
    cluster: &Cluster,
    bucket: &BackupStorage,
    source: &mut Server,
) -> Result<FaultGuard> {
    let began = Instant::now();
    loop {
        let hang = suspend_bucket(bucket)?;
        source.call(&["INCR", PENDING_KEY]).await?;
        // This starts the upload, and times out.
        source.call(&["WAITAOF", "0", "1", UPLOAD_DELAY_MS]).await?;
        let readers =
            async { Server::of_pod(cluster, NEW_POD).await?.info(["connected_slaves"]).await }.await;
        if matches!(readers, Ok([count]) if count > 0) {
            return Ok(hang);
        }
        ensure!(began.elapsed() < LIMIT, "the journal does not read {NEW_POD}: {readers:?}");
        hang.repair()?;
        source.call(&["WAITAOF", "0", "1", "10000"]).await?;
    }
}
