//! Removes a module from the spec when it has keys, when it has none, and when its first keys arrive
//! during the removal. The test module's keys are called *notes*.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::json;
use valkey_cluster_operator::api::ValkeyClusterStatus;

use super::module_cluster::{ModuleCluster, Modules};
use crate::harness::load::test_data::count_keys;
use crate::harness::load::write_load::Load;
use crate::harness::quota;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::full_nodes::trial::CaseRun;

/// How long to let the operator retry before the notes are verified.
const RETRY_PERIOD: Duration = Duration::from_secs(2);

/// Removes the note module from the spec, leaving only `remaining_modules`. Expects the operator to block the
/// removal because notes exist, and then adds the module back.
pub(super) async fn attempt_removal(
    subject: &mut ModuleCluster<'_>,
    remaining_modules: Modules,
) -> Result<()> {
    let (reduced_spec, trial) = (remaining_modules.applied_to(&subject.spec), subject.trial);
    let remove = async |cluster: &Cluster| {
        cluster.change(reduced_spec).await?;
        wait_for_refusal(trial, cluster).await
    };
    subject.run_with_writes("attempt to remove the module", 0, remove).await?;
    restore_module(subject).await
}

/// Waits until the status reports the missing module, then gives the operator time to retry.
async fn wait_for_refusal(trial: &CaseRun<'_>, cluster: &Cluster) -> Result<()> {
    let message = eventually("the status to report the missing module", trial.limit, async || {
        let ValkeyClusterStatus { reason, message, .. } = cluster.get().await?.status.unwrap_or_default();
        ensure!(reason == "ModuleMissing" && message.contains("libnote.so"), "{reason}: {message}");
        Ok(message)
    });
    trial.context.say(message.await?);
    tokio::time::sleep(RETRY_PERIOD).await;
    Ok(())
}

/// Checks that the notes are still served while the removal is blocked, and that reverting the spec
/// restores the cluster.
async fn restore_module(subject: &mut ModuleCluster<'_>) -> Result<()> {
    subject
        .notes
        .ensure_on_primaries(&subject.cluster)
        .await
        .context("while the module is not in the spec")?;
    subject.change("putting the module back", subject.spec.clone()).await
}

/// Checks that a blocked removal keeps the only node of a shard without replicas.
pub(super) async fn without_replicas(trial: &CaseRun<'_>, version: &str) -> Result<()> {
    let mut subject = ModuleCluster::create(trial, version, &json!({ "shards": 2, "replicas": 0 })).await?;
    subject.change("adding the module", Modules::Note.applied_to(&subject.spec)).await?;
    attempt_removal(&mut subject, Modules::None).await
}

/// Checks that a module can be removed once all its keys are deleted.
pub(super) async fn without_keys(trial: &CaseRun<'_>, version: &str) -> Result<()> {
    let spec = Modules::Note.applied_to(&json!({ "shards": 1, "replicas": 1 }));
    let ModuleCluster { cluster, spec, .. } = ModuleCluster::create(trial, version, &spec).await?;
    let mut primary = Server::primary(&cluster, 0).await?;
    primary.call(&["NOTE.SET", "brief", "text"]).await?;
    primary.call(&["DEL", "brief"]).await?;
    let load = Load::start(trial.context, &cluster).await?;
    cluster.change(Modules::None.applied_to(&spec)).await?;
    trial.wait_until_healthy(&cluster).await?;
    load.stop_and_check_data(trial.context, "removing an unused module", 2).await?;
    for (pod, address) in cluster.addresses().await? {
        let mut server = Server::at(&cluster, address).await?;
        ensure!(!has_module(&mut server).await?, "{pod} still has the module");
        let behavior = server.setting("propagation-error-behavior").await?;
        ensure!(behavior == "ignore", "{pod} still has propagation-error-behavior {behavior}");
    }
    Ok(())
}

/// Removes the module while it has no keys, and stalls the rolling update once the only replica is in sync but
/// lacks the module. Then writes the first notes, which such a replica would acknowledge without storing them. The
/// operator must block the removal, and no note may be lost.
pub(super) async fn with_late_keys(trial: &CaseRun<'_>, version: &str) -> Result<()> {
    let spec = Modules::Note.applied_to(&json!({ "shards": 1, "replicas": 1 }));
    let mut subject = ModuleCluster::create(trial, version, &spec).await?;
    let (cluster, limit) = (&subject.cluster, trial.limit);
    Server::primary(cluster, 0).await?.call(&["SET", "plain", "text"]).await?;

    // The quota allows only the first replacement Pod, so the primary cannot be replaced yet.
    quota::limit_pods(trial.context, &trial.namespace, 3).await?;
    cluster.change(Modules::None.applied_to(&subject.spec)).await?;
    eventually("the first replacement", limit, async || {
        ensure!(cluster.pods().await?.len() == 3, "the replacement Pod does not exist yet");
        Ok(())
    })
    .await?;
    // Allow no new Pods, or the next replacement would start as soon as the old replica is gone.
    quota::limit_pods(trial.context, &trial.namespace, 0).await?;
    eventually("the only replica to lack the module", limit, async || {
        ensure_only_primary_has_module(cluster).await
    })
    .await?;
    ensure!(count_keys(cluster).await? == 1, "the cluster should contain only the string key");

    let resume_update = async |cluster: &Cluster| {
        eventually("the primary to have a note", limit, async || {
            let scan = ["SCAN", "0", "COUNT", "1000000", "TYPE", "note-text"];
            let reply = Server::primary(cluster, 0).await?.call(&scan).await?;
            ensure!(
                reply.items().and_then(|pair| pair.last()?.items()?.first()).is_some(),
                "the primary has no notes"
            );
            Ok(())
        })
        .await?;
        quota::remove_limit(trial.context, &trial.namespace).await?;
        wait_for_refusal(trial, cluster).await
    };
    subject
        .run_with_writes("writing the first notes while the replica lacks the module", 0, resume_update)
        .await?;
    restore_module(&mut subject).await
}

/// Checks that the shard consists of a primary with the module and an in-sync replica without it.
async fn ensure_only_primary_has_module(cluster: &Cluster) -> Result<()> {
    ensure!(cluster.pods().await?.len() == 2, "the former replica is still there");
    let primary = cluster.primary_of(0).await?;
    let mut replica = Server::of_pod(cluster, &cluster.replica_of(0, &primary).await?).await?;
    ensure!(has_module(&mut Server::of_pod(cluster, &primary).await?).await?, "the primary lacks the module");
    ensure!(!has_module(&mut replica).await?, "the replica has the module");
    match replica.number(&["DBSIZE"]).await? {
        1 => Ok(()),
        keys => bail!("the replica has {keys} keys"),
    }
}

async fn has_module(server: &mut Server) -> Result<bool> {
    Ok(server.call(&["INFO", "modules"]).await?.text().is_some_and(|text| text.contains("name=note,")))
}
