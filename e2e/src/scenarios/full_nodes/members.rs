//! Tests members that are evicted, killed, demoted or partitioned. The shard must always keep a correct
//! copy of its data.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;
use kube::api::EvictParams;
use nix::sys::signal::Signal;
use serde_json::json;

use super::trial::{CaseRun, spec_with_memory_limit, with_field};
use crate::harness::fault_guard::{partition_worker, running_server};
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values, fill_one_shard};
use crate::harness::load::test_data::count_keys;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::failures::workers::{leader_worker, primary_on, wait_for_worker};

/// How long the slowed-down sync takes. A terminating Pod with a 30 s grace period waits only 15 s for a sync.
const SLOW_SYNC: Duration = Duration::from_secs(18);
/// A partition long enough for the worker's Pods to be deleted. Kubernetes gives up on a worker after
/// 50 s.
const LONG_PARTITION: Duration = Duration::from_secs(130);
/// Timeout for the servers of deleted Pods to exit after their worker returns.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Evicts the replica and then the primary, while a sync takes longer than the grace period. The
/// second eviction has to wait until a new member has the data.
pub(super) async fn two_evictions(trial: &CaseRun<'_>) -> Result<()> {
    let cluster = trial
        .cluster(with_field(&spec_with_memory_limit(1, 1, "128Mi"), "terminationGracePeriodSeconds", 30))
        .await?;
    BulkData::of(Values::Strings(1000)).fill(&cluster, FillLevel::Bytes(3_000_000)).await?;
    let before = count_keys(&cluster).await?;
    let primary = cluster.primary_of(0).await?;
    let replica = cluster.replica_of(0, &primary).await?;
    let delay = (SLOW_SYNC / u32::try_from(before)?).as_micros().to_string();
    Server::of_pod(&cluster, &primary).await?.call(&["CONFIG", "SET", "rdb-key-save-delay", &delay]).await?;
    evict(trial, &cluster, &replica).await?;
    let began = Instant::now();
    evict(trial, &cluster, &primary).await?;
    trial.record_measurement(format_args!("second eviction after {:.1} s", began.elapsed().as_secs_f64()));
    ensure!(
        has_surviving_copy(&cluster, before).await?,
        "both copies were evicted before another one existed"
    );
    trial.ensure_recovers_with_keys(&cluster, before).await
}

/// Retries a Pod's eviction until it is allowed, as `kubectl drain` does.
async fn evict(trial: &CaseRun<'_>, cluster: &Cluster, pod: &str) -> Result<()> {
    eventually(&format!("the eviction of {pod} to be allowed"), trial.limit, async || {
        Ok(cluster.pod_api().evict(pod, &EvictParams::default()).await.map(drop)?)
    })
    .await
}

/// Whether any non-terminating Pod holds exactly `keys` keys.
async fn has_surviving_copy(cluster: &Cluster, keys: i64) -> Result<bool> {
    for address in cluster.addresses().await?.into_values() {
        // A starting server refuses the connection, and a loading server rejects the command.
        let Ok(mut server) = Server::at(cluster, address).await else { continue };
        if server.attempt(&["DBSIZE"]).await?.number() == Some(keys) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Shuts down the primary while its replica, the only other node, is paused and cannot tell the operator that it
/// has lost the primary. When the replica resumes, the terminated Pod is the only proof that the primary is dead.
pub(super) async fn unwitnessed_death(trial: &CaseRun<'_>) -> Result<()> {
    let cluster = trial.cluster(spec_with_memory_limit(1, 1, "256Mi")).await?;
    fill_one_shard(&cluster, 0).await?;
    let before = count_keys(&cluster).await?;
    let name = cluster.primary_of(0).await?;
    let mut primary = Server::of_pod(&cluster, &name).await?;
    let mut replica = Server::of_pod(&cluster, &cluster.replica_of(0, &name).await?).await?;
    replica.call(&["CLIENT", "PAUSE", "10000", "ALL"]).await?;
    // The connection drops when the server exits.
    if let Ok(reply) = primary.attempt(&["SHUTDOWN", "NOSAVE", "NOW", "FORCE"]).await {
        bail!("{name} answers SHUTDOWN with {reply:?}");
    }
    trial.ensure_recovers_with_keys(&cluster, before).await
}

/// Runs a script that writes, blocks its primary for longer than the node timeout, and writes again.
/// Afterwards, all nodes of the shard must have both writes or neither.
pub(super) async fn long_script(trial: &CaseRun<'_>) -> Result<()> {
    const SCRIPT: &str = "server.call('SET', KEYS[1], 2)
        local start = server.call('TIME')[1]
        while server.call('TIME')[1] - start < 5 do end
        return server.call('INCR', KEYS[1])";
    /// A key in shard 0.
    const KEY: &str = "b";
    let config = json!({ "cluster-node-timeout": "2000" });
    let cluster = trial.cluster(json!({ "shards": 3, "replicas": 1, "config": config })).await?;
    fill_one_shard(&cluster, 0).await?;
    let mut primary = Server::primary(&cluster, 0).await?;
    primary.call(&["SET", KEY, "1"]).await?;
    primary.call(&["WAIT", "1", "0"]).await?;
    let before = count_keys(&cluster).await?;
    // If the primary is demoted in the meantime, it returns an error or closes the connection.
    let reply = primary.attempt(&["EVAL", SCRIPT, "1", KEY]).await;
    trial.ensure_recovers_with_keys(&cluster, before).await?;
    // Retry, because the operator may still make a planned failover to spread the primaries over the workers.
    let value = eventually("the value of the key", trial.limit, async || {
        Server::primary(&cluster, 0).await?.number(&["GET", KEY]).await
    })
    .await?;
    // The value is 1 with neither of the script's writes, and 3 with both.
    ensure!(value == 1 || value == 3, "the key has the value {value}, and the script has returned {reply:?}");
    Ok(())
}

/// Partitions a worker for two minutes. When it returns, the servers of its deleted Pods must exit
/// promptly.
pub(super) async fn long_partition(trial: &CaseRun<'_>) -> Result<()> {
    let (context, sandbox) = (trial.context, trial.context.require_sandbox("partitions a worker")?);
    let cluster = trial.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    let leader = leader_worker(context).await?;
    let (shard, _, worker) = primary_on(&cluster, |worker| worker != leader).await?;
    fill_one_shard(&cluster, shard).await?;
    let (before, workers) = (count_keys(&cluster).await?, cluster.workers().await?);
    let pods = workers.iter().filter(|(_, on)| **on == worker);
    let servers = try_join_all(pods.map(|(pod, _)| running_server(context, &cluster, pod))).await?;
    let partition = partition_worker(sandbox, &worker)?;
    tokio::time::sleep(LONG_PARTITION).await;
    partition.repair()?;
    let returned_at = Instant::now();
    let exit_time = eventually("the deleted Pods' servers to exit", EXIT_TIMEOUT, async || {
        // SIGCONT has no effect on a running process, and fails if the process has exited.
        let running = servers.iter().filter(|s| sandbox.signal_running(s, Signal::SIGCONT).is_ok()).count();
        ensure!(running == 0, "{running} of {} servers are still running", servers.len());
        Ok(returned_at.elapsed())
    })
    .await;
    // The next case needs the worker, whatever the result.
    wait_for_worker(context, &worker).await.context("after the partition")?;
    trial.record_measurement(format_args!("servers exited after {:.1} s", exit_time?.as_secs_f64()));
    trial.ensure_recovers_with_keys(&cluster, before).await
}
