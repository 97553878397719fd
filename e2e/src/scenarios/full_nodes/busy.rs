//! Tests servers that are busy, and must not be treated as dead.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use futures::future::try_join;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;

use super::trial::{CaseRun, spec_with_memory_limit, with_field};
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::connection_storm::open_connections;
use crate::harness::load::outage_report::wait_for_new_primary;
use crate::harness::load::test_data::count_keys;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::transfer::steps::condition;

/// Opens more connections than `maxmemory-clients` has room for. The evictions spare the operator, and are reported.
pub(super) async fn connection_storm(trial: &CaseRun<'_>) -> Result<()> {
    let cluster = trial.cluster(spec_with_memory_limit(3, 1, "192Mi")).await?;
    let primary = cluster.primary_of(0).await?;
    let connections = open_connections(&cluster, cluster.address(&primary).await?, 3000).await;
    trial.record_measurement(format_args!("{} connections answered", connections.len()));
    let reports_evictions =
        |cr: &ValkeyCluster| condition(cr, "ClientsEvicted").is_some_and(|c| c.status == "True");
    cluster.wait_for_status("the evictions to be reported", trial.limit, reports_evictions).await?;
    drop(connections);
    let log = trial.context.kubectl(&["logs", "-n", &trial.namespace, &primary, "-c", "server"]).await?;
    let evictions: Vec<&str> = log.lines().filter(|line| line.contains("Evicting client")).collect();
    ensure!(!evictions.is_empty(), "the server's log has no eviction");
    let own = evictions.iter().find(|line| line.contains("user=_operator"));
    ensure!(own.is_none(), "a connection of the operator was evicted: {own:?}");
    ensure!(trial.event_messages("PrimaryLost").await?.is_empty(), "the primary was reported as lost");
    trial.wait_until_healthy(&cluster).await
}

/// Deletes the only copy while a command blocks it for 12 s without any reply.
pub(super) async fn slow_command_on_last_copy(trial: &CaseRun<'_>) -> Result<()> {
    const SCRIPT: &str = "local start = os.clock() while os.clock() - start < 12 do end";
    let config = json!({ "busy-reply-threshold": "60000" });
    let cluster = trial.cluster(json!({ "shards": 1, "replicas": 0, "config": config })).await?;
    let (pod, keys) = fill(&cluster).await?;
    let (mut blocked, mut other) =
        (Server::of_pod(&cluster, &pod).await?, Server::of_pod(&cluster, &pod).await?);
    let delete_once_blocked = async {
        while tokio::time::timeout(Duration::from_secs(1), other.call(&["PING"])).await.is_ok() {}
        cluster.delete_pod(&pod).await
    };
    try_join(blocked.call(&["EVAL", SCRIPT, "0"]), delete_once_blocked).await?;
    wait_for_new_primary(&cluster, 0, &pod).await?;
    trial.ensure_recovers_with_keys(&cluster, keys).await
}

/// Deletes the only primary while it runs a script that has written and never ends.
pub(super) async fn runaway_script(trial: &CaseRun<'_>, mode: &str) -> Result<()> {
    const SCRIPT: &str = "server.call('DEL', KEYS[1]) while true do end";
    let spec = with_field(&spec_with_memory_limit(1, 1, "128Mi"), "failoverPolicy", json!({ "mode": mode }));
    let cluster = trial.cluster(spec).await?;
    let (pod, keys) = fill(&cluster).await?;
    let mut replica = Server::of_pod(&cluster, &cluster.replica_of(0, &pod).await?).await?;
    let (mut blocked, mut other) =
        (Server::of_pod(&cluster, &pod).await?, Server::of_pod(&cluster, &pod).await?);
    blocked.call(&["SET", "job", "1"]).await?;
    blocked.call(&["WAIT", "1", "0"]).await?;
    let wait_until_unkillable = eventually("the script to be unkillable", trial.limit, async || {
        let reply = other.attempt(&["SCRIPT", "KILL"]).await?;
        ensure!(reply.error().is_some_and(|error| error.starts_with("UNKILLABLE")), "{reply:?}");
        Ok(())
    });
    tokio::select! {
        reply = blocked.attempt(&["EVAL", SCRIPT, "1", "job"]) => bail!("the script ended: {reply:?}"),
        result = wait_until_unkillable => result?,
    }
    let began = Instant::now();
    cluster.delete_pod(&pod).await?;
    // The grace period is longer than the timeout.
    eventually("the replica to accept writes", trial.limit, async || replica.call(&["INCR", "job"]).await)
        .await?;
    trial.record_measurement(format_args!("writes resume after {:.1} s", began.elapsed().as_secs_f64()));
    trial.ensure_recovers_with_keys(&cluster, keys + 1).await
}

/// Writes some keys. Returns the primary's Pod and the number of keys.
async fn fill(cluster: &Cluster) -> Result<(String, i64)> {
    BulkData::of(Values::Strings(1000)).fill(cluster, FillLevel::Bytes(3_000_000)).await?;
    Ok((cluster.primary_of(0).await?, count_keys(cluster).await?))
}
