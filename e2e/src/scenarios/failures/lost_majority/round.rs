//! A single round, in which several clusters share two workers, and one worker fails and then returns.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use ledger::{WriteChecker, WriteCheckerHandle};
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::api::status::DataLoss;

use crate::harness::context::TestContext;
use crate::harness::failovers::FailoverBaseline;
use crate::harness::fault_guard::WorkerLoss;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::outage_report::LIMIT;
use crate::harness::load::overwrites::Overwrites;
use crate::harness::load::split_brain::{SplitBrainChecker, SplitBrainReport};
use crate::harness::load::write_load::light_options;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::failures::workers::{
    leader_worker, primary_on, wait_for_worker, workers_without_leader,
};

/// The minimum outage duration. It is long enough for the partitioned nodes to finish their own
/// election.
const MIN_OUTAGE: Duration = Duration::from_secs(10);

/// The size and failover mode of a cluster under test.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClusterConfig {
    pub(crate) shards: u16,
    pub(crate) replicas: u16,
    /// Whether `failoverPolicy.mode` is `Safe` rather than `Fast`.
    pub(crate) is_safe: bool,
}

impl ClusterConfig {
    pub(crate) const fn fast(shards: u16, replicas: u16) -> Self {
        Self { shards, replicas, is_safe: false }
    }

    pub(crate) const fn safe(shards: u16, replicas: u16) -> Self {
        Self { shards, replicas, is_safe: true }
    }
}

impl fmt::Display for ClusterConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}×{}{}", self.shards, self.replicas, if self.is_safe { " Safe" } else { "" })
    }
}

/// The parameters of one worker outage.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Round {
    pub(crate) loss: WorkerLoss,
    /// Whether the lost worker hosts the operator leader.
    pub(crate) with_leader: bool,
    /// Whether the lost worker hosts at least half of the primaries. Otherwise it hosts at most half.
    pub(crate) with_most_primaries: bool,
    /// Whether the nodes are 90 % full while a client overwrites their keys at full speed.
    pub(crate) is_full_and_busy: bool,
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let resource = if self.loss == WorkerLoss::Power { "power" } else { "network" };
        let share = if self.with_most_primaries { "most" } else { "fewest" };
        let leader = if self.with_leader { " and the leader" } else { "" };
        write!(f, "the worker with the {share} primaries{leader} loses its {resource}")
    }
}

/// The impact of the outage on one cluster.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    pub(crate) shape: ClusterConfig,
    /// The longest time without an acknowledged write, for a cluster client on the API server's side of
    /// the partition.
    pub(crate) gap: Duration,
    pub(crate) findings: SplitBrainReport,
    /// `status.lastLoss` after the worker returns.
    pub(crate) reported: Option<DataLoss>,
}

/// Returns a spec whose Pods run only on these workers.
pub(super) fn spec_on(workers: [&str; 2], shards: u16, replicas: u16, failover: &Value) -> Value {
    let allowed = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": workers });
    let required = json!({ "nodeSelectorTerms": [{ "matchExpressions": [allowed] }] });
    json!({
        "shards": shards,
        "replicas": replicas,
        "failoverPolicy": failover,
        "resources": { "limits": { "memory": "64Mi" } },
        "scheduling": { "affinity": { "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": required } } },
    })
}

/// Waits until the operator leader has renewed every primary's fence three times, which gives the standby operator
/// time to see that renewals are happening. A fence makes a primary reject unreplicated writes once the renewals
/// stop. Renewals are counted through the node's `CLIENT KILL` statistics, since each renewal calls that command.
pub(super) async fn wait_for_fences(cluster: &Cluster) -> Result<()> {
    let renewal_waits = cluster.primaries().await?.into_iter().map(async |pod| {
        let mut server = Server::of_pod(cluster, &pod).await?;
        let mut renewals = async || server.command_calls("client|kill").await;
        let before = renewals().await?;
        eventually("the fence to be renewed", LIMIT, async || {
            ensure!(renewals().await? >= before + 3, "{pod} has seen too few renewals");
            Ok(())
        })
        .await
    });
    try_join_all(renewal_waits).await.map(drop)
}

impl Round {
    /// Creates the clusters, takes the worker down until they all accept writes again, then restores
    /// the worker and deletes the clusters.
    pub(crate) async fn run(self, context: &TestContext, shapes: &[ClusterConfig]) -> Result<Vec<Outcome>> {
        let sandbox = context.require_sandbox("powers off and partitions workers")?;
        let mut non_leader_workers = workers_without_leader(context).await?;
        let surviving_worker = non_leader_workers.pop().context("at least two workers are needed")?;
        let lost_worker =
            if self.with_leader { Some(leader_worker(context).await?) } else { non_leader_workers.pop() };
        let lost_worker = lost_worker.context("there are only two workers")?;
        let mut clusters = Vec::new();
        for shape in shapes {
            clusters.push(self.prepare(context, *shape, &lost_worker, &surviving_worker).await?);
        }
        // In `Safe` mode the fence is a static setting that needs no renewal.
        let fast = shapes.iter().zip(&clusters).filter(|(shape, _)| !shape.is_safe);
        try_join_all(fast.map(|(_, (cluster, _))| wait_for_fences(cluster))).await?;
        let loads = clusters.iter().map(|(cluster, data)| Clients::start(context, cluster, data.as_ref()));
        let loads = try_join_all(loads).await?;
        let mut expected_failovers = Vec::new();
        // If the lost worker hosts at least half of the primaries, Valkey's own election cannot win, so
        // the operator must force the failover.
        for (cluster, _) in clusters.iter().filter(|_| self.with_most_primaries) {
            let (_, primary, _) = primary_on(cluster, |worker| worker == lost_worker).await?;
            expected_failovers.push((FailoverBaseline::snapshot(cluster).await?, primary));
        }

        let (fault, lost_at) = (self.loss.cause(sandbox, &lost_worker)?, Instant::now());
        try_join_all(loads.iter().map(|load| load.checker.wait_for_acks_within(LIMIT))).await?;
        tokio::time::sleep_until((lost_at + MIN_OUTAGE).into()).await;
        try_join_all(loads.iter().map(|load| load.checker.wait_for_acks_within(LIMIT))).await?;
        let mut gaps_and_clients = Vec::new();
        for load in loads {
            drop(load.overwrites);
            gaps_and_clients.push((load.checker.stop().await?.longest_gap(), load.split_brain));
        }
        try_join_all(expected_failovers.iter().map(|(failovers, primary)| failovers.ensure_forced(primary)))
            .await?;
        fault.repair()?;
        wait_for_worker(context, &lost_worker).await?;

        let mut outcomes = Vec::new();
        for ((shape, (cluster, _)), (gap, split_brain)) in shapes.iter().zip(&clusters).zip(gaps_and_clients)
        {
            cluster
                .wait_healthy(shape.shards.into(), shape.replicas.into(), LIMIT)
                .await
                .with_context(|| format!("{shape}"))?;
            cluster.ready(Instant::now(), LIMIT).await?;
            let findings = split_brain.finish(cluster).await?;
            if self.loss == WorkerLoss::Network && findings.lost > 0 {
                // The operator reports a loss one reconciliation after detecting it.
                let has_loss = |cr: &ValkeyCluster| cr.status.as_ref().is_some_and(|s| s.last_loss.is_some());
                cluster.wait_for_status("the status to report the lost writes", LIMIT, has_loss).await?;
            }
            let reported = cluster.get().await?.status.and_then(|status| status.last_loss);
            outcomes.push(Outcome { shape: *shape, gap, findings, reported });
        }
        context.clean().await?;
        Ok(outcomes)
    }

    /// Creates one cluster and places its primaries as the round requires. If `is_full_and_busy` is set, also fills it
    /// and returns the data.
    async fn prepare(
        self,
        context: &TestContext,
        shape: ClusterConfig,
        lost_worker: &str,
        surviving_worker: &str,
    ) -> Result<(Cluster, Option<BulkData>)> {
        let failover = json!({ "mode": if shape.is_safe { "Safe" } else { "Fast" } });
        let cluster = context
            .cluster(spec_on([lost_worker, surviving_worker], shape.shards, shape.replicas, &failover))
            .await?;
        cluster.ready(cluster.applied, LIMIT).await?;
        move_most_primaries(
            context,
            &cluster,
            shape,
            if self.with_most_primaries { lost_worker } else { surviving_worker },
        )
        .await?;
        if !self.is_full_and_busy {
            return Ok((cluster, None));
        }
        let data = BulkData::of(Values::Strings(1000)).fill(&cluster, FillLevel::Percent(90)).await?;
        Ok((cluster, Some(data)))
    }
}

/// Ensures that worker `target` hosts at least half of the primaries. The operator spreads them evenly over the two
/// workers, so at most one planned failover is needed.
async fn move_most_primaries(
    context: &TestContext,
    cluster: &Cluster,
    shape: ClusterConfig,
    target: &str,
) -> Result<()> {
    let workers = cluster.workers().await?;
    let is_on_target = |pod: &String| workers.get(pod).is_some_and(|worker| worker == target);
    let has_most = async || -> Result<bool> {
        Ok(2 * cluster.primaries().await?.iter().filter(|pod| is_on_target(pod)).count()
            >= usize::from(shape.shards))
    };
    if !has_most().await? {
        let primaries = cluster.primaries().await?;
        let replica = workers.keys().find(|pod| is_on_target(pod) && !primaries.contains(pod));
        let request = format!("valkey.io/hand-over={}", replica.context("the worker has no replica")?);
        context.kubectl(&["annotate", "-n", &cluster.namespace, "vkc", &cluster.name, &request]).await?;
    }
    eventually("the primaries to move", LIMIT, async || {
        ensure!(has_most().await?, "{target} hosts fewer than half of the primaries");
        Ok(())
    })
    .await?;
    cluster.wait_healthy(shape.shards.into(), shape.replicas.into(), LIMIT).await.map(drop)
}

/// The clients of one cluster.
struct Clients {
    checker: WriteCheckerHandle,
    split_brain: SplitBrainChecker,
    overwrites: Option<Overwrites>,
}

impl Clients {
    async fn start(context: &TestContext, cluster: &Cluster, data: Option<&BulkData>) -> Result<Self> {
        let split_brain = Box::pin(SplitBrainChecker::start(context, cluster)).await?;
        let checker = WriteChecker::start(light_options(cluster, 0).await?).await?;
        checker.wait_for_acks().await?;
        let overwrites = match data {
            Some(data) => Some(Overwrites::start(cluster, data).await?),
            None => None,
        };
        Ok(Self { checker, split_brain, overwrites })
    }
}
