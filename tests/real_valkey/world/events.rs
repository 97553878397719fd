//! Applies the events of a script to real processes.

use std::collections::BTreeSet;

use kube::ResourceExt;
use simulation::sim::run::script::{Action, Who};
use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::observe::kubernetes as read;
use valkey_cluster_operator::util::mutex::lock;

use crate::world::World;

impl World {
    /// Applies one event.
    pub(crate) async fn apply_event(&mut self, action: &Action) -> Result<(), String> {
        self.note(action);
        self.user.edit(action).await;
        match action {
            Action::Kill(who) => {
                let pod = self.find(who).await?;
                self.machines.kill(&pod.uid().into_iter().collect());
            }
            Action::KillShard(_) | Action::KillPrimaries(_) | Action::KillAll => {
                self.kill_all(action).await?;
            }
            Action::Delete(who) | Action::ForceDelete(who) => {
                let pod = self.find(who).await?;
                self.user.delete(&pod, matches!(action, Action::ForceDelete(_))).await;
            }
            Action::Cordon(w) => self.set_schedulable(*w, false),
            Action::Uncordon(w) => self.set_schedulable(*w, true),
            Action::Capacity(w, n) => {
                if let Some(machine) = self.machines.workers.get_mut(&worker(*w)) {
                    machine.capacity = *n;
                }
            }
            Action::Cut(w) => self.machines.silence(&worker(*w), false),
            Action::Heal(w) => self.machines.heal(&worker(*w)),
            Action::Power(w) => self.machines.silence(&worker(*w), true),
            Action::Boot(w) => self.machines.boot(&worker(*w)),
            Action::Shutdown(w) => self.machines.shut_down(&worker(*w)),
            Action::Fence(w) => {
                if let Some(machine) = self.machines.workers.get_mut(&worker(*w)) {
                    machine.fenced = true;
                }
            }
            Action::DeclareDead => self.declare_dead().await,
            Action::Operators(n) => self.set_operators(*n),
            Action::Crash(n) => lock(&self.faults).crash_after = Some(*n),
            Action::Refuse(n) => lock(&self.faults).refuse += n,
            Action::Lose(n) => lock(&self.faults).lose += n,
            Action::Slow(n) => lock(&self.faults).slow += n,
            Action::Rotate => self.user.rotate().await,
            Action::Certificate(leaf, authorities) => self.user.set_certificate(leaf, authorities).await,
            Action::Drift => self.user.drift().await,
            Action::Shards(_)
            | Action::Replicas(_)
            | Action::Image(_)
            | Action::Config(..)
            | Action::Paused(_)
            | Action::Purge(_)
            | Action::Disrupted(_)
            | Action::Quota(None)
            | Action::User(..) => {}
            Action::Hide(w) => self.hide(*w, true),
            Action::Show(w) => self.hide(*w, false),
            Action::Api(back) => {
                lock(&self.faults).api_unreachable = !back;
                self.api.close_watches();
            }
            Action::Stale(..)
            | Action::StalePods(..)
            | Action::Stranger
            | Action::Addresses(_)
            | Action::DeleteServices(_)
            | Action::StandaloneClients
            | Action::LateRoutes(_)
            | Action::HandOver(_)
            | Action::Evict(_)
            | Action::Drain(_)
            | Action::Quota(Some(_))
            | Action::Script(..)
            | Action::Subscribers(..)
            | Action::ByHand(..)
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
            | Action::Resizes(..)
            | Action::Memory(_)
            | Action::AddWorker
            | Action::FollowAdvice(_)
            | Action::OneWayCut(..)
            | Action::CutTogether(..)
            | Action::PlaceOperators(..)
            | Action::FreezeOperator(_)
            | Action::Failover(_)
            | Action::Reject(_)
            | Action::BlockClients
            | Action::MaxClients(..)
            | Action::StopOperator
            | Action::StartOperator
            | Action::LeaderExits
            | Action::Burst(_) => {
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
                victims.extend(self.find(&Who::Primary(shard)).await?.uid());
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
    fn set_schedulable(&mut self, w: u16, open: bool) {
        if let Some(machine) = self.machines.workers.get_mut(&worker(w)) {
            machine.cordoned = !open;
        }
    }

    /// Sets whether the operators can reach a worker.
    fn hide(&mut self, w: u16, hidden: bool) {
        if let Some(machine) = self.machines.workers.get_mut(&worker(w)) {
            machine.hidden = hidden;
        }
    }

    /// Declares dead every node that is not running but is still listed by its peers.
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
