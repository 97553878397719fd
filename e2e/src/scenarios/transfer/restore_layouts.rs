//! Tests that restores and refills (reloading a lost shard from a backup) work with any slot layout,
//! and that adding shards fixes a restore that does not fit.

use anyhow::Result;
use futures::FutureExt;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;

use super::steps::{LIMIT, back_up, contents_when_ready, delete_cluster, expect_refill, kill_shards, patch};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::contents::Contents;
use crate::harness::context::TestContext;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "two lost shards of a scaled cluster are refilled, and a balanced cluster is restored",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    refill_after_scaling(context).await?;
    context.clean().await?;
    restore_after_balancing(context).await
}

/// Refills two shards of a scaled-out cluster. Their combined keys would not fit in one shard.
async fn refill_after_scaling(context: &TestContext) -> Result<()> {
    context.require_sandbox("kills processes on the workers")?;
    let namespace = context.namespace().await?;
    let volume = BackupStorage::volume(context, &namespace, "backups", None).await?;
    let backup = json!({ "storage": volume.spec, "onShardLoss": "Refill" });
    let spec = json!({ "shards": 2, "replicas": 0, "resources": { "limits": { "memory": "64Mi" } }, "backup": backup });
    let cluster = context.apply(&namespace, "demo", spec).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    patch(&cluster, json!({ "spec": { "shards": 4 } })).await?;
    contents_when_ready(&cluster).await?;
    BulkData::of(Values::Strings(1000)).fill(&cluster, FillLevel::Bytes(90_000_000)).await?;
    let before = Contents::of(&cluster).await?;
    back_up(&cluster).await?;
    expect_refill(&cluster, kill_shards(context, &cluster, &[0, 2])).await?;
    before.ensure_equal(&contents_when_ready(&cluster).await?)
}

/// Restores a cluster that was balanced by memory. Its keys are all in the first half of the slots and together
/// exceed one shard's memory, so the restore would not fit if it gave both shards the same number of slots. Then
/// checks that a restore into one shard asks for a second, and succeeds once it is added.
async fn restore_after_balancing(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let volume = BackupStorage::volume(context, &namespace, "backups", None).await?;
    let manifest = |shards: u16, restores: bool| {
        json!({
            "shards": shards, "replicas": 0, "resources": { "limits": { "memory": "128Mi" } },
            "balance": { "by": "Memory", "windowSeconds": 10 }, "backup": { "storage": volume.spec },
            "restore": restores.then(|| json!({ "backup": { "name": "latest" } })),
        })
    };
    let cluster = context.apply(&namespace, "demo", manifest(2, false)).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    // Each hash tag stands for one tenant of the application.
    let tenants = BulkData::of(Values::Strings(1000)).in_shard(&cluster, 0).await?.limit_hash_tags(60);
    let tenants = tenants.fill(&cluster, FillLevel::Bytes(50_000_000)).await?;
    let is_balanced = |cr: &ValkeyCluster| {
        let balance = cr.status.as_ref().and_then(|status| status.balance.as_ref());
        balance.is_some_and(|balance| balance.reached_at.is_some())
    };
    cluster.wait_for_status("the tenants to be balanced", LIMIT, is_balanced).await?;
    tenants.fill(&cluster, FillLevel::Bytes(95_000_000)).await?;
    let before = Contents::of(&cluster).await?;
    back_up(&cluster).await?;
    delete_cluster(context, &cluster).await?;

    let same = context.apply(&namespace, "demo", manifest(2, true)).await?;
    before.ensure_equal(&contents_when_ready(&same).await?)?;
    delete_cluster(context, &same).await?;

    let small = context.apply(&namespace, "demo", manifest(1, true)).await?;
    let advises = |cr: &ValkeyCluster| {
        cr.status.as_ref().is_some_and(|status| status.message.contains("raise spec.shards by 1"))
    };
    small.wait_for_status("the status to advise another shard", LIMIT, advises).await?;
    patch(&small, json!({ "spec": { "shards": 2 } })).await?;
    before.ensure_equal(&contents_when_ready(&small).await?)
}
