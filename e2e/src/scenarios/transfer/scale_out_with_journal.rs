//! Scales out a cluster while its journal's uploads are slow. One segment then usually covers both the start of a new
//! shard and its first import.
//!
//! Valkey hides the slots and keys that a node is importing, so the journal could take such a node for empty. The
//! comparison that ends every scenario finds the keys that a restore would then lack.

use std::convert::Infallible;

use anyhow::{Result, anyhow, ensure};
use futures::FutureExt;
use serde_json::json;

use super::steps::{LIMIT, wait_for_journal};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::comparison::nodes::confirm_writes;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::suspend_bucket;
use crate::harness::load::test_data::{count_keys, write_keys};
use crate::harness::server::Server;
use crate::scenarios::clients::changes::{patch, wait_until_settled};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a restore has every key after a scale-out during slow uploads of the journal",
    run: |context| run(context).boxed_local(),
};

const KEYS: usize = 6000;
const VALUE_BYTES: usize = 1000;
/// The final number of shards. Each new one is another chance to poll at the start of an import.
const SHARDS: usize = 4;
/// How often per second Valkey updates its memory statistics. Until it does, an import leaves no trace in `INFO`
/// (measured on 9.1.2). At the default of 10, that time is shorter than the journal's 100 ms between polls.
const HZ: &str = "2";
/// The source's pause after each key that it exports, in microseconds. It makes an import span several polls.
const EXPORT_DELAY_US: &str = "200";
/// How long each upload hangs, in milliseconds. After 5 s the journal would report a problem, and the operator would
/// move slots without waiting for it.
const UPLOAD_DELAY_MS: &str = "3000";
/// A key whose slot stays with shard 0.
const PENDING_KEY: &str = "{b}pending";

async fn run(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let bucket = BackupStorage::bucket(context, &namespace).await?;
    let spec = json!({ "shards": 1, "replicas": 0, "config": { "hz": HZ },
        "backup": bucket.continuous_backup("demo") });
    let cluster = context.apply(&namespace, "demo", spec).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    wait_for_journal(&cluster).await?;
    write_keys(context, &cluster, KEYS, VALUE_BYTES).await?;
    let mut source = Server::primary(&cluster, 0).await?;
    source.call(&["SET", PENDING_KEY, "0"]).await?;
    source.call(&["CONFIG", "SET", "rdb-key-save-delay", EXPORT_DELAY_US]).await?;

    patch(&cluster, json!({ "shards": SHARDS })).await?;
    tokio::select! {
        settled = wait_until_settled(&cluster) => settled?,
        Err(error) = keep_an_upload_pending(&bucket, source) => return Err(error),
    }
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

/// Causes one slow upload after another, until this is cancelled.
async fn keep_an_upload_pending(bucket: &BackupStorage, mut primary: Server) -> Result<Infallible> {
    loop {
        let hang = suspend_bucket(bucket)?;
        primary.call(&["INCR", PENDING_KEY]).await?;
        // This starts the upload, and times out.
        primary.call(&["WAITAOF", "0", "1", UPLOAD_DELAY_MS]).await?;
        hang.repair()?;
        primary.call(&["WAITAOF", "0", "1", "10000"]).await?;
    }
}
