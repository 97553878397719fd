//! Rotates the system users' passwords under load, triggered by an annotation or by deleting a Secret
//! key. No replication link breaks, no operator command fails, no Pod is replaced, and the old
//! passwords are rejected.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use ledger::resp::{Connection, Fault, Reply};
use serde_json::json;
use valkey_cluster_operator::api::annotations;
use valkey_cluster_operator::resources::system_users::{EXPORTER_USER, OPERATOR_USER, REPLICATION_USER};
use valkey_cluster_operator::resources::{Credentials, labels};

use crate::harness::context::TestContext;
use crate::harness::denied_commands;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::operator::operator_metrics::FailureCounts;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};
use crate::scenarios::operator::secrets;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "rotating system passwords under load breaks no replication link, fails no command and replaces no Pod",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// Timeout for every node to accept only the new password.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(3);

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let uids = cluster.uids().await?;
    let load = Load::start_as(context, &cluster, cluster.client_access()).await?;
    let syncs_before = sync_counts(&cluster).await?;
    let mut history = vec![credentials(&cluster).await?];
    let failures = FailureCounts::snapshot(context).await?;
    let rounds = context.times(2, 5);
    for round in 0..rounds {
        load.mark("rotation");
        let before = history.last().cloned().context("no password was recorded")?;
        let text = format!("round {round}");
        let after =
            check_rotation(context, &cluster, &before, request_rotation(context, &cluster, &text)).await?;
        check_old_passwords_refused(&cluster, &before).await?;
        history.push(after);
    }
    let before = history.last().cloned().context("no password was recorded")?;
    let after =
        check_rotation(context, &cluster, &before, delete_key(context, &cluster, OPERATOR_USER)).await?;
    ensure!(after.replication == before.replication, "the deletion of one key changed another password");
    history.push(after);
    failures.ensure_none_since(context, "new passwords", None).await?;
    ensure!(self::sync_counts(&cluster).await? == syncs_before, "a replica reconnected: {syncs_before:?}");
    check_reconnection(&cluster).await?;
    ensure!(cluster.uids().await? == uids, "Pods were replaced");
    cluster.ready(cluster.applied, LIMIT).await?;
    load.stop_and_check(context, "rotation under load", 1, MAX_WRITE_GAP).await?;
    let passwords = history
        .into_iter()
        .flat_map(|credentials| [credentials.operator, credentials.replication, credentials.exporter]);
    secrets::check_no_secret_leaks(context, &cluster, &passwords.collect::<Vec<_>>()).await
}

async fn credentials(cluster: &Cluster) -> Result<Credentials> {
    Credentials::from_secret(&cluster.secret().await?).map_err(anyhow::Error::msg)
}

/// Runs `trigger` to start a password rotation, checks that no replica login failed during it, and returns the new
/// passwords.
///
/// Failed operator logins are ignored, because the operator can only learn which password a node
/// accepts by trying.
async fn check_rotation(
    context: &TestContext,
    cluster: &Cluster,
    before: &Credentials,
    trigger: impl Future<Output = Result<()>>,
) -> Result<Credentials> {
    denied_commands::ensure_no_denials(cluster).await?;
    denied_commands::clear_acl_logs(cluster).await?;
    let began = Instant::now();
    trigger.await?;
    let after = wait_for_new_password(context, cluster, before).await?;
    context.say(format_args!("new passwords on six nodes after {:.2} s", began.elapsed().as_secs_f64()));
    denied_commands::ensure_no_failed_logins(cluster, REPLICATION_USER).await?;
    Ok(after)
}

/// Requests a rotation as a user does, by setting the rotation annotation to a new value, `text`.
async fn request_rotation(context: &TestContext, cluster: &Cluster, text: &str) -> Result<()> {
    let annotation = format!("{}={text}", annotations::ROTATE);
    let object = format!("valkeycluster/{}", cluster.name);
    context.kubectl(&["-n", &cluster.namespace, "annotate", "--overwrite", &object, &annotation]).await?;
    Ok(())
}

/// Deletes one key from the Secret that holds the system users' passwords.
async fn delete_key(context: &TestContext, cluster: &Cluster, key: &str) -> Result<()> {
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), &cluster.namespace);
    let body = json!({ "data": { key: null } });
    secrets.patch(&labels::secret_name(&cluster.name), &PatchParams::default(), &Patch::Merge(&body)).await?;
    Ok(())
}

/// Waits until the Secret holds a new password for the operator's user and no longer the previous one, and every
/// node accepts the new one. Returns all passwords in the Secret.
async fn wait_for_new_password(
    context: &TestContext,
    cluster: &Cluster,
    before: &Credentials,
) -> Result<Credentials> {
    eventually("the new passwords on every node", context.bound(ROTATION_TIMEOUT), async || {
        let now = credentials(cluster).await?;
        ensure!(
            now.missing.is_empty() && now.operator != before.operator,
            "the Secret holds the old password"
        );
        ensure!(now.former.is_none(), "the Secret still holds the former password");
        for (pod, addr) in cluster.addresses().await? {
            let access = cluster.access_as(OPERATOR_USER, &now.operator);
            let opened = Connection::open(&access, addr, DEFAULT_TIMEOUT).await;
            ensure!(opened.is_ok(), "{pod} rejects the new password: {:?}", opened.err());
        }
        Ok(now)
    })
    .await
}

/// Checks that the old passwords are rejected.
async fn check_old_passwords_refused(cluster: &Cluster, old: &Credentials) -> Result<()> {
    let logins = [
        (OPERATOR_USER, &old.operator),
        (REPLICATION_USER, &old.replication),
        (EXPORTER_USER, &old.exporter),
    ];
    for (user, password) in logins {
        let access = cluster.access_as(user, password);
        for (pod, addr) in cluster.addresses().await? {
            let opened = Connection::open(&access, addr, DEFAULT_TIMEOUT).await;
            let fault = opened.err();
            ensure!(
                matches!(fault, Some(Fault::Denied(_))),
                "{pod} should reject {user}'s old password: {fault:?}"
            );
        }
    }
    Ok(())
}

/// Returns each node's `INFO` lines that count full syncs, partial syncs and connected replicas. A change means
/// that a replication link broke.
async fn sync_counts(cluster: &Cluster) -> Result<BTreeMap<String, Vec<String>>> {
    let counters = ["sync_full", "sync_partial_ok", "sync_partial_err", "connected_slaves"];
    let access = cluster.client_access();
    let mut counts_by_pod = BTreeMap::new();
    for (pod, addr) in cluster.addresses().await? {
        let mut node = Connection::open(&access, addr, DEFAULT_TIMEOUT).await?;
        let info = node.call(&["INFO", "stats", "replication"], DEFAULT_TIMEOUT).await?;
        let text = info.text().unwrap_or_default().to_owned();
        let is_counter = |line: &&str| counters.iter().any(|c| line.starts_with(&format!("{c}:")));
        counts_by_pod.insert(pod, text.lines().filter(is_counter).map(str::to_owned).collect());
    }
    Ok(counts_by_pod)
}

/// Breaks the replication links, and checks that they reconnect with the new password and without a
/// full sync.
async fn check_reconnection(cluster: &Cluster) -> Result<()> {
    let access = cluster.client_access();
    let full_syncs = |counts: &BTreeMap<String, Vec<String>>| -> Vec<String> {
        counts.values().flatten().filter(|line| line.starts_with("sync_full")).cloned().collect()
    };
    let before = full_syncs(&sync_counts(cluster).await?);
    for addr in cluster.addresses().await?.into_values() {
        let mut node = Connection::open(&access, addr, DEFAULT_TIMEOUT).await?;
        let killed = node.call(&["CLIENT", "KILL", "TYPE", "REPLICA"], DEFAULT_TIMEOUT).await?;
        ensure!(matches!(killed, Reply::Integer(_)), "CLIENT KILL answers {killed:?}");
    }
    cluster.wait_healthy(3, 1, LIMIT).await?;
    ensure!(full_syncs(&sync_counts(cluster).await?) == before, "a replica needed a full sync");
    Ok(())
}
