//! A failed restore keeps the cluster closed to clients and reports why. An interrupted restore still
//! loads every key.

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;

use super::steps::{
    LIMIT, back_up, contents_when_ready, create_filled_cluster, delete_cluster, ensure_closed,
    restoring_spec, wait_for_transfer_pod,
};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::contents::Contents;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{kill_operator, kill_server};
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::operator::operator_install::leader_pod;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a damaged backup, too little memory or a crash never results in a Ready cluster with \
            missing keys",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let volume = BackupStorage::volume(context, &namespace, "backups", None).await?;
    let spec = json!({ "shards": 3, "replicas": 0, "backup": { "storage": volume.spec } });
    let cluster = create_filled_cluster(context, &namespace, spec).await?;
    BulkData::of(Values::Strings(2000)).fill(&cluster, FillLevel::Bytes(300_000_000)).await?;
    let before = Contents::of(&cluster).await?;
    back_up(&cluster).await?;
    delete_cluster(context, &cluster).await?;

    let spec = restoring_spec(2, 1, &volume);
    let data_file = volume.last_data_file(&volume.backups()?.pop().context("there is no backup")?)?;
    let intact = std::fs::read(&data_file)?;
    std::fs::remove_file(&data_file)?;
    expect_restore_failure(context, &namespace, spec.clone(), "is missing").await?;
    std::fs::write(&data_file, intact.iter().rev().copied().collect::<Vec<u8>>())?;
    expect_restore_failure(context, &namespace, spec.clone(), "is damaged").await?;
    std::fs::write(&data_file, intact)?;
    let mut small = spec.clone();
    small
        .as_object_mut()
        .context("the spec should be an object")?
        .insert("resources".into(), json!({ "limits": { "memory": "128Mi" } }));
    expect_restore_failure(context, &namespace, small, "raise spec.resources.limits.memory").await?;

    for victim in ["its Pod", "a primary", "the operator"] {
        let restored = context.apply(&namespace, "restored", spec.clone()).await?;
        let pod = wait_for_transfer_pod(&restored, "restore").await?;
        let primary = wait_for_first_keys(&restored).await?;
        match victim {
            "its Pod" => restored.delete_pod(&pod).await?,
            "a primary" => kill_server(context, &restored, &primary).await?,
            _ => kill_operator(context, &leader_pod(&context.client).await?).await?,
        }
        before
            .ensure_equal(&contents_when_ready(&restored).await?)
            .with_context(|| format!("after killing {victim}"))?;
        context.say(format_args!("after killing {victim}, all {} keys match", before.count()));
        delete_cluster(context, &restored).await?;
    }
    Ok(())
}

/// Checks that a restore fails before loading any key, with a message that contains `expected_text`.
async fn expect_restore_failure(
    context: &TestContext,
    namespace: &str,
    spec: Value,
    expected_text: &str,
) -> Result<()> {
    let cluster = context.apply(namespace, "refused", spec).await?;
    let is_reported = |cr: &ValkeyCluster| {
        cr.status
            .as_ref()
            .is_some_and(|status| status.reason == "RestoreFailed" && status.message.contains(expected_text))
    };
    cluster.wait_for_status(&format!("the status to say {expected_text}"), LIMIT, is_reported).await?;
    context.say(cluster.get().await?.status.unwrap_or_default().message);
    ensure_closed(&cluster).await?;
    for pod in cluster.primaries().await? {
        ensure!(
            Server::of_pod(&cluster, &pod).await?.number(&["DBSIZE"]).await? == 0,
            "{pod} should have no keys"
        );
    }
    delete_cluster(context, &cluster).await
}

/// Waits until the primary of shard 0 has a key, and returns its Pod.
async fn wait_for_first_keys(cluster: &Cluster) -> Result<String> {
    let primary = cluster.primary_of(0).await?;
    let mut server = Server::of_pod(cluster, &primary).await?;
    eventually("the first key", LIMIT, async || {
        ensure!(server.number(&["DBSIZE"]).await? > 0, "the primary is still empty");
        Ok(())
    })
    .await?;
    Ok(primary)
}
