//! Checks that a cluster recovers from faults that never heal, unless it is in one of the states that
//! `docs/reference/guarantees.md` lists under "When recovery needs you".

use std::collections::BTreeSet;

use valkey_cluster_operator::model::failover_settings::FailoverMode;
use valkey_cluster_operator::model::in_sync::Recovery;
use valkey_cluster_operator::model::{Phase, Pod, Shard, Slots, WorkerName};

use crate::sim::ticks;
use crate::sim::valkey::Node;
use crate::sim::world::World;

/// Milliseconds after a failover in which the page of guarantees lets a permanent fault need a person.
const NEW_PRIMARY_MS: i64 = 1_000;

impl World {
    /// Describes what clients cannot do, if anything.
    pub(crate) fn outage(&self) -> Option<String> {
        let down = self.unserved_slots();
        if !down.is_empty() {
            return Some(format!("slots {down} accept no writes"));
        }
        let report = self.transfers.pods.contact.as_ref().and_then(|contact| contact.report.as_ref());
        let is_confirming = report.is_some_and(|report| report.is_whole && report.problem.is_none());
        (self.wants_journal() && !is_confirming).then(|| "WAITAOF times out".to_owned())
    }

    fn unserved_slots(&self) -> Slots {
        let is_serving = |node: &&Node| node.accepts_writes(self.now) && !self.valkey.is_out_of_contact(node);
        self.valkey.nodes.values().filter(is_serving).fold(Slots::all(), |down, node| down.minus(&node.slots))
    }

    /// Returns an error if there is an outage after this many faults, and the manual does not list its cause.
    pub(crate) fn unlisted_wait(&self, faults: usize) -> Option<String> {
        if self.lacks_operator_or_storage() || self.has_undecided_stale_copy() {
            return None;
        }
        let Some(outage) = self.outage() else {
            return self.unrecovered_write().filter(|_| !self.has_firewalled_primary_or_journal());
        };
        if self.is_listed_wait(faults) {
            return None;
        }
        let message = self.resource.status.as_ref().map_or("", |status| &status.message);
        Some(format!("{outage} until a person acts: {message}"))
    }

    /// Whether the storage, the API server or all operators are down for good. A leader behind a firewall counts as
    /// down, because it keeps the Lease.
    fn lacks_operator_or_storage(&self) -> bool {
        let mut leaders = self.processes.iter().filter(|process| !process.is_standby);
        self.transfers.is_storage_down
            || !self.has_acting_leader()
            || leaders.any(|leader| leader.worker.as_ref().is_some_and(|w| self.valkey.rejecting.contains(w)))
    }

    fn has_undecided_stale_copy(&self) -> bool {
        self.in_sync_sets().values().any(|set| set.recovery() == Some(Recovery::Undecided))
    }

    fn is_listed_wait(&self, faults: usize) -> bool {
        let lost = self.lost_primaries();
        let owners = self.valkey.nodes.values().filter(|node| node.owns_slots() && !self.is_lost_node(node));
        let lacks_majority = !lost.is_empty() && owners.count() <= lost.len();
        let domains: BTreeSet<_> =
            self.kube.workers.keys().filter(|w| self.is_lost(w)).map(|w| self.domain(w)).collect();
        let has_hung_node = self.valkey.nodes.values().any(Node::is_blocked);
        let mode = self.resource.desired.failover.mode;
        let may_lack_fence = faults > 1 || self.checks.guarantees.had_new_primary_at_fault;
        lost.iter().any(|pod| self.has_no_reachable_copy(pod.shard))
            || self.has_firewalled_primary_or_journal()
            || self.is_every_operator_cut_off_from_a_primary()
            || (self.unserved_slots().is_empty() && self.is_every_worker_bad_for_journal())
            || self.has_no_room()
            || (lacks_majority && (domains.len() > 1 || has_hung_node || mode == FailoverMode::Unfenced))
            || (lacks_majority && mode == FailoverMode::Safe && may_lack_fence)
    }

    fn has_firewalled_primary_or_journal(&self) -> bool {
        let primaries = self.valkey.nodes.values().filter(|node| node.owns_slots()).map(|node| &node.worker);
        let journals = self.transfers.pods.journals.iter().flatten().filter_map(|pod| pod.worker.as_ref());
        primaries.chain(journals).any(|worker| self.valkey.rejecting.contains(worker))
    }

    /// Whether the leader is separated from a primary, and no standby could replace it because none reaches them all.
    fn is_every_operator_cut_off_from_a_primary(&self) -> bool {
        self.processes.iter().filter(|process| process.api_contact_at == self.now).all(|process| {
            let mut primaries = self.valkey.nodes.values().filter(|node| node.owns_slots());
            primaries.any(|primary| {
                self.is_separated_from(process, &primary.worker)
                    || (process.is_standby && !self.can_query(process, primary))
            })
        })
    }

    /// Whether two primaries are on separated workers, and every other worker has a slow link to one of them.
    fn is_every_worker_bad_for_journal(&self) -> bool {
        let links = &self.valkey.bad_links;
        let primaries =
            || self.valkey.nodes.values().filter(|node| node.owns_slots()).map(|node| &node.worker);
        let is_cut_off =
            |worker: &WorkerName| primaries().any(|primary| links.are_separated(primary, worker));
        let is_slow = |worker: &WorkerName| primaries().any(|primary| links.is_slow(primary, worker));
        primaries().any(is_cut_off) && self.kube.workers.keys().all(|w| is_cut_off(w) || is_slow(w))
    }

    /// Whether a worker is off or cut off, although its Node exists.
    fn is_lost(&self, worker: &WorkerName) -> bool {
        let object = &self.kube.workers[worker];
        !object.is_deleted && (object.powered_off || self.valkey.partitioned.contains(worker))
    }

    fn is_lost_node(&self, node: &Node) -> bool {
        node.is_blocked() || self.is_lost(&node.worker)
    }

    /// Returns the name of the worker's zone, or its own if it has none.
    pub(super) fn domain<'a>(&'a self, worker: &'a WorkerName) -> &'a str {
        self.kube.workers[worker].worker.zone.as_ref().map_or(worker.as_str(), |zone| zone.as_str())
    }

    /// Returns, for each shard without a reachable primary, a Pod that is unreachable but not known to be dead.
    fn lost_primaries(&self) -> Vec<&Pod> {
        let has_primary =
            |shard: Shard| self.nodes_of(shard).any(|n| n.owns_slots() && !self.is_lost_node(n));
        let is_unproven = |pod: &&Pod| {
            pod.phase == Phase::Running
                && !has_primary(pod.shard)
                && self.process(&pod.name).is_none_or(|node| self.is_lost_node(node))
        };
        let mut pods: Vec<&Pod> = self.kube.pods.values().map(|o| &o.pod).filter(is_unproven).collect();
        pods.sort_by_key(|pod| (pod.shard, !pod.is_labelled_primary()));
        pods.dedup_by_key(|pod| pod.shard);
        pods
    }

    fn nodes_of(&self, shard: Shard) -> impl Iterator<Item = &Node> {
        self.kube
            .pods
            .values()
            .filter(move |o| o.pod.shard == shard)
            .filter_map(|o| self.process(&o.pod.name))
    }

    /// Whether none of the shard's reachable nodes has its data and may be promoted.
    fn has_no_reachable_copy(&self, shard: Shard) -> bool {
        let sets = self.in_sync_sets();
        let is_recorded = |node: &Node| sets.get(&shard).is_none_or(|set| set.members.contains_key(&node.id));
        let is_copy = |node: &Node| node.repl.synced && node.stale_since.is_none() && is_recorded(node);
        !self.nodes_of(shard).any(|node| is_copy(node) && !self.is_lost_node(node))
    }

    /// Whether no worker that clients can reach has room for a Pod.
    fn has_no_room(&self) -> bool {
        let mut usable =
            self.kube.workers.values().filter(|o| o.is_schedulable() && !self.is_lost(&o.worker.name));
        !usable.any(|o| o.capacity > 0)
    }

    /// Whether a replica was promoted within [`NEW_PRIMARY_MS`], so that the recorded fences may be outdated.
    pub(crate) fn has_new_primary(&self) -> bool {
        let mut promotions = self.valkey.nodes.values().filter_map(|node| node.promoted_at);
        promotions.any(|at| self.now - at < ticks(NEW_PRIMARY_MS))
    }
}
