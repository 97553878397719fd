//! Tests clusters that lose at least half of their primaries with a single worker. They recover without
//! manual intervention, partitioned primaries stop accepting writes, and lost writes are reported.
//!
//! A fence is the split-brain protection that makes an isolated primary reject writes.

pub(crate) mod round;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use sandbox::Container;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;

use crate::harness::context::{Suite, TestContext};
use crate::harness::fault_guard::{WorkerLoss, kill_server, partition_worker, suspend_server};
use crate::harness::load::outage_report::LIMIT;
use crate::harness::load::split_brain::SplitBrainChecker;
use crate::harness::operator::operator_install;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::failures::workers::{primary_on, wait_for_worker, workers_without_leader};
use crate::scenarios::scenario::Scenario;
use round::{ClusterConfig, Outcome, Round, spec_on, wait_for_fences};

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "small clusters on two workers survive losing one; fences block only the partitioned primaries",
    run: |context| run(context).boxed_local(),
};

/// Cluster sizes (shards, replicas) that, on two workers, can lose their majority of primaries with one worker.
/// Valkey then cannot elect new primaries on its own.
pub(crate) const SHAPES: [ClusterConfig; 5] = [
    ClusterConfig::fast(1, 1),
    ClusterConfig::fast(1, 2),
    ClusterConfig::fast(2, 1),
    ClusterConfig::fast(4, 1),
    ClusterConfig::fast(3, 1),
];

/// The maximum write gap if the operator leader survives.
pub(crate) const MAX_WRITE_GAP: Duration = Duration::from_secs(5);
/// Like [`MAX_WRITE_GAP`], but for `Safe` mode, which may wait for the node timeout.
const MAX_SAFE_GAP: Duration = Duration::from_secs(10);
/// The maximum write gap if the leader is lost too, so that its Lease must expire first.
pub(crate) const MAX_GAP_WITH_LEADER: Duration = Duration::from_secs(20);
/// The maximum time for which two nodes may accept writes to the same slot in `Fast` mode.
pub(crate) const MAX_OVERLAP: Duration = Duration::from_secs(3);
/// Longer than the node timeout, after which nodes without a majority would answer `CLUSTERDOWN`.
const PAST_NODE_TIMEOUT: Duration = Duration::from_secs(9);
/// `giveUpShardAfterSeconds` in `check_unreplicated_shards`: how long the operator waits before recreating a lost shard
/// empty.
const GIVE_UP_AFTER: Duration = Duration::from_secs(10);
/// Timeout for a new Pod to start and join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

async fn run(context: &TestContext) -> Result<()> {
    let base_round = Round {
        loss: WorkerLoss::Network,
        with_leader: false,
        with_most_primaries: true,
        is_full_and_busy: false,
    };
    check_round(
        context,
        base_round,
        &[ClusterConfig::safe(1, 1), ClusterConfig::fast(1, 1), ClusterConfig::fast(3, 1)],
    )
    .await?;
    check_unreplicated_shards(context).await?;
    if context.suite != Suite::Full {
        return Ok(());
    }
    frozen_operator_and_dead_replica(context).await?;
    let shapes = [&SHAPES[..], &[ClusterConfig::safe(1, 2), ClusterConfig::safe(2, 1)]].concat();
    for (with_leader, with_most_primaries) in [(false, false), (true, false), (false, true), (true, true)] {
        for loss in [WorkerLoss::Network, WorkerLoss::Power] {
            check_round(context, Round { loss, with_leader, with_most_primaries, ..base_round }, &shapes)
                .await?;
        }
    }
    Ok(())
}

/// Creates one cluster per shape (size and failover mode), loses a worker as `round` describes, and checks each.
async fn check_round(context: &TestContext, round: Round, shapes: &[ClusterConfig]) -> Result<()> {
    let outcomes = round.run(context, shapes).await.with_context(|| round.to_string())?;
    for Outcome { shape, gap, findings, .. } in &outcomes {
        context.say(format_args!("{shape}, {round}: gap {gap:.1?}, {findings:.1?}"));
    }
    for outcome in &outcomes {
        check_outcome(context, round, outcome).with_context(|| format!("{}, {round}", outcome.shape))?;
    }
    Ok(())
}

/// Checks one cluster's write gap, split-brain time and lost writes, and that the status reports a known loss.
fn check_outcome(context: &TestContext, round: Round, outcome: &Outcome) -> Result<()> {
    let Outcome { shape, gap, findings, reported } = outcome;
    let max_gap = match (round.with_leader, shape.is_safe) {
        (true, _) => MAX_GAP_WITH_LEADER,
        (false, true) => MAX_SAFE_GAP,
        (false, false) => MAX_WRITE_GAP,
    };
    ensure!(*gap <= context.bound(max_gap), "writes stalled for {gap:?}");
    let max_overlap = if shape.is_safe { Duration::ZERO } else { context.bound(MAX_OVERLAP) };
    ensure!(findings.overlap <= max_overlap, "two nodes accepted writes for {:?}", findings.overlap);
    ensure!(findings.lost_although_confirmed == 0, "fully replicated writes were lost: {findings:?}");
    if round.loss == WorkerLoss::Network && round.with_most_primaries {
        ensure!(findings.fenced > 0, "a fence should have rejected a write");
    }
    // A primary that lost power never returns, so the operator cannot tell which writes it had.
    let should_report = round.loss == WorkerLoss::Network && findings.lost > 0;
    let is_reported = reported.as_ref().is_some_and(|loss| loss.reason == "WritesLost");
    ensure!(
        is_reported == should_report,
        "{} writes were lost, and status.lastLoss is {reported:?}",
        findings.lost
    );
    Ok(())
}

/// Partitions one shard in each of two clusters with two shards and no replicas. `store` has the default policy, so
/// it waits for that shard and keeps serving the other. `cache` sets `giveUpShardAfterSeconds`, so the operator
/// recreates the shard empty.
async fn check_unreplicated_shards(context: &TestContext) -> Result<()> {
    let [lost_worker, surviving_worker] = two_workers(context).await?;
    let store = context.cluster(spec_on([&lost_worker, &surviving_worker], 2, 0, &json!({}))).await?;
    let cache = context
        .cluster(spec_on(
            [&lost_worker, &surviving_worker],
            2,
            0,
            &json!({ "giveUpShardAfterSeconds": GIVE_UP_AFTER.as_secs() }),
        ))
        .await?;
    for cluster in [&store, &cache] {
        cluster.ready(cluster.applied, LIMIT).await?;
    }
    let (_, survivor, _) = primary_on(&store, |worker| worker == surviving_worker).await?;
    let (abandoned_shard, ..) = primary_on(&cache, |worker| worker == lost_worker).await?;
    let mut survivor = Server::of_pod(&store, &survivor).await?;
    let (writes, pods) = (Box::pin(SplitBrainChecker::start(context, &store)).await?, store.uids().await?);

    let (partition, partitioned_at) =
        (partition_worker(context.require_sandbox("partitions workers")?, &lost_worker)?, Instant::now());
    let has_lost_shard = |cr: &ValkeyCluster| {
        let status = cr.status.as_ref().filter(|status| status.shards == 2);
        status.and_then(|status| status.last_loss.as_ref()).is_some_and(|loss| loss.reason == "ShardLost")
    };
    let took = cache.wait_for_status("the cache to abandon its shard", LIMIT, has_lost_shard).await?;
    context.say(format_args!("shard {abandoned_shard} of a cache serves again after {took:.1?}"));
    let is_in_time = took >= GIVE_UP_AFTER && took <= GIVE_UP_AFTER + context.bound(JOIN_TIMEOUT);
    ensure!(is_in_time, "the shard was abandoned after {took:?}");
    store
        .wait_for_status("the data store to wait for its shard", LIMIT, |cr| {
            cr.status.as_ref().is_some_and(|s| s.message.contains("may still be running"))
        })
        .await?;
    tokio::time::sleep_until((partitioned_at + PAST_NODE_TIMEOUT).into()).await;
    let state = survivor.call(&["CLUSTER", "INFO"]).await?;
    ensure!(
        state.text().is_some_and(|info| info.contains("cluster_state:ok")),
        "the other shard is down: {state:?}"
    );
    partition.repair()?;

    for cluster in [&store, &cache] {
        cluster.wait_healthy(2, 0, LIMIT).await?;
        cluster.ready(Instant::now(), LIMIT).await?;
    }
    let findings = writes.finish(&store).await?;
    ensure!(
        findings.lost == 0 && store.uids().await? == pods,
        "the data store did not recover intact: {findings:?}"
    );
    // Once the shard is back, the surviving node must have the default node timeout again.
    ensure!(survivor.setting("cluster-node-timeout").await? == "6000", "the node timeout was not restored");
    wait_for_worker(context, &lost_worker).await?;
    context.clean().await
}

/// Freezes the operator leader until the fence trips, so that the primary needs a replica for writes. Then resumes
/// the leader, waits for the fence to reset, and kills the replica. No write may be rejected.
async fn frozen_operator_and_dead_replica(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("stops the operator")?;
    let [first, second] = two_workers(context).await?;
    let cluster = context.cluster(spec_on([&first, &second], 1, 1, &json!({}))).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    wait_for_fences(&cluster).await?;
    let writes = Box::pin(SplitBrainChecker::start(context, &cluster)).await?;

    let pod = operator_install::leader_pod(&context.client).await?;
    let leader =
        Container { namespace: operator_install::NAMESPACE, pod: &pod, name: operator_install::CONTAINER };
    let frozen = suspend_server(sandbox, sandbox.find(&leader).await?)?;
    wait_for_needed_replicas(&cluster, "1").await?;
    frozen.repair()?;
    wait_for_needed_replicas(&cluster, "0").await?;

    let replica = cluster.replica_of(0, &cluster.primary_of(0).await?).await?;
    kill_server(context, &cluster, &replica).await?;
    cluster.wait_healthy(1, 1, LIMIT).await?;
    wait_for_fences(&cluster).await?;
    let findings = writes.finish(&cluster).await?;
    ensure!(findings.fenced == 0 && findings.lost == 0, "a healthy primary was disturbed: {findings:?}");
    context.clean().await
}

/// Waits until the primary's `min-replicas-to-write` is `expected`: 1 while the fence is tripped, otherwise 0.
async fn wait_for_needed_replicas(cluster: &Cluster, expected: &str) -> Result<()> {
    let mut primary = Server::primary(cluster, 0).await?;
    eventually("the fence to trip or reset", LIMIT, async || {
        let needed = primary.setting("min-replicas-to-write").await?;
        ensure!(needed == expected, "the primary needs {needed} replicas");
        Ok(())
    })
    .await
}

/// Returns two workers that do not host the operator leader.
async fn two_workers(context: &TestContext) -> Result<[String; 2]> {
    let mut workers = workers_without_leader(context).await?;
    workers.truncate(2);
    workers.try_into().ok().context("there are fewer than three workers")
}
