//! Tests a value that is too large for key-by-key migration. Its slot stays on the source shard or is
//! rolled back, and blocks neither backups nor the upgrade that the status recommends. Backups also
//! work if the slot is too large to roll back.

use std::time::Instant;

use anyhow::{Result, ensure};
use futures::FutureExt;
use ledger::resp::tag_for;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;

use super::scale_shards::{LIMIT, OLD_IMAGE, check_even_slots};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::load::test_data::count_keys;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::{back_up, patch};

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a slot with a 70 MB value stays on its shard or is rolled back, and blocks neither \
            backups nor upgrades",
    run: |context| run(context).boxed_local(),
};

/// The last slot that migrates to the second shard.
const SLOT: u16 = 16_383;
const NEW_IMAGE: &str = "docker.io/valkey/valkey:9.1.2";

async fn run(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let volume = BackupStorage::volume(context, &namespace, "backups", None).await?;
    let spec =
        json!({ "shards": 1, "replicas": 1, "image": OLD_IMAGE, "backup": { "storage": volume.spec } });
    let cluster = context.apply(&namespace, "demo", spec).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let [large, small, unmovable] =
        ["large", "small", "heavy"].map(|name| format!("{{{}}}{name}", tag_for(SLOT)));
    Server::primary(&cluster, 0).await?.call(&["SETRANGE", &large, "70000000", "x"]).await?;

    patch(&cluster, json!({ "spec": { "shards": 2 } })).await?;
    let is_stuck =
        |cr: &ValkeyCluster| cr.status.as_ref().is_some_and(|status| status.reason == "SlotsStuck");
    cluster.wait_for_status("the slot to be stuck", LIMIT, is_stuck).await?;
    ensure_no_open_slots(&cluster).await?;

    half_migrate_slot(&cluster, &small, &unmovable).await?;
    back_up(&cluster).await?;
    let backup = cluster.get().await?.status.and_then(|status| status.backup);
    let stored = backup.and_then(|backup| Some(backup.recent.first()?.keys));
    ensure!(stored == Some(3), "the backup of the half-migrated slot has {stored:?} of 3 keys");

    let mut target = Server::primary(&cluster, 1).await?;
    target.call(&["ASKING"]).await?;
    target.call(&["DEL", &unmovable]).await?;
    eventually("the rollback", LIMIT, async || ensure_no_open_slots(&cluster).await).await?;
    let value = Server::primary(&cluster, 0).await?.number(&["STRLEN", &small]).await?;
    ensure!(value == 4, "the rolled-back key should have 4 bytes, but has {value}");
    back_up(&cluster).await?;

    patch(&cluster, json!({ "spec": { "image": NEW_IMAGE } })).await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    check_even_slots(&cluster, 2).await?;
    let keys = count_keys(&cluster).await?;
    ensure!(keys == 2, "{keys} of 2 keys are left");
    Ok(())
}

/// Pauses the operator and leaves `SLOT` half migrated, as if a migration had started without checking key sizes.
/// Creates the keys `small` and `unmovable` on the target, then resumes the operator. `unmovable` is too large to
/// move back to the source.
async fn half_migrate_slot(cluster: &Cluster, small: &str, unmovable: &str) -> Result<()> {
    patch(cluster, json!({ "spec": { "paused": true } })).await?;
    let is_paused = |cr: &ValkeyCluster| {
        cr.status.as_ref().is_some_and(|status| status.observed_generation == cr.metadata.generation)
    };
    cluster.wait_for_status("the pause", LIMIT, is_paused).await?;
    let (mut source, mut target) = (Server::primary(cluster, 0).await?, Server::primary(cluster, 1).await?);
    let (slot, from, to) =
        (SLOT.to_string(), cluster_nodes_line(&mut source).await?, cluster_nodes_line(&mut target).await?);
    target.call(&["CLUSTER", "SETSLOT", &slot, "IMPORTING", &from[..40]]).await?;
    source.call(&["CLUSTER", "SETSLOT", &slot, "MIGRATING", &to[..40]]).await?;
    target.call(&["ASKING"]).await?;
    target.call(&["SET", small, "kept"]).await?;
    target.call(&["ASKING"]).await?;
    target.call(&["SETRANGE", unmovable, "70000000", "x"]).await?;
    patch(cluster, json!({ "spec": { "paused": false } })).await
}

/// Checks that no node marks a slot as `MIGRATING` or `IMPORTING`, which `CLUSTER NODES` shows in brackets.
async fn ensure_no_open_slots(cluster: &Cluster) -> Result<()> {
    for pod in cluster.addresses().await?.keys() {
        let line = cluster_nodes_line(&mut Server::of_pod(cluster, pod).await?).await?;
        ensure!(!line.contains('['), "{pod} has a half-migrated slot: {line}");
    }
    Ok(())
}

/// Returns the server's own line from `CLUSTER NODES`, which starts with its node ID.
async fn cluster_nodes_line(server: &mut Server) -> Result<String> {
    let nodes = server.call(&["CLUSTER", "NODES"]).await?;
    Ok(nodes.text().unwrap_or_default().lines().filter(|line| line.contains("myself")).collect())
}
