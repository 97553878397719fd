//! Tests recovery after a shard loses its only copy. Backups taken after the loss lack that shard's data, so the
//! last backup before it must be held, and the status and the kubectl plugin must point the user to it.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;

use super::steps::{
    LIMIT, back_up, condition, contents_when_ready, create_filled_cluster, delete_cluster, patch,
};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::contents::Contents;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::kill_server;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::plugin::program::Plugin;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "the last backup before a data loss is retained, blocks restoring `latest`, and recovers \
            the keys",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let bucket = BackupStorage::bucket(context, &namespace).await?;
    let plugin = Plugin::new(context, context.require_sandbox("runs the plugin")?, &namespace).await?;
    // Without verification, only the loss makes retention keep a second backup.
    let spec = json!({ "shards": 1, "replicas": 0, "backup": { "storage": bucket.spec, "keep": { "last": 1 },
        "verify": false },
        "restore": { "backup": { "name": "latest", "ifMissing": "StartEmpty" } } });
    let cluster = create_filled_cluster(context, &namespace, spec.clone()).await?;
    expect_output(&plugin, &["status", "demo"], "s3://backups/demo has no backup")?;
    let before = Contents::of(&cluster).await?;
    back_up(&cluster).await?;
    let before_loss = lose_shard(context, &cluster).await?;
    back_up(&cluster).await?;
    back_up(&cluster).await?;
    let after_loss = bucket.backups()?.pop().context("there is no backup")?;
    ensure!(bucket.backups()? == [&*before_loss, &after_loss], "the storage has {:?}", bucket.backups()?);
    expect_output(&plugin, &["backup", "list", "demo"], "held (ShardLost)")?;
    expect_output(&plugin, &["backup", "verify", "demo", &before_loss], "is intact")?;
    context.say(plugin.run(&["status", "demo"])?);

    delete_cluster(context, &cluster).await?;
    let cluster = context.apply(&namespace, "demo", spec).await?;
    let mentions_both = |cr: &ValkeyCluster| {
        condition(cr, "Degraded")
            .is_some_and(|c| c.message.contains(&before_loss) && c.message.contains(&after_loss))
    };
    cluster.wait_for_status("the restore of `latest` to be blocked", LIMIT, mentions_both).await?;
    context.say(plugin.run(&["status", "demo"])?);
    patch(&cluster, json!({ "spec": { "restore": { "backup": { "name": before_loss } } } })).await?;
    let edit = format!("skipUpTo to the newest backup, {after_loss}");
    let asks = |cr: &ValkeyCluster| condition(cr, "Degraded").is_some_and(|c| c.message.contains(&edit));
    cluster.wait_for_status("the restore to ask for a confirmation", LIMIT, asks).await?;
    patch(&cluster, json!({ "spec": { "restore": { "backup": { "skipUpTo": after_loss } } } })).await?;
    before.ensure_equal(&contents_when_ready(&cluster).await?)?;
    back_up(&cluster).await?;
    expect_output(&plugin, &["check", "demo"], &format!("newer backups up to {after_loss} were skipped"))?;
    expect_output(&plugin, &["backup", "release", "demo", &after_loss], "is released")?;
    ensure!(condition(&cluster.get().await?, "BackupHeld").is_none(), "a backup is still held");

    let newest = bucket.backups()?.pop().context("there is no backup")?;
    std::fs::write(bucket.last_data_file(&newest)?, "other bytes")?;
    expect_failure(&plugin, &["backup", "verify", "demo"], &format!("Backup {newest} is damaged"))?;
    context.kubectl(&["delete", "secret", "backup-key", "-n", &namespace]).await?;
    let is_reported =
        |cr: &ValkeyCluster| condition(cr, "BackupReady").is_some_and(|c| c.message.contains("backup-key"));
    cluster.wait_for_status("the status to report the missing encryption key", LIMIT, is_reported).await?;
    expect_failure(&plugin, &["check", "demo"], "no encrypted backup can be made or read")
}

/// Kills the shard's only node, and returns the backup named in `status.lastLoss`.
async fn lose_shard(context: &TestContext, cluster: &Cluster) -> Result<String> {
    kill_server(context, cluster, &cluster.primary_of(0).await?).await?;
    let backup_before_loss = |cr: &ValkeyCluster| cr.status.as_ref()?.last_loss.as_ref()?.backup.clone();
    cluster
        .wait_for_status("status.lastLoss to name a backup", LIMIT, |cr| backup_before_loss(cr).is_some())
        .await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    backup_before_loss(&cluster.get().await?).context("status.lastLoss no longer names a backup")
}

fn expect_output(plugin: &Plugin, args: &[&str], text: &str) -> Result<()> {
    let output = plugin.run(args)?;
    ensure!(output.contains(text), "{args:?} should print {text:?}:\n{output}");
    Ok(())
}

fn expect_failure(plugin: &Plugin, args: &[&str], text: &str) -> Result<()> {
    let output = plugin.output(args)?;
    let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(
        output.status.code() == Some(1) && printed.contains(text),
        "{args:?} should fail with {text:?}:\n{printed}"
    );
    Ok(())
}
