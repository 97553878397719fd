//! Tests the full lifecycle of a cluster with a module, from adding the module to restoring a backup. The
//! test module's keys are called *notes*. A second copy of that module stands in for the `search` module.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::resources::labels;

use super::module_cluster::{MODULE_SETTING, ModuleCluster, Modules, TRICKY_ARGUMENT, load_image};
use super::removal::attempt_removal;
use crate::harness::backup_storage::BackupStorage;
use crate::harness::fault_guard::kill_server;
use crate::harness::load::outage_report::wait_for_new_primary;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::clients::changes::wait_until_settled;
use crate::scenarios::full_nodes::trial::{CaseRun, spec_with_memory_limit, with_field};
use crate::scenarios::transfer::steps::{back_up, delete_cluster, patch, restoring_spec};

/// The `search` module's node-to-node port.
const SEARCH_PORT: u16 = 26673;
/// The percentage of `maxmemory` to fill with notes if `is_full` is set. The write load needs the rest.
const FILL_PERCENT: u64 = 70;
/// How long to check that a new shard gets no slots while it lacks the search indexes. A shard that has them gets
/// its first slots within 1 s.
const WATCH_DURATION: Duration = Duration::from_secs(3);

/// The parameters of a lifecycle run.
#[derive(Clone, Copy)]
pub(super) struct Lifecycle {
    /// The initial Valkey minor version.
    pub(super) version: &'static str,
    /// The minor version to upgrade to at the end.
    pub(super) upgrade: Option<&'static str>,
    /// Whether the nodes have a memory limit, and are filled with the test module's keys.
    pub(super) is_full: bool,
}

impl Lifecycle {
    pub(super) async fn run(self, trial: &CaseRun<'_>) -> Result<()> {
        let context = trial.context;
        let volume = BackupStorage::volume(context, &trial.namespace, "backups", None).await?;
        let spec = if self.is_full {
            spec_with_memory_limit(2, 1, "256Mi")
        } else {
            json!({ "shards": 2, "replicas": 1 })
        };
        let spec = with_field(&spec, "backup", json!({ "storage": volume.spec }));
        let mut subject = ModuleCluster::create(trial, self.version, &spec).await?;
        ensure!(search_peers(&subject).await?.is_empty(), "port {SEARCH_PORT} is open without modules");

        // Notes are written throughout this change, so a replica that still lacks the module may receive some.
        subject.change("adding the module", Modules::Note.applied_to(&subject.spec)).await?;
        if self.is_full {
            subject.notes.fill(&subject.cluster, FILL_PERCENT).await?;
        }
        let before = subject.cluster.uids().await?;
        subject
            .change("replacing all Pods for a second module", Modules::Both.applied_to(&subject.spec))
            .await?;
        for (name, pod) in subject.cluster.pods().await? {
            let is_old = pod.uid().is_some_and(|uid| before.contains(&uid));
            ensure!(!is_old || pod.metadata.deletion_timestamp.is_some(), "{name} was not replaced");
        }
        ensure_search_port(&subject).await?;

        let crash = async |cluster: &Cluster| {
            let primary = cluster.primary_of(0).await?;
            kill_server(context, cluster, &primary).await?;
            wait_for_new_primary(cluster, 0, &primary).await.map(drop)
        };
        subject.run_and_verify("crash of a primary", 1, crash).await?;
        check_failover_waits_for_indexes(&subject).await?;
        scale_out(&mut subject).await?;
        ensure_configured(&subject.cluster).await?;
        subject.change("scale-in", with_field(&subject.spec, "shards", 2)).await?;
        attempt_removal(&mut subject, Modules::Search).await?;
        if let Some(version) = self.upgrade {
            let spec = with_field(&subject.spec, "image", load_image(context, version)?);
            subject.change(&format!("upgrade to {version}"), spec).await?;
        }
        back_up_and_restore(&subject, &volume).await
    }
}

/// Checks that every node has the module argument and setting from the spec.
async fn ensure_configured(cluster: &Cluster) -> Result<()> {
    for (pod, address) in cluster.addresses().await? {
        let mut server = Server::at(cluster, address).await?;
        let value = server.setting(MODULE_SETTING.0).await?;
        ensure!(value == MODULE_SETTING.1, "{pod} has {} {value}", MODULE_SETTING.0);
        let info = server.call(&["INFO", "note"]).await?;
        let label = info.text().unwrap_or_default().lines().find_map(|line| line.strip_prefix("note_label:"));
        ensure!(label == Some(TRICKY_ARGUMENT), "{pod} received the wrong module argument: {label:?}");
    }
    Ok(())
}

/// Returns the peers of each network policy rule that opens the search port.
async fn search_peers(subject: &ModuleCluster<'_>) -> Result<Vec<Value>> {
    let Cluster { namespace, name, .. } = &subject.cluster;
    let policies = Api::<NetworkPolicy>::namespaced(subject.trial.context.client.clone(), namespace);
    let rules = policies.get(&labels::common_name(name)).await?.spec.and_then(|spec| spec.ingress);
    let search_rules = rules
        .into_iter()
        .flatten()
        .filter(|rule| rule.ports.iter().flatten().any(|port| json!(port.port) == json!(SEARCH_PORT)));
    Ok(search_rules.map(|rule| json!(rule.from)).collect())
}

/// Checks that the policy opens the search port only to members.
async fn ensure_search_port(subject: &ModuleCluster<'_>) -> Result<()> {
    let uid = subject.cluster.get().await?.uid();
    let members = json!([{ "podSelector": { "matchLabels": { labels::CLUSTER_UID: uid } } }]);
    let peers = search_peers(subject).await?;
    ensure!(peers == [members], "port {SEARCH_PORT} is open to {peers:?}");
    Ok(())
}

/// Checks that a planned failover waits until the target replica has finished building its search
/// indexes. The test module's `FT.BACKFILL` toggles whether it reports that it is still building them.
async fn check_failover_waits_for_indexes(subject: &ModuleCluster<'_>) -> Result<()> {
    let (cluster, limit) = (&subject.cluster, subject.trial.limit);
    cluster.wait_healthy(2, 1, limit).await?;
    let primary = cluster.primary_of(0).await?;
    let replica = cluster.replica_of(0, &primary).await?;
    let mut server = Server::of_pod(cluster, &replica).await?;
    server.call(&["FT.BACKFILL"]).await?;
    let request =
        |pod: Option<&str>| json!({ "metadata": { "annotations": { "valkey.io/hand-over": pod } } });
    patch(cluster, request(Some(&replica))).await?;
    let is_waiting = |cr: &ValkeyCluster| {
        cr.status
            .iter()
            .flat_map(|status| &status.waiting)
            .any(|step| step.message.ends_with("to build its search indexes"))
    };
    cluster.wait_for_status("the planned failover to wait for the indexes", limit, is_waiting).await?;
    ensure!(cluster.primary_of(0).await? == primary, "{replica} was promoted with incomplete indexes");
    server.call(&["FT.BACKFILL"]).await?;
    wait_for_new_primary(cluster, 0, &primary).await?;
    patch(cluster, request(None)).await
}

/// Creates an index on both shards, then adds a third shard, which must not get slots until it has the
/// index.
async fn scale_out(subject: &mut ModuleCluster<'_>) -> Result<()> {
    // The preceding failover may have left the primaries unbalanced.
    wait_until_settled(&subject.cluster).await?;
    for shard in 0..2 {
        Server::primary(&subject.cluster, shard).await?.call(&["FT.CREATE", "products"]).await?;
    }
    subject.spec = with_field(&subject.spec, "shards", 3);
    let (spec, limit) = (subject.spec.clone(), subject.trial.limit);
    let scale = async |cluster: &Cluster| {
        cluster.change(spec).await?;
        let primary =
            eventually("the new shard to have a replica", limit, async || new_primary(cluster).await);
        let mut primary = primary.await?;
        cluster.wait_for_status("the status to mention the indexes", limit, waits_for_indexes).await?;
        let began = Instant::now();
        while began.elapsed() < WATCH_DURATION {
            let owners = cluster.check().await?.shards().iter().filter(|shard| shard.slots > 0).count();
            ensure!(owners == 2, "{owners} shards have slots while the new one has no index");
            tokio::time::sleep(WATCH_DURATION / 10).await;
        }
        // The real module would copy the index definition from the other shards.
        primary.call(&["FT.CREATE", "products"]).await.map(drop)
    };
    subject.run_and_verify("scale-out", 0, scale).await
}

/// Connects to shard 2's primary, identified as the node that has a replica.
async fn new_primary(cluster: &Cluster) -> Result<Server> {
    let is_new = |shard: Option<&String>| shard.is_some_and(|shard| shard == "2");
    for (name, pod) in cluster.pods().await? {
        if is_new(pod.labels().get(labels::SHARD_INDEX)) {
            let mut server = Server::of_pod(cluster, &name).await?;
            if server.info(["connected_slaves"]).await? == [1] {
                return Ok(server);
            }
        }
    }
    bail!("no node of shard 2 has a replica")
}

fn waits_for_indexes(cr: &ValkeyCluster) -> bool {
    let mut delayed = cr.status.iter().flat_map(|status| status.waiting.iter().chain(&status.refused));
    delayed.any(|step| step.message.contains("indexes"))
}

/// Restores a backup into three shards: first without the module, which must fail, then with it.
async fn back_up_and_restore(subject: &ModuleCluster<'_>, volume: &BackupStorage) -> Result<()> {
    let CaseRun { context, namespace, limit, .. } = subject.trial;
    back_up(&subject.cluster).await?;
    delete_cluster(context, &subject.cluster).await?;
    let image = subject.spec.get("image").cloned().unwrap_or_default();
    let spec = with_field(&restoring_spec(3, 0, volume), "image", image);
    let restored = context.apply(namespace, "restored", Modules::Search.applied_to(&spec)).await?;
    let is_refused = |cr: &ValkeyCluster| {
        cr.status.as_ref().is_some_and(|s| s.reason == "RestoreFailed" && s.message.contains("module note"))
    };
    restored.wait_for_status("the restore to fail and report the missing module", *limit, is_refused).await?;
    restored.change(Modules::Both.applied_to(&spec)).await?;
    subject.trial.wait_until_healthy(&restored).await.context("the restore with the module")?;
    subject.notes.ensure_on_all_copies(&restored).await.context("the restore")?;
    let last = restored.get().await?.status.and_then(|status| status.last_restore);
    let warning = last.and_then(|last| last.warning).unwrap_or_default();
    ensure!(warning.contains("Vk-Search"), "the warning should mention the skipped index: {warning:?}");
    context.say(format_args!("restored all {} notes, with the warning: {warning}", subject.notes.count()));
    Ok(())
}
