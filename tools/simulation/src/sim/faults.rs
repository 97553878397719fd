//! Applies a script's actions to the world: user requests and injected faults.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use rand::Rng;
use valkey_cluster_operator::model::{NodeId, Object, PodName, PodUid, Shard, WorkerName};
use valkey_cluster_operator::resources::valkey_conf::memory_limit;

use crate::sim::run::script::{Action, Who};
use crate::sim::run::tally;
use crate::sim::state::advice::Advised;
use crate::sim::ticks;
use crate::sim::valkey::{Cause, Node};
use crate::sim::world::World;

impl World {
    /// Applies an action. With `gentle`, skips actions that would destroy a shard or the majority of
    /// primaries.
    pub(crate) fn happen(&mut self, action: &Action, gentle: bool) {
        let skipped = match action {
            // A graceful deletion needs no such check, because a terminating Pod keeps serving until it
            // is replaced.
            Action::Kill(who) | Action::ForceDelete(who) => {
                self.find(who).is_none_or(|pod| gentle && !self.survivable(&BTreeSet::from([pod])))
            }
            Action::Script(who, _)
            | Action::Subscribers(who, _)
            | Action::Burst(who)
            | Action::MaxClients(who, _)
            | Action::Evict(who) => self.find(who).is_none(),
            Action::ByHand(shard, _) => self.find(&Who::Primary(*shard)).is_none() || !self.is_settled(),
            Action::Cut(w) | Action::Power(w) => gentle && !self.survivable(&self.pods_on(*w)),
            // Validation rejects a spec that combines a canary with purging keys.
            Action::Canary(Some(_)) => self.resource.desired.purge,
            Action::Purge(true) => self.resource.desired.canary_shards.is_some(),
            Action::Reject(w) => self.valkey.cut.contains(&worker(*w)),
            Action::Shutdown(w) => {
                !self.is_worker_healthy(*w) || (gentle && !self.survivable(&self.pods_on(*w)))
            }
            Action::KillShard(_) | Action::KillPrimaries(_) | Action::KillAll => gentle,
            _ => false,
        };
        if skipped || self.is_blocked_by_api_outage(action) {
            return;
        }
        self.note(&action.to_string());
        self.count(action);
        if !action.is_planned() {
            self.watch.last_fault_at = self.now;
        }
        self.watch.rounds.busy_at = self.now;
        if !action.keeps_ready() {
            self.watch.rounds.disturbed_at = self.now;
        }
        if self.is_in_round() && tally::kind_of(action).is_some() {
            self.tally.one(tally::IN_ROUND);
        }
        match action {
            Action::Shards(_)
            | Action::Balance(_)
            | Action::Replicas(_)
            | Action::Image(_)
            | Action::Config(..)
            | Action::Addresses(_)
            | Action::StandaloneClients
            | Action::Paused(_)
            | Action::User(..)
            | Action::Disrupted(_)
            | Action::Canary(_)
            | Action::Memory(_)
            | Action::Failover(_)
            | Action::Purge(_) => {
                self.edit_spec(action);
            }
            Action::Kill(who) => self.kill(who),
            Action::Delete(who) => self.delete_as_user(who, false),
            Action::ForceDelete(who) => self.delete_as_user(who, true),
            Action::Evict(who) => self.find(who).iter().for_each(|name| self.request_eviction(name)),
            Action::Script(who, seconds) => {
                let until = self.now + ticks(seconds * 1000);
                self.process_mut(who).into_iter().for_each(|node| node.script_until = Some(until));
            }
            Action::Subscribers(who, seconds) => {
                let until = self.now + ticks(seconds * 1000);
                self.process_mut(who).into_iter().for_each(|node| node.memory.unread_until = until);
            }
            Action::Burst(who) => {
                if let Some(id) = self.process_mut(who).map(|node| node.id.clone()) {
                    self.valkey.burst(&id, self.now);
                }
            }
            Action::ByHand(shard, command) => {
                if let Some(id) = self.process_mut(&Who::Primary(*shard)).map(|node| node.id.clone()) {
                    self.run_manual_command(&id, command);
                }
            }
            Action::Drain(w) => {
                self.set_schedulable(*w, false);
                self.pods_on(*w).iter().for_each(|name| self.request_eviction(name));
            }
            Action::Cordon(w) => self.set_schedulable(*w, false),
            Action::Uncordon(w) => self.set_schedulable(*w, true),
            Action::Capacity(w, n) => {
                if let Some(worker) = self.kube.workers.get_mut(&worker(*w)) {
                    worker.capacity = *n;
                }
            }
            Action::Resizes(w, answer) => {
                self.kube.workers.entry(worker(*w)).and_modify(|worker| worker.resizes = *answer);
            }
            Action::Quota(spare) => self.kube.quota = spare.map(|spare| self.kube.pods_in_quota() + spare),
            Action::Cut(w) => {
                self.valkey.rejecting.remove(&worker(*w));
                self.valkey.cut.insert(worker(*w));
            }
            Action::Reject(w) => {
                self.valkey.cut.insert(worker(*w));
                self.valkey.rejecting.insert(worker(*w));
                self.wake();
            }
            Action::BlockClients => self.valkey.has_blocked_clients = true,
            Action::MaxClients(who, seconds) => {
                let until = self.now + ticks(seconds * 1000);
                self.process_mut(who).into_iter().for_each(|node| node.no_connections_until = until);
            }
            Action::StopOperator => self.stop_operators(),
            Action::StartOperator => self.start_operators(),
            Action::LeaderExits => self.exit_leader(),
            Action::Hide(w) => {
                self.valkey.hidden.insert(worker(*w));
            }
            Action::Show(w) => {
                if self.valkey.hidden.remove(&worker(*w)) {
                    self.valkey.healed_at = self.now;
                }
                self.wake();
            }
            Action::Api(is_reachable) => self.set_api_reachable(*is_reachable),
            Action::Heal(w) => self.heal(&worker(*w)),
            Action::Power(w) => self.power_off(&worker(*w)),
            Action::Boot(w) => self.boot(&worker(*w)),
            Action::Shutdown(w) => {
                self.kube.shut_down(&worker(*w), self.now);
                self.wake();
            }
            Action::Fence(w) => {
                if let Some(object) = self.kube.workers.get_mut(&worker(*w)) {
                    object.worker.out_of_service = true;
                }
            }
            Action::DeclareDead => self.declare_dead(),
            Action::HandOver(target) => self.resource.hand_over = Some(target.clone()),
            Action::KillShard(s) => self.kill_all(|shard, _| shard == Shard(*s)),
            Action::KillPrimaries(n) => self.kill_all(|shard, leads| leads && shard.0 < *n),
            Action::KillAll => self.kill_all(|_, _| true),
            Action::Operators(n) => self.set_operators(*n),
            Action::PlaceOperators(leader, standby) => {
                self.place_operators(worker(*leader), worker(*standby));
            }
            Action::FreezeOperator(seconds) => {
                self.processes[0].frozen_until = self.now + ticks(seconds * 1000);
            }
            Action::CutTogether(first, second) => {
                self.valkey.cut.extend([worker(*first), worker(*second)]);
                self.valkey.partitioned_together.extend([worker(*first), worker(*second)]);
            }
            Action::LargeSlots => self.valkey.has_large_slots = true,
            Action::LargeKey(slot) => self.set_large_key(*slot),
            Action::FreezeGuards(seconds) => self.freeze_guards(*seconds),
            Action::RestartOperator => {
                let ended = std::mem::take(&mut self.operators[0]);
                self.operators[0] = self.successor(0, ended);
            }
            Action::Demand(demand) => self.valkey.demand = Some(demand.clone()),
            Action::Fill(percent) => {
                self.valkey.load.iter_mut().for_each(|load| load.filled_percent = *percent);
            }
            Action::RefuseLayouts(n) => self.operator_faults.refuse_layouts = *n,
            Action::Crash(n) => self.operator_faults.crash_after = Some(*n),
            Action::Stale(age, n) => self.operator_faults.stale = Some((*age, *n)),
            Action::StalePods(age, n) => self.operator_faults.stale_pods = Some((*age, *n)),
            Action::Refuse(n) => self.operator_faults.refuse += n,
            Action::Lose(n) => self.operator_faults.lose += n,
            Action::Slow(n) => self.operator_faults.slow += n,
            Action::Stranger => self.stranger(),
            Action::Transfer(action) => self.apply_transfer_action(*action),
            Action::AddWorker => self.add_worker(),
            Action::FollowAdvice(choice) => {
                self.advised = Some(Advised { choice: *choice, ..Advised::default() });
            }
            Action::OneWayCut(from, to, is_partitioned) => {
                self.set_one_way_partition((worker(*from), worker(*to)), *is_partitioned);
            }
            Action::Certificate(leaf, authorities) => self.issue(authorities, leaf),
            Action::Rotate => self.system_secret.asked += 1,
            Action::LateRoutes(ms) => self.services.client.lag = ticks(*ms),
            Action::DeleteServices(ms) => self.delete_services(*ms),
            Action::Drift => {
                self.kube.drifted.insert(Object::ConfigMap);
                self.kube.pods.values_mut().take(2).for_each(|o| o.pod.mislabelled = true);
            }
        }
    }

    fn add_worker(&mut self) {
        self.kube.add_worker(&format!("w{}", self.kube.workers.len() + 1), None, 100);
        // Existing replacements were placed before this worker existed, so their placement may not be
        // ideal.
        self.watch.invalidated_at = self.now;
    }

    fn set_one_way_partition(&mut self, direction: (WorkerName, WorkerName), is_partitioned: bool) {
        if is_partitioned {
            self.valkey.one_way_partitions.insert(direction);
        } else if self.valkey.one_way_partitions.remove(&direction) {
            self.valkey.healed_at = self.now;
        }
    }

    /// Adds an action to the tally, unless it is a no-op.
    fn count(&mut self, action: &Action) {
        let desired = &self.resource.desired;
        let is_no_op = match action {
            Action::Shards(n) => desired.shards == *n,
            Action::Replicas(n) => desired.replicas == *n,
            Action::Image(name) => desired.template.image == *name,
            Action::Config(key, value) => desired.config.get(key) == value.as_ref(),
            Action::Balance(settings) => desired.balance == *settings,
            Action::Paused(yes) => desired.paused == *yes,
            Action::Disrupted(n) => desired.max_disrupted_shards == *n,
            Action::Hide(w) => self.valkey.hidden.contains(&worker(*w)),
            Action::Api(false) => self.away.is_some(),
            Action::Delete(who) => self.find(who).is_none(),
            _ => false,
        };
        if let Some(kind) = tally::kind_of(action).filter(|_| !is_no_op) {
            self.tally.one(kind);
        }
    }

    fn edit_spec(&mut self, action: &Action) {
        let desired = &mut self.resource.desired;
        self.watch.purgeable |= match action {
            Action::Shards(n) => desired.shards != *n,
            Action::Image(name) => desired.template.image != *name,
            _ => false,
        };
        // Existing replacements were placed on the assumption that different members would be removed.
        if matches!(action, Action::Image(name) if desired.template.image != *name) {
            self.watch.invalidated_at = self.now;
        }
        match action {
            Action::Shards(n) => desired.shards = *n,
            Action::Replicas(n) => desired.replicas = *n,
            Action::Image(name) => desired.template.image.clone_from(name),
            Action::Config(key, Some(value)) => {
                desired.config.insert(key.clone(), value.clone());
            }
            Action::Config(key, None) => {
                desired.config.remove(key);
            }
            Action::Balance(settings) => desired.balance = *settings,
            Action::StandaloneClients => desired.access.has_standalone_clients = true,
            Action::Addresses(addresses) => desired.access.addresses = Some(*addresses),
            Action::Paused(yes) => desired.paused = *yes,
            Action::Memory(mib) => {
                let can_grow = memory_limit(desired).is_some_and(|before| before <= mib << 20);
                self.watch.purgeable |= !can_grow || self.watch.is_replacing_purged_pods;
                let limit = Quantity(format!("{mib}Mi"));
                desired.template.resources.limits = Some([("memory".to_owned(), limit)].into());
                self.watch.invalidated_at = self.now;
            }
            Action::Canary(limit) => {
                desired.canary_shards = *limit;
                self.watch.invalidated_at = self.now;
            }
            Action::Failover(settings) => desired.failover = *settings,
            Action::Purge(yes) => desired.purge = *yes,
            Action::Disrupted(n) => desired.max_disrupted_shards = *n,
            Action::User(name, rule) => self.user(name, rule.as_deref()),
            _ => {}
        }
        self.resource.desired.generation += 1;
    }

    pub(crate) fn find(&self, who: &Who) -> Option<PodName> {
        let in_shard = |s: u16| self.kube.pods.values().filter(move |o| o.pod.shard == Shard(s));
        let leads = |n: &PodName| self.process(n).is_some_and(|p| p.of.is_none() && !p.slots.is_empty());
        let found = match who {
            Who::Primary(s) => in_shard(*s).find(|o| leads(&o.pod.name)),
            Who::Replica(s) => in_shard(*s).find(|o| o.process.is_some() && !leads(&o.pod.name)),
            Who::Pod(s, i) => in_shard(*s).find(|o| o.pod.index == *i),
        };
        found.map(|o| o.pod.name.clone())
    }

    fn process_mut(&mut self, who: &Who) -> Option<&mut Node> {
        let id = self.process(&self.find(who)?)?.id.clone();
        self.valkey.nodes.get_mut(&id)
    }

    fn pods_on(&self, w: u16) -> BTreeSet<PodName> {
        let here = self.kube.pods.iter().filter(|(_, o)| o.pod.worker.as_ref() == Some(&worker(w)));
        here.map(|(n, _)| n.clone()).collect()
    }

    /// Whether a worker's kubelet is running and reachable.
    fn is_worker_healthy(&self, w: u16) -> bool {
        let object = self.kube.workers.get(&worker(w));
        object.is_some_and(|o| o.away_since.is_none() && !o.off && o.shutdown.is_none())
    }

    /// Whether the cluster survives losing these Pods: every shard must keep its primary, or have an
    /// in-sync replica that a majority of primaries can still elect.
    fn survivable(&self, gone: &BTreeSet<PodName>) -> bool {
        if !self.resource.whole && !self.clients.writing {
            return true;
        }
        let ending = |id: &NodeId| {
            let pod = self.kube.pods.values().find(|o| o.process.as_ref() == Some(id));
            pod.is_none_or(|o| o.is_ending() || gone.contains(&o.pod.name))
                || self.valkey.nodes[id].dies_at.is_some()
                || self.valkey.is_absent(&self.valkey.nodes[id])
        };
        let ours: Vec<_> = self.valkey.nodes.values().filter(|n| n.cluster == 0).collect();
        let mut owners: BTreeSet<&NodeId> = ours.iter().filter(|n| n.leads()).map(|n| &n.id).collect();
        owners.extend(
            ours.iter().flat_map(|n| n.view.iter()).filter(|(_, e)| !e.slots.is_empty()).map(|(i, _)| i),
        );
        let stays = |id: &&NodeId| self.valkey.nodes.get(*id).is_some_and(Node::leads) && !ending(id);
        let left = owners.iter().filter(|id| stays(id)).count();
        let candidate = |id: &NodeId| {
            let up = |n: &&&Node| n.repl.up && n.repl.partner.as_ref() == Some(id);
            ours.iter().filter(up).any(|n| !ending(&n.id) && !n.retiring())
        };
        let all_kept = owners.iter().all(|id| stays(id) || candidate(id));
        all_kept && (left == owners.len() || left > owners.len() / 2)
    }

    fn kill(&mut self, who: &Who) {
        if let Some(id) = self.find(who).and_then(|n| self.process(&n).map(|p| p.id.clone())) {
            self.die(&id, Cause::Environment);
        }
    }

    /// Kills several processes at the same moment.
    fn kill_all(&mut self, which: impl Fn(Shard, bool) -> bool) {
        let pods = self.kube.pods.values();
        let doomed: Vec<NodeId> = pods
            .filter_map(|o| {
                let node = self.process(&o.pod.name)?;
                which(o.pod.shard, node.leads()).then(|| node.id.clone())
            })
            .collect();
        for id in &doomed {
            self.valkey.get_mut(id).dies_at = Some((i64::MAX, Cause::Environment));
        }
        for id in doomed {
            self.die(&id, Cause::Environment);
        }
    }

    /// Declares dead every node that has exited but is still listed by a running node.
    fn declare_dead(&mut self) {
        let listed = self.valkey.nodes.values().filter(|n| n.cluster == 0).flat_map(|n| n.view.keys());
        let dead = listed.filter(|id| !self.valkey.nodes.contains_key(*id)).cloned();
        self.resource.declared_dead = dead.collect();
    }

    fn delete_as_user(&mut self, who: &Who, force: bool) {
        let Some(name) = self.find(who) else { return };
        if !force {
            self.kube.delete(&name, self.now, &mut self.rng);
            return;
        }
        let Some(object) = self.kube.pods.remove(&name) else { return };
        if let Some(node) = object.process.and_then(|id| self.valkey.nodes.get_mut(&id)) {
            node.dies_at = Some((self.now + self.rng.random_range(20..=40), Cause::Environment));
        }
    }

    fn set_schedulable(&mut self, w: u16, is_schedulable: bool) {
        if let Some(object) = self.kube.workers.get_mut(&worker(w)) {
            // Existing replacements were placed when a different set of workers was schedulable.
            if object.worker.schedulable != is_schedulable {
                self.watch.invalidated_at = self.now;
            }
            object.worker.schedulable = is_schedulable;
            object.worker.draining = !is_schedulable;
        }
    }

    /// Starts two nodes of another cluster at free addresses, and introduces them to each other.
    fn stranger(&mut self) {
        let mut spawned = Vec::new();
        for n in 0..2 {
            let ip = self.foreign_node_ip();
            let id = self.spawn(1, PodUid::new(format!("stranger-{}-{n}", self.now)), worker(1), ip);
            self.valkey.get_mut(&id).admitted = true;
            self.watch.stranger(id.clone());
            spawned.push((id, ip));
        }
        let now = self.now;
        self.valkey.meet(&spawned[0].0, spawned[1].1, now, &mut self.rng);
        // They exit after a while, which frees their addresses.
        for (id, _) in &spawned {
            let at = now + self.rng.random_range(50..=300);
            self.valkey.get_mut(id).dies_at = Some((at, Cause::Operator));
        }
    }
}

impl World {
    /// Returns a free address that is not the target of a pending `CLUSTER MEET`. The operator cannot
    /// control which node answers an in-flight MEET, and real networks do not reassign an address
    /// within that second.
    fn foreign_node_ip(&mut self) -> std::net::IpAddr {
        loop {
            let ip = self.kube.take_ip();
            let awaited = |n: &Node| n.view.values().any(|e| e.handshake && e.ip == Some(ip));
            if !self.valkey.nodes.values().any(awaited) {
                return ip;
            }
        }
    }
}

pub(crate) fn worker(n: u16) -> WorkerName {
    WorkerName::new(format!("w{n}"))
}
