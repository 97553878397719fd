//! A cluster of one shard whose two members share no worker with each other or with the operator's leader.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use sandbox::Sandbox;
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;

use super::writer::{Route, Writer, Writes};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{FaultGuard, cordon_worker, journal_pod};
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::failures::workers::leader_worker;
use crate::scenarios::full_nodes::trial::CaseRun;
use crate::scenarios::transfer::steps::{condition, wait_for_journal};

/// Returns the sandbox, or skips the case on other clusters.
pub(super) fn sandbox_of(context: &TestContext) -> Result<&Sandbox> {
    context.require_sandbox("degrades the links of workers")
}

/// A member Pod, and where it runs.
#[derive(Clone)]
pub(super) struct Member {
    pub(super) pod: String,
    pub(super) worker: String,
    pub(super) address: SocketAddr,
}

impl Member {
    pub(super) async fn find(cluster: &Cluster, pod: String) -> Result<Self> {
        let worker = cluster.workers().await?.remove(&pod).with_context(|| format!("{pod} has no worker"))?;
        Ok(Self { address: cluster.address(&pod).await?, pod, worker })
    }

    /// Returns how many bytes of the replication stream the node has.
    pub(super) async fn offset(&self, cluster: &Cluster) -> Result<u64> {
        let [offset] = Server::at(cluster, self.address).await?.info(["master_repl_offset"]).await?;
        Ok(offset)
    }
}

/// The cluster, and its members at the start of a case.
pub(super) struct Pair<'a> {
    trial: &'a CaseRun<'a>,
    pub(super) sandbox: &'a Sandbox,
    pub(super) cluster: Cluster,
    pub(super) primary: Member,
    pub(super) replica: Member,
    /// The leader's worker, which has no member.
    pub(super) third_worker: String,
}

impl<'a> Pair<'a> {
    /// Creates the cluster with these additional fields in its spec.
    pub(super) async fn create(trial: &'a CaseRun<'a>, fields: Value) -> Result<Self> {
        let (pair, cordon) = Self::create_without_room(trial, fields).await?;
        cordon.repair()?;
        Ok(pair)
    }

    /// Like [`Pair::create`], but the third worker stays cordoned until the guard is dropped.
    pub(super) async fn create_without_room(
        trial: &'a CaseRun<'a>,
        fields: Value,
    ) -> Result<(Self, FaultGuard)> {
        let sandbox = sandbox_of(trial.context)?;
        let third_worker = leader_worker(trial.context).await?;
        let cordon = cordon_worker(trial.context, &third_worker).await?;
        let mut spec = json!({ "shards": 1, "replicas": 1 });
        json_patch::merge(&mut spec, &fields);
        let cluster = trial.cluster(spec).await?;
        let primary = Member::find(&cluster, cluster.primary_of(0).await?).await?;
        let replica = Member::find(&cluster, cluster.replica_of(0, &primary.pod).await?).await?;
        ensure!(primary.worker != replica.worker, "both members are on {}", primary.worker);
        Ok((Self { trial, sandbox, cluster, primary, replica, third_worker }, cordon))
    }

    /// Creates the cluster with this failover mode and a continuous backup. Returns it with the journal Pod's worker,
    /// which is also a member's.
    pub(super) async fn create_with_journal(
        trial: &'a CaseRun<'a>,
        bucket: &BackupStorage,
        mode: &str,
    ) -> Result<(Self, String)> {
        let fields =
            json!({ "failoverPolicy": { "mode": mode }, "backup": bucket.continuous_backup("demo") });
        let (pair, cordon) = Self::create_without_room(trial, fields).await?;
        wait_for_journal(&pair.cluster).await?;
        cordon.repair()?;
        let worker = pair.journal_worker().await?;
        Ok((pair, worker))
    }

    /// Starts a client that writes to the primary from its worker.
    pub(super) async fn start_writer(&self, writes: Writes) -> Result<Writer> {
        let route = Route { worker: &self.primary.worker, address: self.primary.address, slot: 0 };
        Writer::start(self.sandbox, &self.cluster, route, writes).await
    }

    /// Returns the worker of the running journal Pod.
    pub(super) async fn journal_worker(&self) -> Result<String> {
        let pod = journal_pod(&self.cluster).await?;
        pod.spec.and_then(|spec| spec.node_name).context("the journal Pod has no worker")
    }

    /// Promotes the replica with a planned failover.
    pub(super) async fn swap_roles(&mut self) -> Result<()> {
        Server::at(&self.cluster, self.replica.address).await?.call(&["CLUSTER", "FAILOVER"]).await?;
        self.wait_for_new_primary().await?;
        std::mem::swap(&mut self.primary, &mut self.replica);
        self.trial.wait_until_healthy(&self.cluster).await
    }

    /// Waits until another node is the primary, and returns it.
    pub(super) async fn wait_for_new_primary(&self) -> Result<Member> {
        eventually("a new primary", self.trial.limit, async || {
            let current = Member::find(&self.cluster, self.cluster.primary_of(0).await?).await?;
            ensure!(current.address != self.primary.address, "{} is still the primary", current.pod);
            Ok(current)
        })
        .await
    }

    /// Waits until the cluster is `Degraded`, with a message that contains all these names.
    pub(super) async fn wait_until_degraded(&self, names: &[&str]) -> Result<()> {
        let names_all = |cr: &ValkeyCluster| {
            condition(cr, "Degraded").is_some_and(|degraded| {
                degraded.status == "True" && names.iter().all(|name| degraded.message.contains(name))
            })
        };
        let what = format!("the Degraded condition to name {names:?}");
        let took = self.cluster.wait_for_status(&what, self.trial.limit, names_all).await?;
        self.trial.record_measurement(format_args!("Degraded after {:.0} s", took.as_secs_f64()));
        Ok(())
    }

    /// Waits until a replica on the third worker has caught up with the primary.
    pub(super) async fn wait_for_copy_on_third_worker(&self) -> Result<()> {
        let mut target = self.primary.offset(&self.cluster).await?;
        eventually("a replica on the third worker to catch up", self.trial.limit, async || {
            let previous = std::mem::replace(&mut target, self.primary.offset(&self.cluster).await?);
            let mut workers = self.cluster.workers().await?.into_iter();
            let (pod, _) =
                workers.find(|(_, worker)| *worker == self.third_worker).context("it has no member")?;
            let offset = Member::find(&self.cluster, pod).await?.offset(&self.cluster).await?;
            ensure!(offset >= previous.max(1), "its offset is {offset} of {previous}");
            Ok(())
        })
        .await
    }
}
