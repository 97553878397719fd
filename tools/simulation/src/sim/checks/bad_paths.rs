//! Checks that the operator repairs around a bad path if a better worker exists, and never replaces Pods in a loop.
//!
//! A path from a primary is bad if it is slow or broken. The limits apply while that is the only fault.

use std::collections::BTreeMap;

use valkey_cluster_operator::model::{Moment, Shard, WorkerName};

use super::lag::BEHIND_MS;
use crate::sim::kubernetes::WorkerObject;
use crate::sim::state::process::Process;
use crate::sim::valkey::Node;
use crate::sim::world::World;
use crate::sim::{TICK_MS, ticks};

/// Milliseconds within which a shard gets a replica on a better worker. The time of a full sync is added.
const MAX_REPAIR_MS: i64 = 90_000;

/// The timeout of a client's `WAITAOF`, in milliseconds.
const WAITAOF_TIMEOUT_MS: i64 = 5_000;

/// Milliseconds for which `WAITAOF` may time out because of a replica, which only has to leave the in-sync set.
const MAX_STALL_BY_REPLICA_MS: i64 = 30_000;

/// Milliseconds for which `WAITAOF` may time out because of the journal Pod, which has to be replaced.
const MAX_STALL_BY_JOURNAL_MS: i64 = 60_000;

/// The Pods that a shard or the journal may get between two events, in addition to one replacement for each copy.
const MAX_EXTRA_PODS: usize = 4;

impl World {
    /// Returns the first violation that concerns a bad path.
    pub(super) fn bad_path_violation(&mut self) -> Option<String> {
        self.unrepaired_replica().or_else(|| self.stalled_confirmations()).or_else(|| self.replacement_loop())
    }

    /// Returns the leader and the primaries that it can query, provided that bad paths are the only fault.
    fn repairable_primaries(&self) -> Option<(&Process, BTreeMap<Shard, &Node>)> {
        let valkey = &self.valkey;
        if valkey.bad_links.is_empty() && valkey.one_way_partitions.is_empty() {
            return None;
        }
        let has_other_fault = !valkey.partitioned.is_empty()
            || !valkey.hidden_from_operator.is_empty()
            || self.kube.quota.is_some()
            || self.kube.workers.values().any(|object| object.powered_off && !object.is_deleted)
            || valkey.nodes.values().any(|node| node.is_blocked() || self.now < node.no_connections_until);
        let leader = self.unimpaired_leader().filter(|_| !has_other_fault)?;
        let mut primaries = BTreeMap::new();
        for pod in self.kube.pods.values().map(|object| &object.pod) {
            if let Some(node) = self.process(&pod.name)
                && self.resource.desired.wants(pod.shard)
                && node.owns_slots()
                && node.state_ok
                && self.can_query(leader, node)
            {
                primaries.insert(pod.shard, node);
            }
        }
        Some((leader, primaries))
    }

    fn has_good_path(&self, primary: &Node, to: &WorkerName) -> bool {
        let (valkey, from) = (&self.valkey, &primary.worker);
        valkey.can_reach(to, Some(from))
            && valkey.can_reach(from, Some(to))
            && !valkey.bad_links.is_slow(from, to)
    }

    /// Whether new Pods can run on a worker, and the leader would reach them there.
    fn is_usable(&self, object: &WorkerObject, leader: &Process) -> bool {
        let name = &object.worker.name;
        object.is_schedulable()
            && self.reaches_worker(leader, name)
            && !self.valkey.bad_links.flapping.contains_key(name)
    }

    fn replicas_following<'a>(&'a self, primary: &'a Node) -> impl Iterator<Item = &'a Node> {
        self.valkey.nodes.values().filter(|node| node.replica_of.as_ref() == Some(&primary.id))
    }

    /// Whether a bad path keeps a replica disconnected or behind.
    fn is_held_back(&self, replica: &Node, primary: &Node) -> bool {
        !self.has_good_path(primary, &replica.worker)
            && (!replica.repl.up || replica.in_flight.lag(self.now) > ticks(BEHIND_MS))
    }

    /// Whether the shard lacks a replica with a good path, and a worker without such a copy could host one.
    fn can_gain_replica(&self, primary: &Node, leader: &Process) -> bool {
        let is_good = |node: &&Node| node.repl.up && self.has_good_path(primary, &node.worker);
        let good: Vec<&Node> = self.replicas_following(primary).filter(is_good).collect();
        let is_better = |object: &WorkerObject| {
            let name = &object.worker.name;
            let pods = self.kube.pods.values().filter(|o| o.pod.worker.as_ref() == Some(name));
            self.is_usable(object, leader)
                && pods.count() < object.capacity
                && self.has_good_path(primary, name)
                && good.iter().chain([&primary]).all(|copy| copy.worker != *name)
        };
        good.len() < usize::from(self.resource.desired.replicas) && self.kube.workers.values().any(is_better)
    }

    /// Returns an error if a shard stays without a working replica although a better worker has room.
    fn unrepaired_replica(&mut self) -> Option<String> {
        let previous = std::mem::take(&mut self.checks.links.repairable_since);
        let (leader, primaries) = self.repairable_primaries()?;
        let sync_ms = self.valkey.load.map_or(0, |load| load.copy_ms(load.limit()));
        let mut repairable_since = BTreeMap::new();
        for (shard, primary) in primaries {
            let has_begun = previous.contains_key(&shard)
                || self.replicas_following(primary).any(|replica| self.is_held_back(replica, primary));
            if !has_begun || !self.can_gain_replica(primary, leader) {
                continue;
            }
            let since =
                previous.get(&shard).copied().unwrap_or(self.now).max(self.checks.links.last_event_at);
            if self.now - since > ticks(MAX_REPAIR_MS + sync_ms) {
                return Some(format!(
                    "shard {shard} keeps a replica on a bad path from {}, although a better worker has room",
                    primary.worker
                ));
            }
            repairable_since.insert(shard, since);
        }
        self.checks.links.repairable_since = repairable_since;
        None
    }

    /// Whether a write that the primary acknowledged `WAITAOF_TIMEOUT_MS` ago is still unconfirmed.
    fn has_overdue_write(&self, primary: &Node) -> bool {
        let id = &primary.write_history.end.id;
        let Some(offsets) = self.transfers.journal.offset_history.get(id) else { return false };
        let written = offsets.range(..=Moment(self.moment().0 - WAITAOF_TIMEOUT_MS)).next_back();
        written.map(|(_, offset)| offset) > self.checks.links.confirmed_offsets.get(id)
    }

    /// Returns an error if a bad path makes `WAITAOF` time out for long, although some worker has a good path from
    /// every primary.
    fn stalled_confirmations(&mut self) -> Option<String> {
        let previous = std::mem::take(&mut self.checks.links.unconfirmed_since);
        let (leader, primaries) = self.repairable_primaries()?;
        let owners = || self.valkey.nodes.values().filter(|node| node.cluster == 0 && node.owns_slots());
        let reads_all = |worker: &WorkerName| owners().all(|primary| self.has_good_path(primary, worker));
        let has_place =
            |object: &WorkerObject| self.is_usable(object, leader) && reads_all(&object.worker.name);
        if !self.wants_journal()
            || self.transfers.is_storage_down
            || owners().count() != primaries.len()
            || !self.kube.workers.values().any(has_place)
        {
            return None;
        }
        let is_journal_at_fault =
            !self.transfers.journal.processes.values().any(|pod| reads_all(&pod.worker));
        let mut unconfirmed_since = BTreeMap::new();
        for (shard, primary) in primaries {
            if !primary.accepts_writes(self.now) || !self.has_overdue_write(primary) {
                continue;
            }
            let since =
                previous.get(&shard).copied().unwrap_or(self.now).max(self.checks.links.last_event_at);
            let stalled_ms = (self.now - since) * TICK_MS;
            let lagging =
                self.replicas_following(primary).find(|replica| self.is_held_back(replica, primary));
            if is_journal_at_fault && stalled_ms > MAX_STALL_BY_JOURNAL_MS {
                return Some(format!(
                    "WAITAOF times out in shard {shard}, and the journal Pod stays on a bad path"
                ));
            }
            let is_confirming = self.transfers.journal.processes.values().all(|pod| pod.recorder.is_whole());
            if let Some(replica) = lagging.filter(|_| is_confirming && !is_journal_at_fault) {
                if stalled_ms > MAX_STALL_BY_REPLICA_MS {
                    return Some(format!(
                        "WAITAOF times out in shard {shard}, because {} is behind",
                        replica.id
                    ));
                }
            } else if !is_journal_at_fault {
                continue;
            }
            unconfirmed_since.insert(shard, since);
        }
        self.checks.links.unconfirmed_since = unconfirmed_since;
        None
    }

    /// Starts counting new Pods again, because an event may call for more of them.
    pub(crate) fn restart_pod_count(&mut self) {
        self.checks.links.last_event_at = self.now;
        self.checks.links.new_pods.clear();
    }

    /// Returns an error if a shard or the journal keeps getting new Pods while a link is bad.
    fn replacement_loop(&mut self) -> Option<String> {
        if self.valkey.bad_links.is_empty() {
            return None;
        }
        let links = &mut self.checks.links;
        let since = Moment(links.last_event_at * TICK_MS);
        for pod in self.kube.pods.values().map(|object| &object.pod).filter(|pod| pod.created > since) {
            links.new_pods.entry(Some(pod.shard)).or_default().insert(pod.uid.clone());
        }
        links.new_pods.entry(None).or_default().extend(self.transfers.journal.processes.keys().cloned());
        let limit = self.resource.desired.copies() + MAX_EXTRA_PODS;
        let (shard, pods) = links.new_pods.iter().find(|(_, pods)| pods.len() > limit)?;
        let subject = shard.map_or("the journal".to_owned(), |shard| format!("shard {shard}"));
        Some(format!("{subject} has had {} new Pods because of one bad link", pods.len()))
    }
}
