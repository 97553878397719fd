//! The changes and faults that applications must survive.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use crate::harness::context::TestContext;
use crate::harness::fault_guard::{FaultGuard, cordon_worker, kill_server, power_off, suspend_proxy};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::failures::workers::{primary_on, workers_without_leader};

/// Timeout for each change.
pub(crate) const LIMIT: Duration = Duration::from_mins(4);
/// The worker whose network namespace the applications run in. It is never powered off.
pub(super) const CLIENT_WORKER: &str = "w1";

/// How long kube-proxy stays suspended after the failover in `Change::LateRoute`.
const ROUTE_DELAY: Duration = Duration::from_secs(3);

/// A planned change or fault that a cluster undergoes while applications use it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    Failover,
    /// A planned failover while kube-proxy is suspended on the applications' worker. Services there keep
    /// routing to the old primary for [`ROUTE_DELAY`] after the failover.
    LateRoute,
    Restart,
    Drain,
    DeletedPrimary,
    Crash,
    LostWorker,
    ScaleOut,
    ScaleIn,
}

impl Change {
    /// The changes that cluster-mode clients are tested with.
    pub(crate) const ALL: [Self; 7] = [
        Self::Restart,
        Self::Drain,
        Self::DeletedPrimary,
        Self::Crash,
        Self::LostWorker,
        Self::ScaleOut,
        Self::ScaleIn,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Failover => "failover",
            Self::LateRoute => "failover with a late route",
            Self::Restart => "restart",
            Self::Drain => "drain",
            Self::DeletedPrimary => "deleted primary",
            Self::Crash => "crash",
            Self::LostWorker => "lost worker",
            Self::ScaleOut => "scale-out",
            Self::ScaleIn => "scale-in",
        }
    }

    pub(super) fn is_planned(self) -> bool {
        !matches!(self, Self::Crash | Self::LostWorker)
    }

    /// Makes the change and waits for the cluster to recover as far as it can. An affected worker stays
    /// cordoned or powered off until the returned guard is dropped.
    pub(crate) async fn make(self, context: &TestContext, cluster: &Cluster) -> Result<Option<FaultGuard>> {
        let shards = cluster.get().await?.spec.shards;
        let mut fault = None;
        match self {
            Self::Restart => patch(cluster, json!({ "restartedAt": Timestamp::now().to_string() })).await?,
            Self::Failover => request_failover(context, cluster).await?,
            Self::LateRoute => {
                let _proxy = suspend_proxy(context.require_sandbox("suspends kube-proxy")?, CLIENT_WORKER)?;
                request_failover(context, cluster).await?;
                tokio::time::sleep(ROUTE_DELAY).await;
            }
            Self::ScaleOut => patch(cluster, json!({ "shards": shards + 1 })).await?,
            Self::ScaleIn => patch(cluster, json!({ "shards": shards - 1 })).await?,
            Self::DeletedPrimary => delete_primary(cluster).await?,
            Self::Crash => crash_primary(context, cluster).await?,
            Self::Drain => fault = Some(drain(context, cluster).await?),
            Self::LostWorker => return lose_worker(context, cluster).await.map(Some),
        }
        wait_until_settled(cluster).await.context(self.name())?;
        Ok(fault)
    }
}

/// Merges these fields into the spec.
pub(crate) async fn patch(cluster: &Cluster, spec: Value) -> Result<()> {
    let patch = Patch::Merge(json!({ "spec": spec }));
    cluster.api().patch(&cluster.name, &PatchParams::default(), &patch).await?;
    Ok(())
}

/// Waits until the status and the nodes match the spec and all old Pods are gone.
pub(crate) async fn wait_until_settled(cluster: &Cluster) -> Result<()> {
    let (shards, replicas) = cluster.size().await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    eventually("the old Pods to be gone", LIMIT, async || {
        let pods = cluster.pods().await?;
        ensure!(pods.len() == shards * (replicas + 1), "the current Pods are {:?}", pods.keys());
        Ok(())
    })
    .await?;
    cluster.wait_healthy(shards, replicas, LIMIT).await?;
    cluster.ready(Instant::now(), LIMIT).await.map(drop)
}

async fn delete_primary(cluster: &Cluster) -> Result<()> {
    let primary = cluster.primary_of(0).await?;
    let uid = cluster.pod_api().get(&primary).await?.metadata.uid.unwrap_or_default();
    cluster.delete_pod(&primary).await?;
    eventually("the deleted Pod to be gone", LIMIT, async || {
        ensure!(!cluster.uids().await?.contains(&uid), "{primary} is still there");
        Ok(())
    })
    .await
}

/// Kills the primary of shard 0 and waits for the failover.
pub(crate) async fn crash_primary(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let primary = cluster.primary_of(0).await?;
    let replica = cluster.replica_of(0, &primary).await?;
    kill_server(context, cluster, &primary).await?;
    wait_for_promotion(cluster, &replica).await
}

async fn request_failover(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let replica = cluster.replica_of(0, &cluster.primary_of(0).await?).await?;
    let request = format!("valkey.io/hand-over={replica}");
    context
        .kubectl(&["annotate", "--overwrite", "-n", &cluster.namespace, "vkc", &cluster.name, &request])
        .await?;
    wait_for_promotion(cluster, &replica).await
}

async fn wait_for_promotion(cluster: &Cluster, replica: &str) -> Result<()> {
    eventually("the replica to take over", LIMIT, async || {
        ensure!(cluster.primary_of(0).await? == replica, "{replica} is not the primary");
        Ok(())
    })
    .await
}

/// Drains a worker that hosts a primary, avoiding the operator leader's worker if possible.
async fn drain(context: &TestContext, cluster: &Cluster) -> Result<FaultGuard> {
    let others = workers_without_leader(context).await?;
    let (.., worker) = match primary_on(cluster, |worker| others.iter().any(|other| other == worker)).await {
        Ok(found) => found,
        // All primaries run on the operator leader's worker, so drain that one.
        Err(_) => primary_on(cluster, |_| true).await?,
    };
    let cordon = cordon_worker(context, &worker).await?;
    context.kubectl(&["drain", &worker, "--ignore-daemonsets", "--timeout=230s"]).await?;
    Ok(cordon)
}

/// Picks the worker for [`Change::LostWorker`]. It hosts neither the applications nor the operator
/// leader.
pub(super) async fn worker_to_lose(context: &TestContext) -> Result<String> {
    let others = workers_without_leader(context).await?;
    others.into_iter().find(|worker| worker != CLIENT_WORKER).context("there is no third worker")
}

/// Powers off a worker that hosts a primary, and waits for the failover.
async fn lose_worker(context: &TestContext, cluster: &Cluster) -> Result<FaultGuard> {
    let worker = worker_to_lose(context).await?;
    let primary_on_worker = async || primary_on(cluster, |other| other == worker).await;
    let (shard, primary, _) = eventually("a primary on that worker", LIMIT, primary_on_worker).await?;
    let fault = power_off(context.require_sandbox("powers off a worker")?, &worker)?;
    eventually("a replica to take over", LIMIT, async || {
        ensure!(cluster.primary_of(shard).await? != primary, "{primary} is still the primary");
        Ok(())
    })
    .await?;
    Ok(fault)
}
