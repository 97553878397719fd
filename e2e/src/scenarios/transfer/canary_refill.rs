//! Loses each shard during a canary of a new major version, and the updated shard again during and after the rollback.
//! CI leaves out the rollback.

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::json;

use super::steps::{
    LIMIT, create_filled_cluster, expect_refill, increment_durably, kill_shards, write_durably,
};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::{Suite, TestContext};
use crate::harness::load::pipelines::Pipelines;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::clients::changes::{patch, wait_until_settled};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "during a canary and its rollback, a lost shard is refilled with every confirmed write",
    run: |context| run(context).boxed_local(),
};

const OLD_IMAGE: &str = "docker.io/valkey/valkey:8.1";
const NEW_IMAGE: &str = "docker.io/valkey/valkey:9.1";
/// One counter in each of the two shards.
const COUNTERS: [&str; 2] = ["{b}count", "{a}count"];
/// A key in shard 0.
const BLOCKER: &str = "{b}hash";

async fn run(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let bucket = BackupStorage::bucket(context, &namespace).await?;
    let spec = json!({ "shards": 2, "replicas": 0, "image": OLD_IMAGE,
        "backup": { "storage": bucket.spec, "continuous": true } });
    let cluster = create_filled_cluster(context, &namespace, spec).await?;
    increment_durably(&cluster, &COUNTERS, 1).await?;
    patch(&cluster, json!({ "image": NEW_IMAGE, "canaryShards": 1 })).await?;
    wait_until_settled(&cluster).await?;
    increment_durably(&cluster, &COUNTERS, 2).await?;

    lose_shard(context, &cluster, 1).await.context("the shard on the old version")?;
    increment_durably(&cluster, &COUNTERS, 3).await?;
    patch(&cluster, json!({ "canaryShards": 0 })).await?;
    lose_shard(context, &cluster, 0).await.context("the shard on the new version")?;
    increment_durably(&cluster, &COUNTERS, 4).await?;
    if context.suite == Suite::Full {
        roll_back(context, &cluster).await?;
    }
    Ok(())
}

async fn roll_back(context: &TestContext, cluster: &Cluster) -> Result<()> {
    // The old version cannot load a hash field with an expiry, so the rollback waits until that key is gone.
    let blocker: [&[&str]; 2] =
        [&["HSET", BLOCKER, "a", "1"], &["HEXPIRE", BLOCKER, "3600", "FIELDS", "1", "a"]];
    write_durably(&mut Pipelines::new(cluster, LIMIT).await?, BLOCKER, &blocker).await?;
    patch(cluster, json!({ "image": OLD_IMAGE })).await?;
    lose_shard(context, cluster, 0).await.context("during the rollback")?;
    eventually("the refilled key to be deleted", LIMIT, async || {
        let deleted = Server::primary(cluster, 0).await?.number(&["DEL", BLOCKER]).await?;
        ensure!(deleted == 1, "{BLOCKER} is missing");
        Ok(())
    })
    .await?;
    wait_until_settled(cluster).await?;
    increment_durably(cluster, &COUNTERS, 5).await?;
    lose_shard(context, cluster, 0).await.context("after the rollback")?;
    increment_durably(cluster, &COUNTERS, 6).await
}

async fn lose_shard(context: &TestContext, cluster: &Cluster, shard: u16) -> Result<()> {
    expect_refill(cluster, kill_shards(context, cluster, &[shard])).await
}
