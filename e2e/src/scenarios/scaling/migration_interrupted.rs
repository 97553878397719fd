//! Reliably kills a primary in the middle of a slot migration. As soon as slots move, a Lua script blocks the
//! primary that imports them for one second, so that the migration cannot finish before the kill.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kube::ResourceExt;
use ledger::resp::{Connection, Reply};
use valkey_cluster_operator::resources::labels;

use super::scale_shards::LIMIT;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::running_server;
use crate::harness::load::test_data::application_access;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

/// Busy-loops for `ARGV[1]` seconds of CPU time.
const BUSY_SCRIPT: &str = "local t = os.clock() while os.clock() - t < tonumber(ARGV[1]) do end return 1";
/// How long the target is blocked. This is below the node timeout, so it is not marked as failed.
const BLOCK_DURATION: Duration = Duration::from_secs(1);
/// Timeout for a reply, including the script's, on a busy machine.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// One side of a slot migration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MigrationSide {
    /// The primary that exports slots.
    Source,
    /// The primary that imports slots.
    Target,
}

/// Kills the source or target primary while slots move from shard `from` to shard `to`.
///
/// # Errors
/// If no slot moves, or the kill comes too late to interrupt the migration.
pub(crate) async fn kill_during_migration(
    context: &TestContext,
    cluster: &Cluster,
    (from, to): (u16, u16),
    side: MigrationSide,
) -> Result<()> {
    let sandbox = context.require_sandbox("kills processes on workers")?;
    let source = cluster.primary_of(from).await?;
    let target =
        eventually("the new shard to have a server", LIMIT, async || new_shard_primary(cluster, to).await)
            .await?;
    let victim = if side == MigrationSide::Source { &source } else { &target };
    let victim = eventually("the victim's container to run", LIMIT, async || {
        running_server(context, cluster, victim).await
    })
    .await?;
    let mut source_connection = open(cluster, &source).await?;
    let mut target_connection = open(cluster, &target).await?;
    let deadline = Instant::now() + LIMIT;
    while !is_migrating(&mut source_connection).await? {
        ensure!(Instant::now() < deadline, "no slot has left {source} within {} s", LIMIT.as_secs());
    }
    let blocked_at = Instant::now();
    let blocker = tokio::spawn(async move {
        let seconds = BLOCK_DURATION.as_secs_f64().to_string();
        // Ignore the result, since the target may be killed during the call.
        let _ = target_connection.call(&["EVAL", BUSY_SCRIPT, "0", &seconds], REPLY_TIMEOUT).await;
    });
    sandbox.signal_running(&victim, nix::sys::signal::Signal::SIGKILL)?;
    let took = blocked_at.elapsed();
    blocker.await?;
    ensure!(took < BLOCK_DURATION, "the kill came too late, {took:?} after the migration started");
    context.say(format_args!("{side:?} killed {} ms after the migration started", took.as_millis()));
    Ok(())
}

/// Returns a new shard's primary. Fails until the other member has become its replica.
async fn new_shard_primary(cluster: &Cluster, shard: u16) -> Result<String> {
    let check = cluster.check().await?;
    let primaries: Vec<SocketAddr> =
        check.answered().filter(|(_, _, me)| me.primary).map(|(at, ..)| at).collect();
    let (pods, addresses, shard) = (cluster.pods().await?, cluster.addresses().await?, shard.to_string());
    let is_in_shard =
        |pod: &str| pods.get(pod).is_some_and(|p| p.labels().get(labels::SHARD_INDEX) == Some(&shard));
    let (shard_primaries, replicas): (Vec<_>, Vec<_>) =
        addresses.iter().filter(|(pod, _)| is_in_shard(pod)).partition(|(_, at)| primaries.contains(at));
    ensure!(
        shard_primaries.len() == 1 && !replicas.is_empty(),
        "shard {shard} has primaries {shard_primaries:?} and replicas {replicas:?}"
    );
    let (pod, _) = shard_primaries.first().context("the shard has no primary")?;
    Ok((*pod).clone())
}

async fn open(cluster: &Cluster, pod: &str) -> Result<Connection> {
    let addr = cluster.addresses().await?.get(pod).copied().with_context(|| format!("{pod} is gone"))?;
    Connection::open(&application_access(cluster).await?, addr, REPLY_TIMEOUT)
        .await
        .map_err(anyhow::Error::msg)
}

/// Whether the node has a slot migration in progress, either atomic or key by key.
async fn is_migrating(node: &mut Connection) -> Result<bool> {
    let nodes = node.call(&["CLUSTER", "NODES"], REPLY_TIMEOUT).await.map_err(anyhow::Error::msg)?;
    if nodes.text().is_some_and(|text| text.contains("->-")) {
        return Ok(true);
    }
    let jobs =
        node.call(&["CLUSTER", "GETSLOTMIGRATIONS"], REPLY_TIMEOUT).await.map_err(anyhow::Error::msg)?;
    // Older servers do not know this command.
    Ok(jobs.items().unwrap_or_default().iter().any(is_running))
}

/// Whether a slot migration job is still in progress.
fn is_running(job: &Reply) -> bool {
    let items = job.items().unwrap_or_default();
    let index = items.iter().position(|item| item.text() == Some("state"));
    let state = index.and_then(|index| items.get(index + 1)?.text());
    state.is_some_and(|state| !["success", "failed", "cancelled"].contains(&state))
}
