//! A shard that loses all its copies is refilled from the newest backup, while the other shards keep
//! their newer writes.

use std::time::Instant;

use anyhow::Result;
use futures::FutureExt;
use nix::sys::signal::Signal;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;

use super::steps::{LIMIT, back_up, contents_when_ready, create_filled_cluster};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::running_server;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::every_type::Contents;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a shard that loses all its copies is reloaded from the newest backup, without affecting \
            other shards",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("kills processes on the workers")?;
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
        let mut copies = Vec::new();
        for pod in cluster.pods().await?.keys().filter(|pod| pod.starts_with("valkey-demo-1-")) {
            copies.push(running_server(context, &cluster, pod).await?);
        }
        let began = Instant::now();
        for copy in &copies {
            sandbox.signal_running(copy, Signal::SIGKILL)?;
        }
        let is_refilled =
            |cr: &ValkeyCluster| cr.status.as_ref().is_some_and(|status| status.last_restore.is_some());
        cluster.wait_for_status("the refill to end", LIMIT, is_refilled).await?;
        let took = began.elapsed().as_secs_f64();
        before.ensure_equal(&contents_when_ready(&cluster).await?)?;
        context.say(format_args!("3×{replicas}: the shard is refilled {took:.1} s after its loss"));
        context.clean().await?;
    }
    Ok(())
}
