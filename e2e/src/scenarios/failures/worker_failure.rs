//! Tests workers that lose their power or their network under a write load. Replicas take over at
//! once, lost members are replaced on other workers, and the return of the worker changes nothing.

mod returns;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use sandbox::Sandbox;
use serde_json::json;
use valkey_cluster_operator::model::node_timeout::NODE_TIMEOUT_MS;
use valkey_cluster_operator::resources::labels;

use crate::harness::context::Suite;
use crate::harness::context::TestContext;
use crate::harness::failovers::FailoverBaseline;
use crate::harness::fault_guard::{FaultGuard, WorkerLoss, partition_worker};
use crate::harness::load::bulk_data::fill_one_shard;
use crate::harness::load::outage_report::{self, LIMIT, wait_for_new_primary};
use crate::harness::load::write_load;
use crate::harness::operator::operator_metrics::wait_until_observed;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::failures::workers::{
    create_healthy_cluster, leader_worker, primary_on, separate_operators, wait_for_worker,
    workers_without_leader,
};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a worker loses power or network: shards fail over, members are replaced, and its return is harmless",
    run: |context| run(context).boxed_local(),
};

/// The maximum write gap. The operator needs about a second, whereas Valkey's own election takes longer
/// than the node timeout.
const MAX_WRITE_GAP: Duration = Duration::from_secs(3);
/// The maximum time until every shard is fully replicated again. The operator waits 2 s before replacing an
/// unreachable member of a small shard, and new Pods get 15 s to start and sync.
///
/// This time does not include forgetting the lost nodes. They may still be running, so the other nodes keep listing
/// them until Kubernetes gives up on the worker or the worker returns.
const MAX_DEGRADED_TIME: Duration = Duration::from_secs(17);
/// Like `MAX_DEGRADED_TIME`, but when the operator leader is lost too. The 15 s Lease must expire first,
/// and the standby tries to acquire it every 2 s. The 2 s wait does not apply again, because the standby
/// already knows how long the members have been unreachable.
const MAX_DEGRADED_TIME_AFTER_LEADER_LOSS: Duration = Duration::from_secs(32);
/// An outage that ends before the worker's Pods are deleted.
const BRIEF_OUTAGE: Duration = Duration::from_secs(10);
/// How long a majority of the workers stays partitioned.
const MAJORITY_OUTAGE: Duration = Duration::from_secs(20);
/// How long to check that nothing changes after a worker returns.
const WATCH_DURATION: Duration = Duration::from_secs(10);

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("powers off and partitions workers")?;
    if let Some(gap_count) = returns::requested_count()? {
        return returns::check_returns(context, sandbox, gap_count).await;
    }
    let (gap, degraded_time) = lose_worker(context, sandbox, 1, (WorkerLoss::Power, true))
        .await
        .context("with the operator leader")?;
    ensure!(gap <= context.bound(MAX_WRITE_GAP), "with the operator leader: writes stalled for {gap:?}");
    ensure!(
        degraded_time <= context.bound(MAX_DEGRADED_TIME_AFTER_LEADER_LOSS),
        "with the operator leader: a copy was missing for {degraded_time:?}"
    );
    if context.suite == Suite::Full {
        // Each failure takes most of a minute.
        partition_majority(context, sandbox).await?;
        for replicas in [1, 2] {
            for loss in [WorkerLoss::Network, WorkerLoss::Power] {
                check_loss(context, sandbox, replicas, loss).await?;
            }
        }
        partition_briefly(context, sandbox).await?;
        returns::check_returns(context, sandbox, 10).await?;
    }
    Ok(())
}

/// Tests the loss of a worker that does not host the operator leader.
async fn check_loss(
    context: &TestContext,
    sandbox: &Sandbox,
    replicas: usize,
    loss: WorkerLoss,
) -> Result<()> {
    let what = format!("{loss:?}, 3x{replicas}");
    let (gap, degraded_time) =
        lose_worker(context, sandbox, replicas, (loss, false)).await.with_context(|| what.clone())?;
    ensure!(gap <= context.bound(MAX_WRITE_GAP), "{what}: writes stalled for {gap:?}");
    ensure!(
        degraded_time <= context.bound(MAX_DEGRADED_TIME),
        "{what}: a copy was missing for {degraded_time:?}"
    );
    Ok(())
}

/// Takes down a worker that hosts a primary, and optionally the operator leader, then brings it back.
/// Returns the longest write gap and the longest time that a shard was missing a copy.
async fn lose_worker(
    context: &TestContext,
    sandbox: &Sandbox,
    replicas: usize,
    (loss, with_leader): (WorkerLoss, bool),
) -> Result<(Duration, Duration)> {
    separate_operators(context).await?;
    let cluster = cluster_with_late_election(context, replicas).await?;
    let leader = leader_worker(context).await?;
    let (shard, primary, worker) = primary_on(&cluster, |w| (w == leader) == with_leader).await?;
    fill_one_shard(&cluster, shard).await?;
    let what = format!(
        "{loss:?} loss on {worker}, 3x{replicas}{}",
        if with_leader { " with the operator leader" } else { "" }
    );
    // Wait until both operator Pods have seen the replicas in sync, or they would not promote them. The
    // standby observes the cluster less often than the leader.
    wait_until_observed(context, &cluster).await?;
    let failovers = FailoverBaseline::snapshot(&cluster).await?;
    let mut fault = None;
    let outage = outage_report::measure_fault(context, &cluster, (3, replicas), &what, async |_| {
        fault = Some(loss.cause(sandbox, &worker)?);
        wait_for_new_primary(&cluster, shard, &primary).await?;
        failovers.ensure_forced(&primary).await
    })
    .await?;
    outage.ensure_only_last_writes_lost()?;
    let before = active_pods(&cluster).await?;
    fault.context("the fault was never injected")?.repair()?;
    wait_for_worker(context, &worker).await?;
    tokio::time::sleep(WATCH_DURATION).await;
    cluster.wait_healthy(3, replicas, LIMIT).await.context("after the worker returned")?;
    let changed = unexplained_changes(&before, &active_pods(&cluster).await?);
    ensure!(changed.is_empty(), "Pods changed after {worker} returned: {}", changed.join(", "));
    cluster.ready(Instant::now(), LIMIT).await?;
    context.clean().await?;
    Ok((outage.gap(), outage.under_replicated_time))
}

/// Creates a cluster whose node timeout is at least the allowed write gap, so that a failover that
/// waits for the timeout fails the test. In the full suite, the default timeout is long enough.
async fn cluster_with_late_election(context: &TestContext, replicas: usize) -> Result<Cluster> {
    let timeout_ms = context.bound(MAX_WRITE_GAP).as_millis().max(NODE_TIMEOUT_MS.into());
    let config = json!({ "cluster-node-timeout": timeout_ms.to_string() });
    let cluster = context.cluster(json!({ "shards": 3, "replicas": replicas, "config": config })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    cluster.wait_healthy(3, replicas, LIMIT).await?;
    Ok(cluster)
}

/// Partitions the two workers that do not host the operator leader, and checks that no Pod is created
/// or deleted in the meantime.
///
/// The workers return one at a time, so the operator may briefly consider the last one lost. The partitioned
/// majority may also elect a replacement for the primary on the leader's worker, which keeps acknowledging writes
/// for one node timeout. Any writes lost this way are printed but do not fail the test.
async fn partition_majority(context: &TestContext, sandbox: &Sandbox) -> Result<()> {
    let what = "most workers are partitioned";
    let cluster = create_healthy_cluster(context, 1).await?;
    let others = workers_without_leader(context).await?;
    let before = active_pods(&cluster).await?;
    outage_report::measure_fault(context, &cluster, (3, 1), what, async |_| {
        let partitions: Vec<FaultGuard> =
            others.iter().take(2).map(|w| partition_worker(sandbox, w)).collect::<Result<_>>()?;
        tokio::time::sleep(MAJORITY_OUTAGE).await;
        let changed = unexplained_changes(&before, &active_pods(&cluster).await?);
        ensure!(changed.is_empty(), "{what}: Pods were replaced: {}", changed.join(", "));
        partitions.into_iter().try_for_each(FaultGuard::repair)
    })
    .await?;
    context.clean().await
}

/// Briefly partitions one worker. Its members rejoin alongside their replacements without affecting
/// clients.
async fn partition_briefly(context: &TestContext, sandbox: &Sandbox) -> Result<()> {
    let what = "one worker is briefly partitioned";
    let cluster = create_healthy_cluster(context, 1).await?;
    let worker = workers_without_leader(context).await?.pop().context("at least two workers are needed")?;
    let outage = outage_report::measure_fault(context, &cluster, (3, 1), what, async |load| {
        let partition = partition_worker(sandbox, &worker)?;
        tokio::time::sleep(BRIEF_OUTAGE).await;
        partition.repair()?;
        load.mark(returns::RETURN_MARK);
        Ok(())
    })
    .await?;
    outage.ensure_only_last_writes_lost()?;
    let gap = returns::gap_since_return(&outage.report)?;
    context.say(format_args!("{what}: longest gap {gap:?} after the worker returned"));
    ensure!(
        gap <= context.bound(write_load::MAX_WRITE_GAP),
        "{what}: writes stalled for {gap:?} after the worker returned"
    );
    context.clean().await
}

/// A Pod that is not terminating.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ActivePod {
    name: String,
    /// The UID of the member that this Pod replaces, if that member is only being relocated to another
    /// worker.
    replaces: Option<String>,
}

/// Returns the Pods that are not terminating, by UID.
async fn active_pods(cluster: &Cluster) -> Result<BTreeMap<String, ActivePod>> {
    let active = cluster.pods().await?.into_iter().filter(|(_, p)| p.metadata.deletion_timestamp.is_none());
    let to_entry = |(name, p): (String, Pod)| {
        let replaces = p.annotations().get(labels::REPLACES).cloned();
        Some((p.uid()?, ActivePod { name, replaces }))
    };
    Ok(active.filter_map(to_entry).collect())
}

/// Returns the Pods that were created or deleted, except those that only relocate a member to another worker.
///
/// Relocations are expected, because the operator moves members back to a worker that has returned. It
/// starts one minute after the last Pod was created, which can be at any point in this scenario.
fn unexplained_changes(
    before: &BTreeMap<String, ActivePod>,
    after: &BTreeMap<String, ActivePod>,
) -> Vec<String> {
    let moved: BTreeSet<&String> = after.values().filter_map(|p| p.replaces.as_ref()).collect();
    let gone = before.iter().filter(|(uid, _)| !after.contains_key(*uid) && !moved.contains(uid));
    let new = after.iter().filter(|(uid, pod)| {
        !before.contains_key(*uid) && pod.replaces.as_ref().is_none_or(|old| !before.contains_key(old))
    });
    let gone = gone.map(|(uid, pod)| format!("{} ({uid}) is gone", pod.name));
    gone.chain(new.map(|(uid, pod)| format!("{} ({uid}) is new", pod.name))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pods(all: &[(&str, Option<&str>)]) -> BTreeMap<String, ActivePod> {
        let to_entry = |(uid, replaces): &(&str, Option<&str>)| {
            let pod = ActivePod { name: format!("pod-{uid}"), replaces: replaces.map(str::to_owned) };
            ((*uid).to_owned(), pod)
        };
        all.iter().map(to_entry).collect()
    }

    #[test]
    fn only_moves_explain_pod_changes() {
        let before = pods(&[("a", None), ("b", None)]);
        assert_eq!(unexplained_changes(&before, &before), Vec::<String>::new());
        let moving = pods(&[("a", None), ("b", None), ("c", Some("b"))]);
        assert_eq!(unexplained_changes(&before, &moving), Vec::<String>::new());
        let moved = pods(&[("a", None), ("c", Some("b"))]);
        assert_eq!(unexplained_changes(&before, &moved), Vec::<String>::new());
        let replaced = pods(&[("a", None), ("c", None)]);
        assert_eq!(unexplained_changes(&before, &replaced), ["pod-b (b) is gone", "pod-c (c) is new"]);
        let lost = pods(&[("a", None)]);
        assert_eq!(unexplained_changes(&before, &lost), ["pod-b (b) is gone"]);
    }
}
