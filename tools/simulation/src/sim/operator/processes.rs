//! Simulates the operator's background tasks: leader election, fence renewal and node monitoring. See
//! `core/src/model/fence.rs` for how fences work.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::fence::{
    FenceOrder, LAST_WAIT_MS, LastContact, RENEW_WITHOUT_LEASE_MS, RENEWAL_MS, TRIPS_AFTER_MS,
};
use valkey_cluster_operator::model::{LeadershipState, NodeId, Phase, PodUid, WorkerName};

use crate::sim::state::operator::Operator;
use crate::sim::state::process::{ArmedFence, Process};
use crate::sim::valkey::Node;
use crate::sim::world::World;
use crate::sim::{TICK_MS, ticks};

/// Milliseconds for which the Lease stays valid after a renewal (`renew_deadline`).
const RENEW_DEADLINE_MS: i64 = 10_000;

/// Milliseconds after the last renewal before another process may acquire the Lease.
const LEASE_DURATION_MS: i64 = 15_000;

/// The node monitors' polling interval, in milliseconds.
pub(super) const POLL_INTERVAL_MS: i64 = 1_000;

impl World {
    /// Runs a leader and a standby on the given workers.
    pub(crate) fn place_operators(&mut self, leader: WorkerName, standby: WorkerName) {
        self.set_operators(1);
        self.processes[0].worker = Some(leader);
        self.operators.push(Operator::default());
        self.processes.push(Process { worker: Some(standby), is_standby: true, ..Process::default() });
    }

    /// Runs `count` operators, all of which act as the leader. They run on no worker, so worker faults do not
    /// hit them.
    pub(crate) fn set_operators(&mut self, count: usize) {
        // Move the leader to index 0, so that scaling down removes the standby.
        if self.processes.len() > 1 && self.processes[0].is_standby {
            self.operators.swap(0, 1);
            self.processes.swap(0, 1);
            self.guards =
                std::mem::take(&mut self.guards).into_iter().map(|((n, pod), g)| ((1 - n, pod), g)).collect();
        }
        for index in count..self.processes.len() {
            self.close_fence_connections(index);
        }
        self.operators.resize(count, Operator::default());
        self.processes.resize(count, Process { api_contact_at: self.now, ..Process::default() });
        self.guards.retain(|(operator, _), _| *operator < count);
        for process in &mut self.processes {
            (process.worker, process.is_standby, process.frozen_caches) = (None, false, None);
        }
    }

    /// Returns the role of a process in the leader election.
    pub(crate) fn leadership_of(&self, process: &Process) -> LeadershipState {
        if process.is_standby {
            LeadershipState::Standby
        } else if self.now - process.api_contact_at >= ticks(RENEW_DEADLINE_MS) {
            LeadershipState::LeaseExpired
        } else {
            LeadershipState::Leader
        }
    }

    /// Whether a process is running, rather than stopped, frozen or powered off.
    pub(crate) fn is_running(&self, process: &Process) -> bool {
        !process.is_stopped && self.now >= process.frozen_until && self.has_power(process)
    }

    pub(crate) fn has_power(&self, process: &Process) -> bool {
        process.worker.as_ref().is_none_or(|w| !self.kube.workers[w].powered_off)
    }

    /// Whether any process holds the Lease and can reach the API server.
    pub(crate) fn has_acting_leader(&self) -> bool {
        self.processes.iter().any(|process| !process.is_standby && process.api_contact_at == self.now)
    }

    /// Advances all processes by one tick.
    pub(crate) fn run_processes(&mut self) {
        for index in 0..self.processes.len() {
            self.acquire_or_renew_lease(index);
            if self.is_running(&self.processes[index]) {
                self.renew_fences(index);
                self.monitor(index);
            }
            self.disarm_on_tcp_reset(index);
            self.trip_and_expire_fences(index);
        }
        self.replace_cut_off_leader();
    }

    fn acquire_or_renew_lease(&mut self, index: usize) {
        let is_partitioned =
            self.processes[index].worker.as_ref().is_some_and(|w| self.valkey.drops_packets(w));
        // While the process's worker is partitioned, its watch caches keep their last contents.
        if !is_partitioned {
            self.processes[index].frozen_caches = None;
        } else if self.processes[index].frozen_caches.is_none() {
            self.processes[index].frozen_caches =
                Some(self.api_outage.clone().unwrap_or_else(|| self.watch_caches()));
        }
        let process = &self.processes[index];
        if is_partitioned || self.kube.unreachable || !self.is_running(process) {
            return;
        }
        let others = self.processes.iter().enumerate().filter(|(n, other)| *n != index && !other.is_standby);
        let last_renewal = others.map(|(_, other)| other.api_contact_at).max();
        if process.is_standby
            && self.now >= process.lease_retry_at
            && last_renewal.is_none_or(|at| self.now - at >= ticks(LEASE_DURATION_MS))
        {
            self.note(&format!("operator {index} becomes the leader"));
            self.processes[index].is_standby = false;
            self.checks.guarantees.leader_changed_at = self.now;
            self.wake();
        } else if !process.is_standby
            && process.worker.is_some()
            && last_renewal.is_some_and(|at| at - process.api_contact_at >= ticks(LEASE_DURATION_MS))
        {
            // The process has lost the Lease, so it exits and restarts as a standby.
            let old_operator = std::mem::take(&mut self.operators[index]);
            self.operators[index] = self.restart_operator(index, old_operator);
            self.processes[index].is_standby = true;
        }
        self.processes[index].api_contact_at = self.now;
    }

    /// Whether a process can query a node, over either a new connection or its monitor's existing
    /// connection.
    pub(crate) fn can_query(&self, process: &Process, node: &Node) -> bool {
        (self.now >= node.no_connections_until || process.links.contains(&node.uid))
            && !node.is_blocked()
            && self.reaches_worker(process, &node.worker)
    }

    /// Whether a process gets no response from a worker, not even a TCP reset.
    pub(crate) fn gets_no_response_from(&self, process: &Process, worker: &WorkerName) -> bool {
        let is_reset = self.valkey.firewall_resets(worker, process.worker.as_ref())
            && !self.kube.workers[worker].powered_off;
        !is_reset && !self.reaches_worker(process, worker)
    }

    /// Disarms the fences whose connections a firewall has closed.
    fn disarm_on_tcp_reset(&mut self, index: usize) {
        let (valkey, Process { fences, worker, .. }) = (&self.valkey, &mut self.processes[index]);
        fences.retain(|id, _| {
            valkey.nodes.get(id).is_none_or(|n| !valkey.firewall_resets(&n.worker, worker.as_ref()))
        });
    }

    /// Whether a process's packets reach a worker.
    pub(crate) fn reaches_worker(&self, process: &Process, worker: &WorkerName) -> bool {
        let from = process.worker.as_ref().filter(|own| self.valkey.partitioned.contains(own));
        let is_hidden = (self.valkey.hidden_from_operator.contains(worker) && from.is_none())
            || self.is_separated_from(process, worker);
        let is_off = self.kube.workers.get(worker).is_some_and(|object| object.powered_off);
        self.valkey.can_reach(worker, from) && !is_hidden && !is_off
    }

    /// Whether the path between a process's own worker and this one is broken.
    pub(crate) fn is_separated_from(&self, process: &Process, worker: &WorkerName) -> bool {
        process.worker.as_ref().is_some_and(|own| self.valkey.bad_links.are_separated(own, worker))
    }

    /// Closes an exiting process's connections, which disarms its fences. Unreachable nodes do not see
    /// the disconnect, so their fences stay armed.
    pub(crate) fn close_fence_connections(&mut self, index: usize) {
        self.processes[index].fence_orders.clear();
        self.processes[index].contacts.clear();
        self.processes[index].links.clear();
        self.processes[index].offsets.clear();
        (self.processes[index].late_reply_at, self.processes[index].pings_shortened_at) = (None, None);
        self.disarm_unrequested_fences(index);
    }

    /// Disarms the fences that the process's latest plan no longer requests.
    pub(crate) fn disarm_unrequested_fences(&mut self, index: usize) {
        let process = &self.processes[index];
        let should_disarm = |id: &&NodeId| {
            let node = self.valkey.nodes.get(*id);
            node.is_none_or(|n| {
                !process.fence_orders.contains_key(&n.uid) && self.reaches_worker(process, &n.worker)
            })
        };
        for id in process.fences.keys().filter(should_disarm).cloned().collect::<Vec<_>>() {
            self.processes[index].fences.remove(&id);
        }
    }

    /// Arms or renews the fences that the process's latest plan requests. Only a leader that recently held the
    /// Lease may do so, and only if that plan already knew of every worker that has stopped responding.
    fn renew_fences(&mut self, index: usize) {
        let process = &self.processes[index];
        let permitted_at = process.planned_without_lease_at.unwrap_or(process.api_contact_at);
        let is_permitted =
            !process.is_standby && (self.now - permitted_at) * TICK_MS <= RENEW_WITHOUT_LEASE_MS;
        if process.fence_orders.is_empty()
            || !is_permitted
            || !self.lost_hosts(process).is_subset(&process.pods_known_lost)
        {
            return;
        }
        let mut renewed = Vec::new();
        for node in self.valkey.nodes.values() {
            let Some(FenceOrder::Arm(fence)) = process.fence_orders.get(&node.uid) else { continue };
            let is_due = process.fences.get(&node.id).is_none_or(|armed| {
                armed.fence != *fence || self.now - armed.renewed_at >= ticks(RENEWAL_MS.cast_signed())
            });
            if is_due && self.now >= node.no_connections_until && self.can_query(process, node) {
                renewed.push((node.id.clone(), ArmedFence { fence: *fence, renewed_at: self.now }));
            }
        }
        for (id, armed) in renewed {
            self.valkey.get_mut(&id).fence_renewed_at = Some(self.now);
            let old = self.processes[index].fences.insert(id.clone(), armed);
            // A renewal that comes too late finds the fence tripped, and resets it.
            if old.is_some_and(|old| self.now - old.renewed_at >= ticks(TRIPS_AFTER_MS.cast_signed())) {
                self.valkey.get_mut(&id).config.extend(armed.fence.untripped.settings());
            }
        }
    }

    /// Trips the fences that were not renewed in time, and resets tripped fences that have expired.
    fn trip_and_expire_fences(&mut self, index: usize) {
        for (id, armed) in &mut self.processes[index].fences {
            let Some(node) = self.valkey.nodes.get_mut(id) else { continue };
            let trips_at = armed.renewed_at + ticks(TRIPS_AFTER_MS.cast_signed());
            if node.is_blocked() && self.now <= trips_at {
                // The fence trips only after a final wait of `LAST_WAIT_MS`, which cannot start while a
                // script blocks the node. Postpone the trip by moving the renewal time forward.
                armed.renewed_at =
                    armed.renewed_at.max(self.now - ticks((TRIPS_AFTER_MS - LAST_WAIT_MS).cast_signed()));
            } else if self.now == trips_at {
                node.config.extend(armed.fence.tripped.settings());
            } else if armed
                .fence
                .expires_after_ms
                .is_some_and(|ms| self.now == trips_at + ticks(ms.cast_signed()))
            {
                node.config.extend(armed.fence.untripped.settings());
            }
        }
    }

    /// Every `POLL_INTERVAL_MS`, polls the reachable nodes, and records each one's write count and whether its
    /// fence appears to be armed.
    fn monitor(&mut self, index: usize) {
        let is_polling = self.now % ticks(POLL_INTERVAL_MS) == 0;
        self.react_to_late_replies(index, is_polling);
        if !is_polling {
            return;
        }
        let is_waiting =
            |armed: &ArmedFence| self.now - armed.renewed_at < ticks(TRIPS_AFTER_MS.cast_signed());
        let reachable =
            self.valkey.nodes.values().filter(|node| self.can_query(&self.processes[index], node));
        let readings = reachable.map(|node| {
            let is_armed =
                self.processes.iter().any(|process| process.fences.get(&node.id).is_some_and(is_waiting));
            // A monitor sees an armed fence only as a blocked client, so it can mistake a client in `BLPOP`
            // for one.
            let is_renewed =
                node.fence_renewed_at.is_some_and(|at| self.now - at < ticks(TRIPS_AFTER_MS.cast_signed()));
            let was_armed = is_armed || (is_renewed && self.valkey.has_blocked_clients);
            (node.uid.clone(), LastContact { was_armed, changes: node.write_history.changes })
        });
        let readings: Vec<_> = readings.collect();
        self.processes[index].links = readings.iter().map(|(uid, _)| uid.clone()).collect();
        self.processes[index].contacts.extend(readings);
        self.sample_offsets(index);
    }

    /// Returns the last monitor reading for each node that the current operator process can no longer
    /// reach.
    pub(crate) fn last_contacts(&self) -> BTreeMap<PodUid, LastContact> {
        let process = self.acting_process();
        let is_lost = |name| self.process(name).is_none_or(|node| !self.can_query(process, node));
        let lost = self.kube.pods.iter().filter(|(name, _)| is_lost(name)).map(|(_, object)| &object.pod.uid);
        lost.filter_map(|uid| Some((uid.clone(), *process.contacts.get(uid)?))).collect()
    }

    /// Returns the Pods that a process was connected to and whose workers no longer acknowledge TCP packets.
    pub(crate) fn lost_hosts(&self, process: &Process) -> BTreeSet<PodUid> {
        let pods =
            self.kube.pods.values().map(|object| &object.pod).filter(|pod| pod.phase == Phase::Running);
        let lost =
            pods.filter(|pod| pod.worker.as_ref().is_some_and(|w| self.gets_no_response_from(process, w)));
        lost.map(|pod| pod.uid.clone()).filter(|uid| process.contacts.contains_key(uid)).collect()
    }
}
