//! Applies the events of a script to real processes.

use std::collections::BTreeSet;

use kube::ResourceExt;
use simulation::sim::run::script::{Action, TargetPod};
use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::observe::kubernetes as read;
use valkey_cluster_operator::util::mutex::lock;

use crate::world::World;

impl World {
    /// Applies one event.
    pub(crate) async fn apply_event(&mut self, action: &Action) -> Result<(), String> {
        self.log_event(action);
        self.user.apply_spec_change(action).await;
        match action {
            Action::Kill(target_pod) => {
                let pod = self.find(target_pod).await?;
                self.machines.kill(&pod.uid().into_iter().collect());
            }
            Action::KillShard(_) | Action::KillPrimaries(_) | Action::KillAll => {
                self.kill_all(action).await?;
            }
            Action::Delete(target_pod) | Action::ForceDelete(target_pod) => {
                let pod = self.find(target_pod).await?;
                self.user.delete(&pod, matches!(action, Action::ForceDelete(_))).await;
            }
            Action::Cordon(w) => self.set_schedulable(*w, false),
            Action::Uncordon(w) => self.set_schedulable(*w, true),
            Action::Capacity(w, n) => {
                if let Some(machine) = self.machines.workers.get_mut(&worker(*w)) {
                    machine.capacity = *n;
                }
            }
            Action::Partition(w) => self.machines.make_unreachable(&worker(*w), false),
            Action::Heal(w) => self.machines.heal(&worker(*w)),
            Action::PowerOff(w) => self.machines.make_unreachable(&worker(*w), true),
            Action::Boot(w) => self.machines.boot(&worker(*w)),
            Action::Shutdown(w) => self.machines.shut_down(&worker(*w)),
            Action::TaintOutOfService(w) => {
                if let Some(machine) = self.machines.workers.get_mut(&worker(*w)) {
                    machine.out_of_service = true;
                }
            }
            Action::DeclareDead => self.declare_dead().await,
            Action::Operators(n) => self.set_operators(*n),
            Action::CrashOperator(n) => lock(&self.faults).crash_after = Some(*n),
            Action::RejectSteps(n) => lock(&self.faults).steps_to_reject += n,
            Action::LoseResponses(n) => lock(&self.faults).responses_to_lose += n,
            Action::SlowPasses(n) => lock(&self.faults).slow_passes += n,
            Action::Rotate => self.user.rotate_passwords().await,
            Action::Certificate(leaf, authorities) => self.user.set_certificate(leaf, authorities).await,
            Action::Drift => self.user.introduce_drift().await,
            // Nothing more to do: `apply_spec_change` has applied the spec changes, and there is never a quota to remove.
            Action::Shards(_)
            | Action::Replicas(_)
            | Action::Image(_)
            | Action::Config(..)
            | Action::Paused(_)
            | Action::Purge(_)
            | Action::MaxDisruptedShards(_)
            | Action::Quota(None)
            | Action::User(..) => {}
            Action::HideFromOperator(w) => self.set_hidden(*w, true),
            Action::RevealToOperator(w) => self.set_hidden(*w, false),
            Action::ApiReachable(is_reachable) => {
                lock(&self.faults).api_unreachable = !is_reachable;
                self.api.close_watches();
            }
            Action::StaleSnapshots(..)
            | Action::StalePods(..)
            | Action::StartForeignNodes
            | Action::Addresses(_)
            | Action::DeleteServices(_)
            | Action::StandaloneClients
            | Action::KubeProxyLag(_)
            | Action::HandOver(_)
            | Action::Evict(_)
            | Action::Drain(_)
            | Action::Quota(Some(_))
            | Action::BlockWithScript(..)
            | Action::RunawayScript(_)
            | Action::ShiftSizes(..)
            | Action::StallSubscribers(..)
            | Action::ManualCommand(..)
            | Action::Balance(_)
            | Action::Demand(_)
            | Action::Fill(_)
            | Action::RestartOperator
            | Action::FreezeGuards(_)
            | Action::LargeKey(_)
            | Action::LargeSlots
            | Action::RefuseLayouts(_)
            | Action::Transfer(_)
            | Action::Canary(_)
            | Action::Borrow(_)
            | Action::Resizes(..)
            | Action::Memory(_)
            | Action::AddWorker
            | Action::FollowAdvice(_)
            | Action::OneWayPartition(..)
            | Action::PartitionTogether(..)
            | Action::PlaceOperators(..)
            | Action::FreezeOperator(_)
            | Action::Failover(_)
            | Action::Reject(_)
            | Action::RestartInPlace(_)
            | Action::Vanish(_)
            | Action::BlockClients
            | Action::MaxClients(..)
            | Action::StopOperator
            | Action::StartOperator
            | Action::LeaderExits
            | Action::Link(_)
            | Action::Damage(_)
            | Action::OverflowBacklog(_) => {
                return Err(format!("{action}: not supported with real processes"));
            }
        }
        Ok(())
    }

    /// Kills several servers simultaneously.
    async fn kill_all(&mut self, action: &Action) -> Result<(), String> {
        let mut victims = BTreeSet::new();
        if let Action::KillPrimaries(n) = action {
            for shard in 0..*n {
                victims.extend(self.find(&TargetPod::Primary(shard)).await?.uid());
            }
        } else {
            let is_target = |shard| !matches!(action, Action::KillShard(s) if *s != shard);
            let pods = self.pods();
            let members = pods.iter().filter_map(read::observed_pod);
            victims.extend(members.filter(|p| is_target(p.shard.0)).map(|p| p.uid.to_string()));
        }
        self.machines.kill(&victims);
        Ok(())
    }

    /// Cordons or uncordons a worker.
    fn set_schedulable(&mut self, w: u16, is_schedulable: bool) {
        if let Some(machine) = self.machines.workers.get_mut(&worker(w)) {
            machine.cordoned = !is_schedulable;
        }
    }

    /// Sets whether a worker is hidden, that is, unreachable for the operators only.
    fn set_hidden(&mut self, w: u16, hidden: bool) {
        if let Some(machine) = self.machines.workers.get_mut(&worker(w)) {
            machine.hidden = hidden;
        }
    }

    /// Acts as a user who annotates the cluster with the IDs of all nodes that no longer reply but are
    /// still listed by their peers, to confirm that they are dead.
    async fn declare_dead(&mut self) {
        let nodes = self.nodes().await;
        let live: BTreeSet<&NodeId> = nodes.values().map(|n| &n.id).collect();
        let listed: BTreeSet<&NodeId> = nodes.values().flat_map(|n| n.peers.keys()).collect();
        let dead: Vec<String> = listed.difference(&live).map(ToString::to_string).collect();
        self.user.declare_dead(&dead.join(",")).await;
    }
}

fn worker(n: u16) -> String {
    format!("w{n}")
}
