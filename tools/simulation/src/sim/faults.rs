//! Applies a script's actions to the world: user requests and injected faults.

use std::collections::BTreeSet;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use rand::RngExt as _;
use valkey_cluster_operator::model::memory_loan::LoanLimit;
use valkey_cluster_operator::model::{NodeId, Object, PodName, PodUid, Shard, WorkerName};
use valkey_cluster_operator::resources::valkey_conf::memory_limit;

use crate::sim::run::script::{Action, TargetPod};
use crate::sim::run::tally;
use crate::sim::state::advice::AdviceFollower;
use crate::sim::ticks;
use crate::sim::valkey::{ExitCause, Node};
use crate::sim::world::World;

impl World {
    /// Applies an action. With `survivable_only`, skips actions that would destroy a shard or the majority of
    /// primaries.
    pub(crate) fn apply_action(&mut self, action: &Action, survivable_only: bool) {
        let skipped = match action {
            // A graceful deletion needs no such check, because a terminating Pod keeps serving until it
            // is replaced.
            Action::Kill(target_pod) | Action::ForceDelete(target_pod) => self
                .find(target_pod)
                .is_none_or(|pod| survivable_only && !self.is_survivable(&BTreeSet::from([pod]))),
            Action::BlockWithScript(target_pod, _)
            | Action::RunawayScript(target_pod)
            | Action::ShiftSizes(target_pod, _)
            | Action::StallSubscribers(target_pod, _)
            | Action::OverflowBacklog(target_pod)
            | Action::Damage(target_pod)
            | Action::MaxClients(target_pod, _)
            | Action::Evict(target_pod) => self.find(target_pod).is_none(),
            Action::ManualCommand(shard, _) => {
                self.find(&TargetPod::Primary(*shard)).is_none() || !self.is_settled()
            }
            Action::Partition(w) | Action::PowerOff(w) => {
                survivable_only && !self.is_survivable(&self.pods_on(*w))
            }
            // Validation rejects a spec that combines a canary with purging keys.
            Action::Canary(Some(_)) => self.resource.desired.purge,
            Action::Purge(true) => self.resource.desired.canary_shards.is_some(),
            Action::Reject(w) => self.valkey.partitioned.contains(&worker(*w)),
            Action::Shutdown(w) => {
                !self.is_worker_healthy(*w) || (survivable_only && !self.is_survivable(&self.pods_on(*w)))
            }
            Action::KillShard(_) | Action::KillPrimaries(_) | Action::KillAll => survivable_only,
            _ => false,
        };
        if skipped || self.is_blocked_by_api_outage(action) {
            return;
        }
        self.note(&action.to_string());
        self.count(action);
        self.restart_pod_count();
        if !action.is_planned() {
            self.checks.last_fault_at = self.now;
        }
        self.checks.rounds.busy_at = self.now;
        if !action.keeps_ready() {
            self.checks.rounds.disturbed_at = self.now;
        }
        if self.is_in_round() && tally::kind_of(action).is_some() {
            self.tally.increment(tally::EVENTS_DURING_REBALANCING);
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
            | Action::MaxDisruptedShards(_)
            | Action::Canary(_)
            | Action::Borrow(_)
            | Action::Memory(_)
            | Action::Failover(_)
            | Action::Purge(_) => {
                self.edit_spec(action);
            }
            Action::Kill(target_pod) => self.kill(target_pod),
            Action::RestartInPlace(target_pod) => self.restart_in_place(target_pod),
            Action::Vanish(w) => self.vanish(&worker(*w)),
            Action::Delete(target_pod) => self.delete_as_user(target_pod, false),
            Action::ForceDelete(target_pod) => self.delete_as_user(target_pod, true),
            Action::Evict(target_pod) => {
                self.find(target_pod).iter().for_each(|name| self.request_eviction(name));
            }
            Action::BlockWithScript(target_pod, seconds) => {
                let until = self.now + ticks(seconds * 1000);
                self.process_mut(target_pod).into_iter().for_each(|node| node.script_until = Some(until));
            }
            Action::RunawayScript(target_pod) => {
                self.process_mut(target_pod).into_iter().for_each(Node::start_runaway_script);
            }
            Action::ShiftSizes(target_pod, seconds) => {
                let until = self.now + ticks(seconds * 1000);
                self.process_mut(target_pod)
                    .into_iter()
                    .for_each(|node| node.memory.sizes_shift_until = until);
            }
            Action::StallSubscribers(target_pod, seconds) => {
                let until = self.now + ticks(seconds * 1000);
                self.process_mut(target_pod)
                    .into_iter()
                    .for_each(|node| node.memory.subscribers_resume_at = until);
            }
            Action::Damage(target_pod) => {
                self.process_mut(target_pod).into_iter().for_each(|node| node.stray_keys += 1);
            }
            Action::OverflowBacklog(target_pod) => {
                if let Some(id) = self.process_mut(target_pod).map(|node| node.id.clone()) {
                    self.valkey.overflow_backlog(&id, self.now);
                }
            }
            Action::ManualCommand(shard, command) => {
                if let Some(id) = self.process_mut(&TargetPod::Primary(*shard)).map(|node| node.id.clone()) {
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
            Action::Resizes(w, outcome) => {
                self.kube.workers.entry(worker(*w)).and_modify(|worker| worker.resizes = *outcome);
                // A member that is being replaced may now be resized, and stay instead.
                self.checks.invalidated_at = self.now;
            }
            Action::Quota(spare) => self.kube.quota = spare.map(|spare| self.kube.pods_in_quota() + spare),
            Action::Partition(w) => {
                self.valkey.rejecting.remove(&worker(*w));
                self.partition(worker(*w));
            }
            Action::Reject(w) => {
                self.valkey.partitioned.insert(worker(*w));
                self.valkey.rejecting.insert(worker(*w));
                self.wake();
            }
            Action::BlockClients => self.valkey.has_blocked_clients = true,
            Action::MaxClients(target_pod, seconds) => {
                let until = self.now + ticks(seconds * 1000);
                self.process_mut(target_pod).into_iter().for_each(|node| node.no_connections_until = until);
            }
            Action::StopOperator => self.stop_operators(),
            Action::StartOperator => self.start_operators(),
            Action::LeaderExits => self.exit_leader(),
            Action::HideFromOperator(w) => {
                self.valkey.hidden_from_operator.insert(worker(*w));
            }
            Action::RevealToOperator(w) => {
                if self.valkey.hidden_from_operator.remove(&worker(*w)) {
                    self.valkey.healed_at = self.now;
                }
                self.wake();
            }
            Action::ApiReachable(is_reachable) => self.set_api_reachable(*is_reachable),
            Action::Heal(w) => self.heal(&worker(*w)),
            Action::PowerOff(w) => self.power_off(&worker(*w)),
            Action::Boot(w) => self.boot(&worker(*w)),
            Action::Shutdown(w) => {
                self.kube.shut_down(&worker(*w), self.now);
                self.wake();
            }
            Action::TaintOutOfService(w) => {
                if let Some(object) = self.kube.workers.get_mut(&worker(*w)) {
                    object.worker.out_of_service = true;
                }
            }
            Action::DeclareDead => self.declare_dead(),
            Action::HandOver(target) => self.resource.hand_over = Some(target.clone()),
            Action::KillShard(s) => self.kill_all(|shard, _| shard == Shard(*s)),
            Action::KillPrimaries(n) => self.kill_all(|shard, owns_slots| owns_slots && shard.0 < *n),
            Action::KillAll => self.kill_all(|_, _| true),
            Action::Operators(n) => self.set_operators(*n),
            Action::PlaceOperators(leader, standby) => {
                self.place_operators(worker(*leader), worker(*standby));
            }
            Action::FreezeOperator(seconds) => {
                self.processes[0].frozen_until = self.now + ticks(seconds * 1000);
            }
            Action::PartitionTogether(first, second) => {
                self.partition(worker(*first));
                self.partition(worker(*second));
                self.valkey.partitioned_together.extend([worker(*first), worker(*second)]);
            }
            Action::LargeSlots => self.valkey.has_large_slots = true,
            Action::LargeKey(slot) => self.set_large_key(*slot),
            Action::FreezeGuards(seconds) => self.freeze_guards(*seconds),
            Action::RestartOperator => {
                let old_operator = std::mem::take(&mut self.operators[0]);
                self.operators[0] = self.restart_operator(0, old_operator);
            }
            Action::Demand(demand) => self.valkey.demand = Some(demand.clone()),
            Action::Fill(percent) => {
                self.valkey.load.iter_mut().for_each(|load| load.filled_percent = *percent);
            }
            Action::RefuseLayouts(n) => self.operator_faults.balance_updates_to_reject = *n,
            Action::CrashOperator(n) => self.operator_faults.crash_after = Some(*n),
            Action::StaleSnapshots(age, n) => self.operator_faults.stale = Some((*age, *n)),
            Action::StalePods(age, n) => self.operator_faults.stale_pods = Some((*age, *n)),
            Action::RejectSteps(n) => self.operator_faults.steps_to_reject += n,
            Action::LoseResponses(n) => self.operator_faults.responses_to_lose += n,
            Action::SlowPasses(n) => self.operator_faults.slow_passes += n,
            Action::StartForeignNodes => self.start_foreign_nodes(),
            Action::Transfer(action) => self.apply_transfer_action(*action),
            Action::Link(action) => self.apply_link_action(*action),
            Action::AddWorker => self.add_worker(),
            Action::FollowAdvice(choice) => {
                self.advice_follower = Some(AdviceFollower { choice: *choice, ..AdviceFollower::default() });
            }
            Action::OneWayPartition(from, to, is_partitioned) => {
                self.set_one_way_partition((worker(*from), worker(*to)), *is_partitioned);
            }
            Action::Certificate(leaf, authorities) => self.issue_certificate(authorities, leaf),
            Action::Rotate => self.system_secret.requested += 1,
            Action::KubeProxyLag(ms) => self.services.client.lag = ticks(*ms),
            Action::DeleteServices(ms) => self.delete_services(*ms),
            Action::Drift => {
                self.kube.drifted.insert(Object::ConfigMap);
                self.kube.pods.values_mut().take(2).for_each(|o| o.pod.mislabelled = true);
            }
        }
    }

    fn add_worker(&mut self) {
        self.kube.add_worker(&format!("w{}", self.kube.workers.len() + 1), None, 100);
        // Exempt existing Pods from the check that a shard's copies are spread over the workers, because they
        // were placed before this worker existed.
        self.checks.invalidated_at = self.now;
    }

    fn set_one_way_partition(&mut self, direction: (WorkerName, WorkerName), is_partitioned: bool) {
        if is_partitioned {
            self.valkey.one_way_partitions.insert(direction);
        } else if self.valkey.one_way_partitions.remove(&direction) {
            self.valkey.healed_at = self.now;
        }
    }

    /// Counts an action in the run's statistics, unless it changes nothing.
    fn count(&mut self, action: &Action) {
        let desired = &self.resource.desired;
        let is_no_op = match action {
            Action::Shards(n) => desired.shards == *n,
            Action::Replicas(n) => desired.replicas == *n,
            Action::Image(name) => desired.template.image == *name,
            Action::Config(key, value) => desired.config.get(key) == value.as_ref(),
            Action::Balance(settings) => desired.balance == *settings,
            Action::Paused(enabled) => desired.paused == *enabled,
            Action::MaxDisruptedShards(n) => desired.max_disrupted_shards == *n,
            Action::HideFromOperator(w) => self.valkey.hidden_from_operator.contains(&worker(*w)),
            Action::ApiReachable(false) => self.api_outage.is_some(),
            Action::Delete(target_pod) => self.find(target_pod).is_none(),
            _ => false,
        };
        if let Some(kind) = tally::kind_of(action).filter(|_| !is_no_op) {
            self.tally.increment(kind);
        }
    }

    fn edit_spec(&mut self, action: &Action) {
        let desired = &mut self.resource.desired;
        self.checks.may_purge_keys |= match action {
            Action::Shards(n) => desired.shards != *n,
            Action::Image(name) => desired.template.image != *name,
            _ => false,
        };
        // A new image changes which members will be removed, so exempt existing Pods from the check that
        // copies are spread over the workers.
        if matches!(action, Action::Image(name) if desired.template.image != *name) {
            self.checks.invalidated_at = self.now;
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
            Action::Paused(enabled) => desired.paused = *enabled,
            Action::Memory(mib) => {
                let can_grow = memory_limit(desired).is_some_and(|before| before <= mib << 20);
                self.checks.may_purge_keys |= !can_grow || self.checks.is_replacing_purged_pods;
                let limit = Quantity(format!("{mib}Mi"));
                desired.template.resources.limits = Some([("memory".to_owned(), limit)].into());
                self.checks.invalidated_at = self.now;
            }
            Action::Canary(limit) => {
                desired.canary_shards = *limit;
                self.checks.invalidated_at = self.now;
            }
            Action::Borrow(percent) => desired.max_borrowed_memory = Some(LoanLimit::Percent(*percent)),
            Action::Failover(settings) => desired.failover = *settings,
            Action::Purge(enabled) => desired.purge = *enabled,
            Action::MaxDisruptedShards(n) => desired.max_disrupted_shards = *n,
            Action::User(name, rule) => self.set_spec_user(name, rule.as_deref()),
            _ => {}
        }
        self.resource.desired.generation += 1;
    }

    /// Returns the name of the Pod that an action targets, if there is one.
    pub(crate) fn find(&self, target_pod: &TargetPod) -> Option<PodName> {
        let in_shard = |s: u16| self.kube.pods.values().filter(move |o| o.pod.shard == Shard(s));
        let owns_slots =
            |n: &PodName| self.process(n).is_some_and(|p| p.replica_of.is_none() && !p.slots.is_empty());
        let found = match target_pod {
            TargetPod::Primary(s) => in_shard(*s).find(|o| owns_slots(&o.pod.name)),
            TargetPod::Replica(s) => in_shard(*s).find(|o| o.process.is_some() && !owns_slots(&o.pod.name)),
            TargetPod::Pod(s, i) => in_shard(*s).find(|o| o.pod.index == *i),
        };
        found.map(|o| o.pod.name.clone())
    }

    fn process_mut(&mut self, target_pod: &TargetPod) -> Option<&mut Node> {
        let id = self.process(&self.find(target_pod)?)?.id.clone();
        self.valkey.nodes.get_mut(&id)
    }

    fn pods_on(&self, w: u16) -> BTreeSet<PodName> {
        let on_worker = self.kube.pods.iter().filter(|(_, o)| o.pod.worker.as_ref() == Some(&worker(w)));
        on_worker.map(|(n, _)| n.clone()).collect()
    }

    /// Whether a worker's kubelet is running and reachable.
    fn is_worker_healthy(&self, w: u16) -> bool {
        let object = self.kube.workers.get(&worker(w));
        object.is_some_and(|o| o.offline_since.is_none() && !o.powered_off && o.shutdown.is_none())
    }

    /// Whether the cluster survives losing these Pods: every shard must keep its primary, or have an
    /// in-sync replica that a majority of primaries can still elect.
    fn is_survivable(&self, lost_pods: &BTreeSet<PodName>) -> bool {
        if !self.resource.formation_complete && !self.clients.writing {
            return true;
        }
        let is_lost = |id: &NodeId| {
            let pod = self.kube.pods.values().find(|o| o.process.as_ref() == Some(id));
            pod.is_none_or(|o| o.is_about_to_exit() || lost_pods.contains(&o.pod.name))
                || self.valkey.nodes[id].dies_at.is_some()
                || self.valkey.is_out_of_contact(&self.valkey.nodes[id])
        };
        let cluster_nodes: Vec<_> = self.valkey.nodes.values().filter(|n| n.cluster == 0).collect();
        let mut owners: BTreeSet<&NodeId> =
            cluster_nodes.iter().filter(|n| n.owns_slots()).map(|n| &n.id).collect();
        owners.extend(
            cluster_nodes
                .iter()
                .flat_map(|n| n.peers.iter())
                .filter(|(_, e)| !e.slots.is_empty())
                .map(|(i, _)| i),
        );
        let is_surviving_owner =
            |id: &&NodeId| self.valkey.nodes.get(*id).is_some_and(Node::owns_slots) && !is_lost(id);
        let survivors = owners.iter().filter(|id| is_surviving_owner(id)).count();
        let has_successor = |id: &NodeId| {
            let is_linked = |n: &&&Node| n.repl.up && n.repl.partner.as_ref() == Some(id);
            cluster_nodes.iter().filter(is_linked).any(|n| !is_lost(&n.id) && !n.is_retiring())
        };
        let all_shards_survive = owners.iter().all(|id| is_surviving_owner(id) || has_successor(id));
        all_shards_survive && (survivors == owners.len() || survivors > owners.len() / 2)
    }

    fn kill(&mut self, target_pod: &TargetPod) {
        if let Some(id) = self.find(target_pod).and_then(|n| self.process(&n).map(|p| p.id.clone())) {
            self.exit_node(&id, ExitCause::Environment);
        }
    }

    /// Kills several processes at the same moment. `is_target` is given each node's shard and whether it owns
    /// slots.
    fn kill_all(&mut self, is_target: impl Fn(Shard, bool) -> bool) {
        let pods = self.kube.pods.values();
        let victims: Vec<NodeId> = pods
            .filter_map(|o| {
                let node = self.process(&o.pod.name)?;
                is_target(o.pod.shard, node.owns_slots()).then(|| node.id.clone())
            })
            .collect();
        // Mark all victims as dying first, so that none counts as a surviving copy while another exits.
        for id in &victims {
            self.valkey.get_mut(id).dies_at = Some((i64::MAX, ExitCause::Environment));
        }
        for id in victims {
            self.exit_node(&id, ExitCause::Environment);
        }
    }

    /// Declares dead every node that has exited but is still listed by a running node.
    fn declare_dead(&mut self) {
        let listed = self.valkey.nodes.values().filter(|n| n.cluster == 0).flat_map(|n| n.peers.keys());
        let dead = listed.filter(|id| !self.valkey.nodes.contains_key(*id)).cloned();
        self.resource.declared_dead = dead.collect();
    }

    /// Deletes a Pod. With `force`, the object disappears immediately, and its server runs for 2 to 4 s more.
    fn delete_as_user(&mut self, target_pod: &TargetPod, force: bool) {
        let Some(name) = self.find(target_pod) else { return };
        if !force {
            self.kube.delete(&name, self.now, &mut self.rng);
            return;
        }
        let Some(object) = self.kube.pods.remove(&name) else { return };
        if let Some(node) = object.process.and_then(|id| self.valkey.nodes.get_mut(&id)) {
            node.dies_at = Some((self.now + self.rng.random_range(20..=40), ExitCause::Environment));
        }
    }

    fn set_schedulable(&mut self, w: u16, is_schedulable: bool) {
        if let Some(object) = self.kube.workers.get_mut(&worker(w)) {
            // Exempt existing Pods from the check that copies are spread over the workers, because they were
            // placed when a different set of workers was schedulable.
            if object.worker.schedulable != is_schedulable {
                self.checks.invalidated_at = self.now;
            }
            object.worker.schedulable = is_schedulable;
            object.worker.draining = !is_schedulable;
        }
    }

    /// Starts two nodes of another cluster at free addresses, and introduces them to each other.
    fn start_foreign_nodes(&mut self) {
        let mut spawned = Vec::new();
        for n in 0..2 {
            let ip = self.foreign_node_ip();
            let id = self.spawn(1, PodUid::new(format!("stranger-{}-{n}", self.now)), worker(1), ip);
            self.valkey.get_mut(&id).replication_enabled = true;
            self.checks.record_foreign_node(id.clone());
            spawned.push((id, ip));
        }
        let now = self.now;
        self.valkey.meet(&spawned[0].0, spawned[1].1, now, &mut self.rng);
        // They exit after a while, which frees their addresses.
        for (id, _) in &spawned {
            let at = now + self.rng.random_range(50..=300);
            self.valkey.get_mut(id).dies_at = Some((at, ExitCause::Operator));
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
            let has_pending_meet = |n: &Node| n.peers.values().any(|e| e.handshake && e.ip == Some(ip));
            if !self.valkey.nodes.values().any(has_pending_meet) {
                return ip;
            }
        }
    }
}

/// Returns the name of the worker that scripts refer to by this number.
pub(crate) fn worker(n: u16) -> WorkerName {
    WorkerName::new(format!("w{n}"))
}
