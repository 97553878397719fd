//! Tests the taints that autoscalers set on a removal candidate and on a worker being removed,
//! including a cancelled removal. Also tests the out-of-service taint.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use kube::ResourceExt;
use serde_json::json;

use crate::harness::context::TestContext;
use crate::harness::fault_guard::{FaultGuard, power_off, taint_worker};
use crate::harness::load::outage_report;
use crate::harness::load::outage_report::{LIMIT, wait_for_new_primary};
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::failures::workers::{leader_worker, primary_on, wait_for_worker};
use crate::scenarios::scaling::scale_shards::kubectl_scale;
use crate::scenarios::scenario::Scenario;
use sandbox::Sandbox;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "members react to autoscaler taints, a cancelled removal and the out-of-service taint",
    run: |context| run(context).boxed_local(),
};

/// The Cluster Autoscaler's soft taint for a removal candidate, which can stay for hours.
const CANDIDATE_TAINT: &str = "DeletionCandidateOfClusterAutoscaler=1:PreferNoSchedule";
/// The cluster autoscaler's taint for a worker that it is removing.
const REMOVAL_TAINT: &str = "ToBeDeletedByClusterAutoscaler=1:NoSchedule";
/// Karpenter's taint for a worker that it is removing.
const KARPENTER_TAINT: &str = "karpenter.sh/disrupted=:NoSchedule";
/// The taint that a user sets to declare that a worker is powered off.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service=nodeshutdown:NoExecute";
/// The maximum time to restore all copies after the out-of-service taint. The operator need not wait
/// for the worker to count as unreachable, or for Kubernetes to give up on it (47 to 58 s after its
/// last heartbeat, as measured by `worker_failure`).
const MAX_RECOVERY_TIME: Duration = Duration::from_secs(20);

async fn run(context: &TestContext) -> Result<()> {
    let sandbox =
        context.require_sandbox("taints and powers off workers, which affects unrelated workloads")?;
    let cluster = context.cluster(json!({ "shards": 2, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    check_removal_candidate(context, &cluster).await.context("removal candidate")?;
    check_removal(context, &cluster).await.context("worker removal")?;
    check_cancelled_removal(context, &cluster).await.context("cancelled worker removal")?;
    check_out_of_service(context, sandbox, &cluster).await.context("out-of-service worker")
}

/// Checks that a removal candidate keeps its members, and gets no new members while other workers are
/// available.
async fn check_removal_candidate(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let placement = uids_by_worker(context, cluster).await?;
    // Without the taint, this worker would be the first to get a new member.
    let (worker, before) =
        placement.iter().min_by_key(|(_, pods)| pods.len()).context("there is no worker")?;
    let tainted = taint_worker(context, worker, CANDIDATE_TAINT).await?;
    let began = Instant::now();
    kubectl_scale(context, cluster, 3).await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    cluster.ready(began, LIMIT).await?;
    let after = uids_by_worker(context, cluster).await?;
    ensure!(
        after.get(worker) == Some(before),
        "the members on {worker} should still be {before:?}: {after:?}"
    );
    tainted.repair()?;
    context.say(format_args!(
        "scale-out with {worker} as a removal candidate: it kept its {} members and got no new ones",
        before.len()
    ));
    Ok(())
}

/// Checks that a worker that an autoscaler is about to remove is drained like a cordoned one.
async fn check_removal(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let (_, _, worker) = primary_on(cluster, |_| true).await?;
    let load = Load::start(context, cluster).await?;
    load.mark(REMOVAL_TAINT);
    let began = Instant::now();
    let tainted = taint_worker(context, &worker, REMOVAL_TAINT).await?;
    eventually("the worker to be empty", LIMIT, async || {
        let left = uids_by_worker(context, cluster).await?.remove(&worker).unwrap_or_default();
        ensure!(left.is_empty(), "{left:?} are still on {worker}");
        Ok(())
    })
    .await?;
    context.say(format_args!("{worker} was emptied {:.1} s after the taint", began.elapsed().as_secs_f64()));
    cluster.wait_healthy(3, 1, LIMIT).await?;
    cluster.ready(began, LIMIT).await?;
    tainted.repair()?;
    load.stop_and_check(context, "worker removal by an autoscaler", 2, MAX_WRITE_GAP).await
}

/// Sets Karpenter's taint on a worker, and removes it as soon as the first replacement Pod exists. Members that
/// have no replacement yet must stay on that worker.
async fn check_cancelled_removal(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let before = pods(cluster).await?;
    let placement = uids_by_worker(context, cluster).await?;
    let (worker, original_members) =
        placement.iter().max_by_key(|(_, pods)| pods.len()).context("there is no worker")?;
    let load = Load::start(context, cluster).await?;
    load.mark(KARPENTER_TAINT);
    let began = Instant::now();
    let tainted = taint_worker(context, worker, KARPENTER_TAINT).await?;
    eventually("the first replacement Pod", LIMIT, async || {
        ensure!(!pods(cluster).await?.is_subset(&before), "no new Pod exists yet");
        Ok(())
    })
    .await?;
    tainted.repair()?;
    load.mark("taint removed");
    eventually("the original member count", LIMIT, async || {
        let now = pods(cluster).await?.len();
        ensure!(now == before.len(), "there are {now} members");
        Ok(())
    })
    .await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    cluster.ready(began, LIMIT).await?;
    let stayed = pods(cluster).await?.intersection(original_members).count();
    // Shards move one at a time, and some may already have moved when the taint is removed.
    ensure!(
        stayed > 0,
        "all {} members left {worker} although its removal was cancelled",
        original_members.len()
    );
    context.say(format_args!(
        "removal of {worker} cancelled: {stayed} of its {} members stayed",
        original_members.len()
    ));
    load.stop_and_check(context, "cancelled worker removal", 2, MAX_WRITE_GAP).await
}

/// Powers off a worker and taints it out of service. The taint proves that the worker's nodes are dead,
/// whereas an unresponsive node might still be running.
async fn check_out_of_service(context: &TestContext, sandbox: &Sandbox, cluster: &Cluster) -> Result<()> {
    let leader = leader_worker(context).await?;
    let (shard, primary, worker) = primary_on(cluster, |w| w != leader).await?;
    let mut faults = Vec::new();
    let outage = outage_report::measure_fault(context, cluster, (3, 1), OUT_OF_SERVICE, async |_| {
        faults.push(power_off(sandbox, &worker)?);
        faults.push(taint_worker(context, &worker, OUT_OF_SERVICE).await?);
        wait_for_new_primary(cluster, shard, &primary).await.map(drop)
    })
    .await?;
    ensure!(
        outage.recovery_time <= context.bound(MAX_RECOVERY_TIME),
        "recovery took {:?}",
        outage.recovery_time
    );
    faults.into_iter().try_for_each(FaultGuard::repair)?;
    wait_for_worker(context, &worker).await?;
    cluster.wait_healthy(3, 1, LIMIT).await.context("after the worker returned")?;
    cluster.ready(Instant::now(), LIMIT).await.map(drop)
}

/// Returns the UIDs of the cluster's Pods that are not terminating.
async fn pods(cluster: &Cluster) -> Result<BTreeSet<String>> {
    let all = cluster.pods().await?.into_values();
    Ok(all.filter(|p| p.metadata.deletion_timestamp.is_none()).filter_map(|p| p.uid()).collect())
}

/// Returns the UIDs of the cluster's Pods by worker, including terminating Pods.
async fn uids_by_worker(
    context: &TestContext,
    cluster: &Cluster,
) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut by_worker: BTreeMap<String, BTreeSet<String>> =
        context.workers().await?.into_iter().map(|w| (w, BTreeSet::new())).collect();
    for pod in cluster.pods().await?.into_values() {
        if let (Some(uid), Some(worker)) = (pod.uid(), pod.spec.and_then(|s| s.node_name)) {
            by_worker.entry(worker).or_default().insert(uid);
        }
    }
    Ok(by_worker)
}
