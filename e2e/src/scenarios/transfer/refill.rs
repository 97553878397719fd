//! A shard that loses all its copies is refilled from the newest backup, while the other shards keep
//! their newer writes.

use std::time::Instant;

use anyhow::Result;
use futures::FutureExt;
use serde_json::json;

use super::steps::{back_up, contents_when_ready, create_filled_cluster, expect_refill, kill_shards};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::contents::Contents;
use crate::harness::context::TestContext;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a shard that loses all its copies is reloaded from the newest backup, without affecting \
            other shards",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("kills processes on the workers")?;
    for replicas in [1, 0] {
        let namespace = context.namespace().await?;
        let volume = BackupStorage::volume(context, &namespace, "backups", None).await?;
        let backup = json!({ "storage": volume.spec, "onShardLoss": "Refill" });
        let cluster = create_filled_cluster(
            context,
            &namespace,
            json!({ "shards": 3, "replicas": replicas, "backup": backup }),
        )
        .await?;
        back_up(&cluster).await?;
        BulkData::of(Values::Hashes)
            .in_shard(&cluster, 0)
            .await?
            .fill(&cluster, FillLevel::Bytes(1_000_000))
            .await?;
        let before = Contents::of(&cluster).await?;
        let began = Instant::now();
        expect_refill(&cluster, kill_shards(context, &cluster, &[1])).await?;
        let took = began.elapsed().as_secs_f64();
        before.ensure_equal(&contents_when_ready(&cluster).await?)?;
        context.say(format_args!("3×{replicas}: the shard is refilled {took:.1} s after its loss"));
        context.clean().await?;
    }
    Ok(())
}
