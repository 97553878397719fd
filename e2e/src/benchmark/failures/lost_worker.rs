//! Measures the loss of a worker that hosts a primary and a replica, but not the active operator. The
//! baseline is a second cluster on the same workers that relies on Valkey's own election.
//!
//! A gap is the time without an acknowledged write, as seen by the write checker (the test client). The checker adds
//! a few milliseconds to each gap: while one of its lanes (write loops) is waiting, it polls the other nodes for the
//! slot map every 4 ms, and switches as soon as they report a new owner.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use ledger::cluster_check::Shard;
use ledger::resp::{Access, Connection, tag_for};
use valkey_cluster_operator::model::Slots;
use valkey_cluster_operator::model::ping_interval::KEEP_SHORT_FOR;

use super::contender::{ClusterVariant, SHARDS, SHORT_TIMEOUT_MS, finish_writes, start_writes};
use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::harness::environment::worker_connector;
use crate::harness::fault_guard::{WorkerLoss, parse_worker};
use crate::harness::load::outage_report::{LIMIT, median};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{TICK, eventually};
use crate::scenarios::failures::workers::{primary_on, wait_for_worker, workers_without_leader};

/// Compares the operator's failover with Valkey's own election.
pub(in crate::benchmark) const WITH_OPERATOR: Measurement = Measurement {
    name: "lost_worker",
    run: Run::OnSandbox(|context, table| measure_with_operator(context, table).boxed_local()),
};

/// Measures what the default node timeout costs when no operator acts.
pub(in crate::benchmark) const NODE_TIMEOUT: Measurement = Measurement {
    name: "node_timeout",
    run: Run::OnSandbox(|context, table| node_timeout_cost(context, table).boxed_local()),
};

/// Number of samples per median. Each sample uses new clusters.
const ROUNDS: usize = 3;
/// The baseline: a paused cluster with a short node timeout, which relies on Valkey's own election.
const BASELINE: ClusterVariant = ClusterVariant { node_timeout_ms: Some(SHORT_TIMEOUT_MS), is_paused: true };
/// How long a new cluster runs before the loss. By then it pings as rarely as a settled one.
const SETTLE_TIME: Duration = KEEP_SHORT_FOR.saturating_add(Duration::from_secs(3));
/// Reply timeout for the client that runs on the lost worker.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

async fn measure_with_operator(context: &TestContext, table: &Table) -> Result<()> {
    for (loss, lost_resource) in [(WorkerLoss::Power, "power"), (WorkerLoss::Network, "network")] {
        let [candidate, baseline] = median_outcomes(context, loss, ClusterVariant::default()).await?;
        table.add(
            Row::new(format!("a worker loses its {lost_resource}: longest gap"), candidate.gap)
                .against("Valkey's election, node timeout 2 s", baseline.gap)
                .with_goal(Goal::RatioAtMost(0.5)),
        );
        let description =
            format!("a worker loses its {lost_resource}: all copies in sync again, small nodes");
        table.add(Row::new(description, candidate.recovery_time).with_goal(Goal::AtMost(8.0)));
    }
    Ok(())
}

/// Returns the median gap of a default cluster whose worker loses power.
pub(in crate::benchmark) async fn median_gap_after_power_loss(context: &TestContext) -> Result<Duration> {
    let [candidate, _] = median_outcomes(context, WorkerLoss::Power, ClusterVariant::default()).await?;
    Ok(candidate.gap)
}

/// Compares the default node timeout with the baseline's 2 s. Both clusters are paused, so only Valkey reacts
/// to the loss.
async fn node_timeout_cost(context: &TestContext, table: &Table) -> Result<()> {
    let without_operator = ClusterVariant { is_paused: true, ..ClusterVariant::default() };
    let [candidate, baseline] = median_outcomes(context, WorkerLoss::Network, without_operator).await?;
    for (description, figure, baseline) in [
        ("a worker is lost while no operator acts: longest gap", candidate.gap, baseline.gap),
        (
            "a partitioned primary accepts local writes",
            candidate.time_to_rejection,
            baseline.time_to_rejection,
        ),
    ] {
        table.add(
            Row::new(description, figure)
                .against("node timeout 2 s", baseline)
                .with_goal(Goal::RatioAtMost(3.0)),
        );
    }
    Ok(())
}

/// The impact of a lost worker on one cluster.
#[derive(Clone, Copy, Debug)]
struct Outcome {
    /// The longest time without an acknowledged write, for clients on the other workers.
    gap: Duration,
    /// Time until every shard had two in-sync copies on the other workers. Zero for a paused cluster.
    recovery_time: Duration,
    /// Time until the primary rejected writes from a client on its own worker. Zero after a power
    /// failure.
    time_to_rejection: Duration,
}

/// Returns the median outcomes of the given variant and the baseline.
async fn median_outcomes(
    context: &TestContext,
    loss: WorkerLoss,
    candidate: ClusterVariant,
) -> Result<[Outcome; 2]> {
    let mut rounds = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let outcomes = lose_worker(context, loss, candidate).await?;
        context.say(format_args!("{loss:?}: {:.2?}, baseline {:.2?}", outcomes.0, outcomes.1));
        rounds.extend([outcomes]);
        context.clean().await?;
    }
    Ok([rounds.0, rounds.1].map(|samples: Vec<Outcome>| Outcome {
        gap: median(samples.iter().map(|outcome| outcome.gap).collect()),
        recovery_time: median(samples.iter().map(|outcome| outcome.recovery_time).collect()),
        time_to_rejection: median(samples.iter().map(|outcome| outcome.time_to_rejection).collect()),
    }))
}

/// Fails a worker shared by the given variant and the baseline, then restores it.
async fn lose_worker(
    context: &TestContext,
    loss: WorkerLoss,
    candidate: ClusterVariant,
) -> Result<(Outcome, Outcome)> {
    let worker = workers_without_leader(context).await?.pop().context("at least two workers are needed")?;
    let (candidate_victim, baseline_victim) = tokio::try_join!(
        Victim::prepare(context, candidate, &worker),
        Victim::prepare(context, BASELINE, &worker)
    )?;
    let checkers = tokio::try_join!(
        start_writes(&candidate_victim.cluster, 0),
        start_writes(&baseline_victim.cluster, 0)
    )?;
    tokio::time::sleep(SETTLE_TIME).await;
    let lost_at = Instant::now();
    let fault = loss.cause(context.require_sandbox("powers off and partitions workers")?, &worker)?;
    let outcomes = tokio::try_join!(
        candidate_victim.observe(checkers.0, loss, lost_at),
        baseline_victim.observe(checkers.1, loss, lost_at)
    );
    fault.repair()?;
    wait_for_worker(context, &worker).await?;
    outcomes
}

/// A cluster with a primary on the worker that is lost.
struct Victim<'a> {
    cluster: Cluster,
    is_paused: bool,
    worker: &'a str,
    /// A connection to the primary on `worker`, opened from the same worker.
    local_client: Connection,
    /// A key in one of that primary's slots.
    key: String,
}

impl<'a> Victim<'a> {
    async fn prepare(context: &TestContext, variant: ClusterVariant, worker: &'a str) -> Result<Self> {
        let cluster = variant.create(context).await?;
        let (shard, primary, _) = primary_on(&cluster, |w| w == worker).await?;
        let slot = Slots::share(shard, SHARDS).iter().next().context("the shard has no slots")?;
        let connector =
            worker_connector(context.require_sandbox("connects from a worker")?, parse_worker(worker)?);
        let address = cluster.address(&primary).await?;
        let local_client = Connection::open(&Access::through(connector), address, REPLY_TIMEOUT).await?;
        Ok(Self { cluster, is_paused: variant.is_paused, worker, local_client, key: tag_for(slot) })
    }

    /// Measures the impact of the loss at `lost_at`, then stops the write checker.
    async fn observe(
        mut self,
        checker: ledger::WriteCheckerHandle,
        loss: WorkerLoss,
        lost_at: Instant,
    ) -> Result<Outcome> {
        let recovery_time = async {
            if self.is_paused {
                return Ok(Duration::ZERO);
            }
            wait_for_copies_elsewhere(&self.cluster, self.worker).await.map(|()| lost_at.elapsed())
        };
        let time_to_rejection = async {
            if loss == WorkerLoss::Power {
                return Ok(Duration::ZERO);
            }
            write_until_refused(&mut self.local_client, &self.key).await.map(|()| lost_at.elapsed())
        };
        let (recovery_time, time_to_rejection) = tokio::try_join!(recovery_time, time_to_rejection)?;
        // Each lane may lose one write, which the primary acknowledged but could no longer replicate.
        let report = finish_writes(checker, 1).await?;
        Ok(Outcome { gap: report.longest_gap(), recovery_time, time_to_rejection })
    }
}

/// Waits until every shard has two in-sync copies outside the lost worker. Skips that worker's nodes,
/// because every query to them would time out.
async fn wait_for_copies_elsewhere(cluster: &Cluster, lost_worker: &str) -> Result<()> {
    eventually("copies on the other workers", LIMIT, async || {
        let (workers, addresses) = tokio::try_join!(cluster.workers(), cluster.addresses())?;
        let elsewhere = addresses
            .into_iter()
            .filter(|(pod, _)| workers.get(pod).is_some_and(|worker| worker != lost_worker));
        let nodes: Vec<SocketAddr> = elsewhere.map(|(_, address)| address).collect();
        let copies: Vec<usize> =
            cluster.check_nodes(&nodes).await?.shards().iter().map(Shard::copies).collect();
        ensure!(copies == [2; SHARDS as usize], "the shards have {copies:?} copies in sync");
        Ok(())
    })
    .await
}

/// Writes until the node is fenced, or notices that it has no majority.
async fn write_until_refused(node: &mut Connection, key: &str) -> Result<()> {
    let began = Instant::now();
    loop {
        if let Some(error) = node.call(&["SET", key, "1"], REPLY_TIMEOUT).await?.error() {
            let is_write_rejection = error.starts_with("CLUSTERDOWN") || error.starts_with("NOREPLICAS");
            ensure!(is_write_rejection, "the partitioned primary replies {error}");
            return Ok(());
        }
        ensure!(began.elapsed() < LIMIT, "the partitioned primary accepts writes after {LIMIT:?}");
        tokio::time::sleep(TICK).await;
    }
}
