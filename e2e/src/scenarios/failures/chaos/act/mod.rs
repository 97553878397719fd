//! Injects the scheduled faults that the cluster can survive, and repairs everything at the end of each
//! round.
//!
//! Any fault that the sandbox supports can be injected.

mod links;
mod planned;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use nix::sys::signal::Signal;
use sandbox::Sandbox;
use serde_json::json;

use super::schedule::{Fault, MemberRole, Round, Size};
use super::survivable::{keeps_a_copy_of_every_shard, partition_lacks_majority};
use super::unreplicated::{self, UnreplicatedWrite};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{self, FaultGuard};
use crate::harness::operator::operator_install;
use crate::harness::quota;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

/// Timeout for the workers to become Ready and the API server to respond after a repair.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(2);
/// A Lua script that busy-loops for `ARGV[1]` seconds. It stops as soon as either `TIME` or its CPU time has
/// advanced that far. Neither clock is enough alone: `TIME` is frozen for a script's first 5 s, and CPU time
/// advances slowly on a busy machine.
const BUSY_SCRIPT: &str = "local function now() return server.call('TIME')[1] end
    local seconds, time, used = tonumber(ARGV[1]), now(), os.clock()
    while now() - time < seconds and os.clock() - used < seconds do end";

/// Injects faults into one cluster.
pub(crate) struct FaultInjector<'a> {
    context: &'a TestContext,
    sandbox: &'a Sandbox,
    cluster: &'a Cluster,
    storage: &'a BackupStorage,
    workers: Vec<String>,
    /// The number of rolling restarts so far, which serves as a unique `restartedAt` value.
    restarts: u64,
    /// The writes that preceded crashes on a bad network, until the caller takes them to check them.
    pub(super) unreplicated: Vec<UnreplicatedWrite>,
}

/// An active fault, and when it ends.
struct ActiveFault {
    until: Instant,
    remedy: Remedy,
}

/// How an active fault is repaired.
enum Remedy {
    /// Undo a process, network or power fault with `FaultGuard::repair`.
    Machine(FaultGuard),
    /// Resume the suspended API server. No other fault can be repaired before that.
    Api(FaultGuard),
    /// Uncordon this worker.
    Cordon(String),
    /// Set `spec.paused` back to false.
    Pause,
    /// Remove the quota that blocks new Pods.
    Quota,
    /// The fault is a busy script, which ends on its own.
    Nothing,
}

/// The state of a round.
#[derive(Default)]
struct RoundState {
    active_faults: Vec<ActiveFault>,
    /// Members that were killed or force-deleted and may exit at any moment.
    doomed: BTreeSet<SocketAddr>,
    /// Workers that have had a bad link. Their replicas may lag even after it is repaired.
    badly_linked: BTreeSet<String>,
    /// Whether no fault of the round keeps the operator from seeing a loss.
    is_operator_unhindered: bool,
}

impl<'a> FaultInjector<'a> {
    /// Creates an injector for `cluster` and all workers.
    ///
    /// # Errors
    /// If the workers cannot be listed.
    pub(crate) async fn new(
        context: &'a TestContext,
        sandbox: &'a Sandbox,
        cluster: &'a Cluster,
        storage: &'a BackupStorage,
    ) -> Result<Self> {
        let mut workers = context.workers().await?;
        workers.sort();
        Ok(Self { context, sandbox, cluster, storage, workers, restarts: 0, unreplicated: Vec::new() })
    }

    /// Returns the number of workers.
    pub(crate) fn workers(&self) -> usize {
        self.workers.len()
    }

    /// Runs one round: injects its faults, then repairs everything. Returns how many were not skipped.
    ///
    /// # Errors
    /// If a fault cannot be injected or repaired.
    pub(crate) async fn run_round(&mut self, round: &Round) -> Result<usize> {
        let is_operator_unhindered = !round.faults.iter().any(|(_, fault)| fault.hinders_operator());
        let (mut state, mut injected) = (RoundState { is_operator_unhindered, ..RoundState::default() }, 0);
        for (delay, fault) in &round.faults {
            self.sleep_and_repair(*delay, &mut state).await?;
            match self.inject(*fault, &mut state).await {
                Ok(None) => injected += 1,
                Ok(Some(why)) => self.context.say(format_args!("skipped: {fault}: {why}")),
                // The member disappeared between the lookup and the fault.
                Err(why) if fault.targets_pod() => {
                    self.context.say(format_args!("skipped: {fault}: {why:#}"));
                }
                Err(why) => return Err(why.context(fault.to_string())),
            }
        }
        while let Some(until) = state.active_faults.iter().map(|active| active.until).max() {
            self.sleep_and_repair(until.saturating_duration_since(Instant::now()), &mut state).await?;
        }
        self.wait_for_workers().await?;
        Ok(injected)
    }

    /// Sleeps for `time`, repairing faults as they expire.
    async fn sleep_and_repair(&self, time: Duration, state: &mut RoundState) -> Result<()> {
        let end = Instant::now() + time;
        loop {
            while let Some(index) = state.next_due_fault() {
                match state.active_faults.remove(index).remedy {
                    Remedy::Machine(remedy) | Remedy::Api(remedy) => remedy.repair()?,
                    Remedy::Cordon(worker) => drop(self.context.kubectl(&["uncordon", &worker]).await?),
                    Remedy::Pause => self.change(json!({ "paused": false })).await?,
                    Remedy::Quota => quota::remove_limit(self.context, &self.cluster.namespace).await?,
                    Remedy::Nothing => {}
                }
            }
            if Instant::now() >= end {
                return Ok(());
            }
            let next = state.repairable_faults().map(|active| active.until).min().unwrap_or(end).min(end);
            tokio::time::sleep(next.saturating_duration_since(Instant::now())).await;
        }
    }

    /// Injects one fault, or returns the reason for skipping it.
    async fn inject(&mut self, fault: Fault, state: &mut RoundState) -> Result<Option<String>> {
        if state.is_api_down() {
            return Ok(Some("the API server hangs".to_owned()));
        }
        match fault {
            Fault::Delete(target) | Fault::ForceDelete(target) | Fault::Kill(target) => {
                return self.remove_member(fault, target, state).await;
            }
            Fault::Pause(target, time) | Fault::Isolate(target, time) => {
                let Some((name, pod)) = self.find(target).await? else { return Ok(Some(not_found(target))) };
                let remedy = if matches!(fault, Fault::Pause(..)) {
                    fault_guard::suspend_server(
                        self.sandbox,
                        fault_guard::running_server(self.context, self.cluster, &name).await?,
                    )?
                } else {
                    let worker = pod.worker.as_deref().context("the Pod is not scheduled")?;
                    fault_guard::isolate_pod(self.sandbox, worker, pod.addr.ip())?
                };
                state.add_fault(time, Remedy::Machine(remedy));
            }
            Fault::Busy(target, time) => {
                let Some((_, pod)) = self.find(target).await? else { return Ok(Some(not_found(target))) };
                let (mut server, seconds) =
                    (Server::at(self.cluster, pod.addr).await?, time.as_secs_f64().to_string());
                // Ignore the reply, because a demoted primary may never send it.
                tokio::spawn(async move { server.attempt(&["EVAL", BUSY_SCRIPT, "0", &seconds]).await });
                state.add_fault(time, Remedy::Nothing);
            }
            Fault::PowerOff(index, time) | Fault::Partition(index, time) => {
                let worker = self.worker(index)?;
                let gone = self.members_on(|name| *name == worker).await?;
                let unreliable = self.unreliable_copies(state).await?;
                let is_power_off = matches!(fault, Fault::PowerOff(..));
                let check = self.cluster.check().await?;
                if is_power_off && !keeps_a_copy_of_every_shard(&check, &gone, &unreliable) {
                    return Ok(Some("a shard would lose its last copy".to_owned()));
                }
                if !is_power_off && !partition_lacks_majority(&check, &gone) {
                    return Ok(Some("a majority of the primaries would be partitioned".to_owned()));
                }
                let remedy = if is_power_off {
                    fault_guard::power_off(self.sandbox, &worker)?
                } else {
                    fault_guard::partition_worker(self.sandbox, &worker)?
                };
                state.add_fault(time, Remedy::Machine(remedy));
            }
            Fault::Link(link, time) => return self.degrade_link(link, time, state).await,
            Fault::Cordon(index, time) => {
                let worker = self.worker(index)?;
                self.context.kubectl(&["cordon", &worker]).await?;
                state.add_fault(time, Remedy::Cordon(worker));
            }
            Fault::KillOperator { both } => self.kill_operators(both).await?,
            Fault::HangApi(time) => {
                state.add_fault(
                    time,
                    Remedy::Api(fault_guard::suspend_component(self.sandbox, "kube-apiserver")?),
                );
            }
            Fault::KillJournal => {
                let journal = fault_guard::running_journal(self.sandbox, self.cluster).await?;
                self.sandbox.signal_running(&journal, Signal::SIGKILL)?;
            }
            Fault::HangBucket(time) => {
                state.add_fault(time, Remedy::Machine(fault_guard::suspend_bucket(self.storage)?));
            }
            Fault::Resize(Size { shards, replicas }) => {
                self.change(json!({ "shards": shards, "replicas": replicas })).await?;
            }
            Fault::Planned(work) => return self.planned(work, state).await,
            Fault::Restart => {
                self.restarts += 1;
                self.change(json!({ "restartedAt": self.restarts.to_string() })).await?;
            }
        }
        Ok(None)
    }

    /// Deletes, force-deletes or kills a member, or returns the reason for skipping the fault.
    async fn remove_member(
        &mut self,
        fault: Fault,
        target: MemberRole,
        state: &mut RoundState,
    ) -> Result<Option<String>> {
        let Some((name, pod)) = self.find(target).await? else { return Ok(Some(not_found(target))) };
        if matches!(fault, Fault::Delete(_)) {
            self.cluster.delete_pod(&name).await?;
            return Ok(None);
        }
        let is_primary_crash = matches!(fault, Fault::Kill(MemberRole::Primary(_)));
        if is_primary_crash && !state.badly_linked.is_empty() && state.is_operator_unhindered {
            self.unreplicated.extend(UnreplicatedWrite::send(self.cluster, pod.addr).await?);
            self.sleep_and_repair(unreplicated::AGE, state).await?;
        }
        let unreliable = self.unreliable_copies(state).await?;
        let check = self.cluster.check().await?;
        if !keeps_a_copy_of_every_shard(&check, &BTreeSet::from([pod.addr]), &unreliable) {
            return Ok(Some("the shard would lose its last copy".to_owned()));
        }
        state.doomed.insert(pod.addr);
        if matches!(fault, Fault::ForceDelete(_)) {
            self.cluster.pod_api().delete(&name, &DeleteParams::default().grace_period(0)).await?;
        } else {
            fault_guard::kill_server(self.context, self.cluster, &name).await?;
        }
        Ok(None)
    }

    /// Changes only these fields of the spec.
    async fn change(&self, fields: serde_json::Value) -> Result<()> {
        let patch = Patch::Merge(json!({ "spec": fields }));
        self.cluster.api().patch(&self.cluster.name, &PatchParams::default(), &patch).await?;
        Ok(())
    }

    async fn kill_operators(&self, both: bool) -> Result<()> {
        let pods: Api<Pod> = Api::namespaced(self.context.client.clone(), operator_install::NAMESPACE);
        let leader = operator_install::leader_pod(&self.context.client).await.unwrap_or_default();
        let force = DeleteParams::default().grace_period(0);
        for pod in operator_install::operator_pods(&self.context.client).await? {
            if both || pod.name_any() == leader {
                pods.delete(&pod.name_any(), &force).await?;
            }
        }
        Ok(())
    }

    fn worker(&self, index: usize) -> Result<String> {
        self.workers.get(index).cloned().context("there is no such worker")
    }

    /// Returns a responsive member that currently has the target role.
    async fn find(&self, target: MemberRole) -> Result<Option<(String, Member)>> {
        let check = self.cluster.check().await?;
        let primaries: Vec<SocketAddr> = check.shards().iter().filter_map(|s| s.primary_addr).collect();
        let (shard, wants_primary) = match target {
            MemberRole::Primary(shard) => (shard, true),
            MemberRole::Replica(shard) => (shard, false),
        };
        let responsive: BTreeSet<SocketAddr> = check.answered().map(|(addr, ..)| addr).collect();
        let member = self.pods().await?.into_iter().find(|(_, p)| {
            p.shard == Some(shard)
                && primaries.contains(&p.addr) == wants_primary
                && responsive.contains(&p.addr)
        });
        Ok(member)
    }

    /// Returns the members that are not terminating, with their addresses.
    async fn pods(&self) -> Result<BTreeMap<String, Member>> {
        let addresses = self.cluster.addresses().await?;
        let pods = self.cluster.pods().await?.into_iter();
        let member = |(name, pod): (String, Pod)| {
            let shard = pod.labels().get(valkey_cluster_operator::resources::labels::SHARD_INDEX);
            let addr = *addresses.get(&name)?;
            let shard = shard.and_then(|s| s.parse().ok());
            Some((name, Member { addr, shard, worker: pod.spec.and_then(|s| s.node_name) }))
        };
        Ok(pods.filter_map(member).collect())
    }

    /// Waits until the API server replies and every worker is Ready.
    async fn wait_for_workers(&self) -> Result<()> {
        let nodes: Api<Node> = Api::all(self.context.client.clone());
        eventually("every worker to be Ready", RECOVERY_TIMEOUT, async || {
            for node in nodes.list(&ListParams::default()).await? {
                let conditions = node.status.iter().flat_map(|s| s.conditions.iter().flatten());
                let ready = conditions.into_iter().any(|c| c.type_ == "Ready" && c.status == "True");
                ensure!(ready, "{} is not Ready", node.name_any());
            }
            Ok(())
        })
        .await
    }
}

/// A Pod of the cluster.
struct Member {
    addr: SocketAddr,
    shard: Option<u16>,
    worker: Option<String>,
}

impl RoundState {
    /// Whether the API server is suspended, in which case no other fault can be injected or repaired.
    fn is_api_down(&self) -> bool {
        self.active_faults.iter().any(|active| matches!(active.remedy, Remedy::Api(_)))
    }

    /// Returns the faults that can be repaired now.
    fn repairable_faults(&self) -> impl Iterator<Item = &ActiveFault> {
        let api_down = self.is_api_down();
        self.active_faults.iter().filter(move |active| !api_down || matches!(active.remedy, Remedy::Api(_)))
    }

    /// Returns the index of a fault that is due for repair.
    fn next_due_fault(&self) -> Option<usize> {
        let (api_down, now) = (self.is_api_down(), Instant::now());
        self.active_faults
            .iter()
            .position(|active| active.until <= now && (!api_down || matches!(active.remedy, Remedy::Api(_))))
    }

    fn add_fault(&mut self, time: Duration, remedy: Remedy) {
        self.active_faults.push(ActiveFault { until: Instant::now() + time, remedy });
    }
}

fn not_found(target: MemberRole) -> String {
    format!("{target} cannot be found now")
}
