//! Measures how long an unresponsive primary on a healthy worker keeps its role.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use futures::future::try_join_all;

use super::contender::{ClusterVariant, SHARDS, SHORT_TIMEOUT_MS, finish_writes, start_writes};
use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{running_server, suspend_server};
use crate::harness::load::outage_report::LIMIT;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::TICK;

pub(in crate::benchmark) const MEASUREMENT: Measurement = Measurement {
    name: "busy_primary",
    run: Run::OnSandbox(|context, table| run(context, table).boxed_local()),
};

/// How long the primary is busy.
const BUSY_DURATION: Duration = Duration::from_secs(10);
/// How long to keep watching for a promotion after the busy period, in case an election is still in progress.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// Valkey's default node timeout, in milliseconds.
const LONG_TIMEOUT_MS: u32 = 15_000;

/// The reason why the primary is unresponsive.
#[derive(Clone, Copy, Debug)]
enum BusyCause {
    /// A script in a busy loop.
    Script,
    /// A suspended process, which simulates a fork or a slow command such as `KEYS`.
    Stopped,
}

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let variants = [Some(SHORT_TIMEOUT_MS), None, Some(LONG_TIMEOUT_MS)]
        .map(|node_timeout_ms| ClusterVariant { node_timeout_ms, is_paused: false });
    let clusters = try_join_all(variants.map(|variant| variant.create(context))).await?;
    for (shard, work, activity) in
        [(0, BusyCause::Script, "runs a script"), (1, BusyCause::Stopped, "is suspended")]
    {
        let times =
            try_join_all(clusters.iter().map(|cluster| time_as_primary(context, cluster, shard, work)))
                .await?;
        let [baseline, default, long_timeout] = times[..] else {
            anyhow::bail!("expected one result per cluster")
        };
        for (timeout, figure) in [("default node timeout", default), ("node timeout 15 s", long_timeout)] {
            let work = format!(
                "a primary that {activity} for {} s keeps its role, {timeout}",
                BUSY_DURATION.as_secs()
            );
            let row = Row::new(work, figure).against("node timeout 2 s", baseline);
            table.add(row.with_goal(Goal::AtLeast(BUSY_DURATION.as_secs_f64())));
        }
    }
    Ok(())
}

/// Keeps a shard's primary busy and returns how long it kept its role. The result is [`BUSY_DURATION`] if there
/// was no failover, and at least one polling interval (`TICK`) less if there was one.
async fn time_as_primary(
    context: &TestContext,
    cluster: &Cluster,
    shard: u16,
    cause: BusyCause,
) -> Result<Duration> {
    let primary = cluster.primary_of(shard).await?;
    let mut replica = Server::of_pod(cluster, &cluster.replica_of(shard, &primary).await?).await?;
    let checker = start_writes(cluster, 1).await?;
    let ((), promotion_delay) =
        tokio::try_join!(keep_busy(context, cluster, &primary, cause), time_to_promotion(&mut replica))?;
    cluster.wait_healthy(SHARDS.into(), 1, LIMIT).await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    finish_writes(checker, 0).await?;
    Ok(promotion_delay.map_or(BUSY_DURATION, |delay| delay.min(BUSY_DURATION.saturating_sub(TICK))))
}

async fn keep_busy(context: &TestContext, cluster: &Cluster, pod: &str, cause: BusyCause) -> Result<()> {
    match cause {
        BusyCause::Stopped => {
            let server = running_server(context, cluster, pod).await?;
            let suspension = suspend_server(context.require_sandbox("suspends a process")?, server)?;
            tokio::time::sleep(BUSY_DURATION).await;
            suspension.repair()
        }
        BusyCause::Script => {
            let (mut script_client, mut kill_client) =
                (Server::of_pod(cluster, pod).await?, Server::of_pod(cluster, pod).await?);
            let script = script_client.attempt(&["EVAL", "while true do end", "0"]);
            // A demoted primary may close its client connections, or be deleted.
            if let Ok(Ok(reply)) = tokio::time::timeout(BUSY_DURATION, script).await {
                anyhow::bail!("the script on {pod} ended early with {reply:?}");
            }
            if let Ok(reply) = kill_client.attempt(&["SCRIPT", "KILL"]).await {
                ensure!(reply.error().is_none(), "{pod} answers SCRIPT KILL with {reply:?}");
            }
            Ok(())
        }
    }
}

/// Returns the time until the replica was promoted, or `None` if the busy period caused no failover.
async fn time_to_promotion(replica: &mut Server) -> Result<Option<Duration>> {
    let began = Instant::now();
    while began.elapsed() < BUSY_DURATION + ELECTION_TIMEOUT {
        let role = replica.call(&["ROLE"]).await?;
        if role.items().and_then(|items| items.first()?.text()) == Some("master") {
            return Ok(Some(began.elapsed()));
        }
        tokio::time::sleep(TICK).await;
    }
    Ok(None)
}
