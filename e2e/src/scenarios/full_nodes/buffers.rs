//! Tests clients and replicas that stop reading. The server must disconnect them before their output
//! buffers exhaust its memory.

use anyhow::{Result, ensure};
use serde_json::Value;

use super::trial::{CaseRun, spec_with_memory_limit, with_field, with_policy};
use crate::harness::fault_guard::{FaultGuard, running_server, suspend_server};
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values, random_text};
use crate::harness::load::paced_client::{PacedClient, argv};
use crate::harness::load::test_data::count_keys;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;

/// The memory limit of the servers.
const MEMORY_LIMIT: &str = "128Mi";
/// The size of each write or message, in bytes.
const PAYLOAD_BYTES: usize = 100_000;
/// Enough writes or messages to exceed the memory limit.
const PAYLOAD_COUNT: usize = 1500;
/// The rate of messages to a suspended replica, in bytes per second. Valkey only checks the size of a cluster bus
/// queue every 100 ms.
const PUBLISH_RATE: u32 = 40_000_000;
/// Valkey buffers up to 32 MB per subscriber, so this many subscribers can exceed the memory limit.
const SUBSCRIBERS: usize = 6;

/// Suspends the replica while the primary receives writes. The writes add one key, `flood`.
pub(super) async fn slow_replica(trial: &CaseRun<'_>) -> Result<()> {
    let (cluster, before) = create_partly_filled(trial, spec_with_memory_limit(1, 1, MEMORY_LIMIT)).await?;
    let mut primary = Server::primary(&cluster, 0).await?;
    let stopped = suspend_replica(trial, &cluster).await?;
    flood(&mut primary, "SET").await?;
    stopped.repair()?;
    trial.ensure_recovers_with_keys(&cluster, before + 1).await
}

/// Suspends the replica while the primary publishes, which queues the messages on the cluster bus.
pub(super) async fn publish_to_slow_replica(trial: &CaseRun<'_>) -> Result<()> {
    let spec = with_policy(&spec_with_memory_limit(1, 1, MEMORY_LIMIT), "allkeys-lru");
    let (cluster, before) = create_partly_filled(trial, spec).await?;
    let stopped = suspend_replica(trial, &cluster).await?;
    let messages = (0..PAYLOAD_COUNT).map(|_| argv(&["PUBLISH", "flood", random_text(PAYLOAD_BYTES)]));
    PacedClient::new(&cluster, PUBLISH_RATE).send_all(messages).await?;
    stopped.repair()?;
    trial.ensure_recovers_with_keys(&cluster, before).await
}

async fn suspend_replica(trial: &CaseRun<'_>, cluster: &Cluster) -> Result<FaultGuard> {
    let name = cluster.replica_of(0, &cluster.primary_of(0).await?).await?;
    let replica = running_server(trial.context, cluster, &name).await?;
    suspend_server(trial.context.require_sandbox("suspends a process")?, replica)
}

/// Publishes to subscribers that read nothing.
pub(super) async fn slow_subscribers(trial: &CaseRun<'_>, version: &str) -> Result<()> {
    let spec = with_field(
        &spec_with_memory_limit(1, 0, MEMORY_LIMIT),
        "image",
        format!("docker.io/valkey/valkey:{version}"),
    );
    let (cluster, before) = create_partly_filled(trial, spec).await?;
    let mut subscribers = Vec::new();
    for _ in 0..SUBSCRIBERS {
        let mut subscriber = Server::primary(&cluster, 0).await?;
        subscriber.call(&["SUBSCRIBE", "flood"]).await?;
        subscribers.push(subscriber);
    }
    let mut publisher = Server::primary(&cluster, 0).await?;
    flood(&mut publisher, "PUBLISH").await?;
    // `PUBLISH` returns the number of subscribers that received the message.
    let left = publisher.number(&["PUBLISH", "flood", "last"]).await?;
    ensure!(left == 0, "{left} of {} subscribers are still connected", subscribers.len());
    trial.ensure_recovers_with_keys(&cluster, before).await
}

/// Writes while a `MONITOR` client reads nothing. Rejecting `MONITOR` is also acceptable.
pub(super) async fn slow_monitor(trial: &CaseRun<'_>) -> Result<()> {
    let (cluster, before) = create_partly_filled(trial, spec_with_memory_limit(1, 0, MEMORY_LIMIT)).await?;
    let mut monitor = Server::primary(&cluster, 0).await?;
    monitor.attempt(&["MONITOR"]).await?;
    flood(&mut Server::primary(&cluster, 0).await?, "SET").await?;
    drop(monitor);
    trial.ensure_recovers_with_keys(&cluster, before + 1).await
}

/// Creates a cluster filled to 60 % of `maxmemory`, and returns it with its key count.
async fn create_partly_filled(trial: &CaseRun<'_>, spec: Value) -> Result<(Cluster, i64)> {
    let cluster = trial.cluster(spec).await?;
    BulkData::of(Values::Strings(10_000)).fill(&cluster, FillLevel::Percent(60)).await?;
    let keys = count_keys(&cluster).await?;
    Ok((cluster, keys))
}

/// Sends more data than the memory limit to the key or channel `flood`. Every command must succeed.
async fn flood(server: &mut Server, command: &str) -> Result<()> {
    for _ in 0..PAYLOAD_COUNT {
        server.call(&[command, "flood", random_text(PAYLOAD_BYTES)]).await?;
    }
    Ok(())
}
