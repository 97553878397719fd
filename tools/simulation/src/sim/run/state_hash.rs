//! Computes a canonical hash of a world that ignores identifiers and absolute times. Two worlds with
//! the same hash behave identically from then on.
//!
//! - IDs, addresses and UIDs are replaced by their rank, which preserves any ordering that the
//!   simulation depends on.
//! - Times become relative to now, and ages are capped.
//! - Written data is reduced to which copies are behind.
//!
//! The hash ignores the operators' earlier snapshots, which only a stale read would expose. It also
//! ignores memory usage, slot statistics and load samples, because the search only uses worlds without
//! load or demand.

use std::collections::hash_map::DefaultHasher;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;

use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::model::pod::RoleLabel;

use crate::sim::valkey::{Entry, Node};
use crate::sim::world::World;

/// Ages are capped at this many ticks. It exceeds every node and operator timeout, so greater ages all
/// behave the same.
const MAX_AGE_TICKS: i64 = 450;

impl World {
    /// Returns a hash that is equal for worlds that differ only in identifiers and absolute times.
    pub(crate) fn state_hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        Canonicalizer::new(self).text().hash(&mut hasher);
        hasher.finish()
    }
}

/// Writes a world's state as the text that is hashed. The maps give the small number that stands for each
/// node ID, address and epoch.
struct Canonicalizer<'w> {
    w: &'w World,
    ids: BTreeMap<&'w NodeId, usize>,
    ips: BTreeMap<IpAddr, usize>,
    epochs: BTreeMap<u64, usize>,
    out: String,
}

/// Maps each value to its position in sorted order.
fn ranks<T: Ord>(all: BTreeSet<T>) -> BTreeMap<T, usize> {
    all.into_iter().enumerate().map(|(i, t)| (t, i)).collect()
}

impl<'w> Canonicalizer<'w> {
    fn new(w: &'w World) -> Self {
        let nodes = || w.valkey.nodes.values();
        let mut ids: BTreeSet<&NodeId> = nodes().map(|n| &n.id).collect();
        ids.extend(nodes().flat_map(|n| n.peers.keys().chain(n.replica_of.as_ref())));
        // Number the node, Pod and peer list addresses in order of first appearance.
        let mut ips: BTreeMap<IpAddr, usize> = BTreeMap::new();
        let pods = w.kube.pods.values().filter_map(|o| o.pod.ip);
        let listed = nodes().flat_map(|n| n.peers.values()).filter_map(|e| e.ip);
        for ip in nodes().map(|n| n.ip).chain(pods).chain(listed) {
            let next = ips.len();
            ips.entry(ip).or_insert(next);
        }
        let epochs = nodes()
            .flat_map(|n| n.peers.values().map(|e| e.epoch).chain([n.epoch, n.current_epoch, n.last_vote]));
        let mut epochs: BTreeSet<u64> = epochs.collect();
        epochs.insert(0);
        Self { w, ids: ranks(ids), ips, epochs: ranks(epochs), out: String::new() }
    }

    /// Returns the ticks since `at`, capped at `MAX_AGE_TICKS`.
    fn capped_age(&self, at: i64) -> i64 {
        (self.w.now - at).min(MAX_AGE_TICKS)
    }

    /// Returns the small number that stands for this node ID.
    fn id(&self, id: &NodeId) -> usize {
        self.ids.get(id).copied().unwrap_or(usize::MAX)
    }

    fn text(mut self) -> String {
        self.write_spec();
        self.write_machines();
        self.services();
        for node in self.w.valkey.nodes.values() {
            self.node(node);
        }
        for t in &self.w.valkey.migrations {
            let endpoints = (self.id(&t.source), self.id(&t.target));
            let times = (self.capped_age(t.ends_at), self.capped_age(t.state_changed_at));
            let _ = write!(self.out, "job {endpoints:?} {} {:?} {times:?};", t.slots, t.state);
        }
        self.operators();
        let other_state = (&self.w.checks.abandoned_slots, self.w.clients.writing, &self.w.operator_faults);
        let _ = write!(self.out, "{other_state:?}");
        self.out
    }

    fn write_spec(&mut self) {
        let r = &self.w.resource;
        let d = &r.desired;
        let fields =
            (d.shards, d.replicas, &d.template.image, &d.config, d.paused, d.max_disrupted_shards, d.purge);
        let _ = write!(
            self.out,
            "{fields:?}{}{}{:?}|",
            r.formation_started, r.formation_complete, r.shards_with_slots
        );
        // The cooldown after rebalancing (`pause_ms`) is longer than any other timeout, so the time since the
        // slots reached their target layout is capped at the cooldown instead of `MAX_AGE_TICKS`.
        let pause_ms = d.balance.map_or(0, |settings| settings.pause_ms());
        let cooldown_elapsed = |at| self.w.moment().since(at).min(pause_ms);
        let record = r.balance.as_ref().map(|b| (&b.layout, b.purpose, b.reached_at.map(cooldown_elapsed)));
        let _ = write!(self.out, "{:?}{record:?}|", d.balance);
    }

    /// Writes the state of the workers, the Pods and the network.
    fn write_machines(&mut self) {
        let (now, kube) = (self.w.now, &self.w.kube);
        for w in kube.workers.values() {
            let unreachable_for =
                w.worker.unreachable_since.map(|m| self.capped_age(m.0 / crate::sim::TICK_MS));
            let offline_for = w.offline_since.map(|t| self.capped_age(t));
            let fields =
                (w.worker.schedulable, w.worker.draining, w.worker.out_of_service, w.capacity, w.powered_off);
            let shutdown_state = w.shutdown.map(|s| ((s.power_off_at - now).max(0), s.boots_afterwards));
            let _ = write!(self.out, "{fields:?}{unreachable_for:?}{offline_for:?}{shutdown_state:?}|");
        }
        for o in kube.pods.values() {
            let p = &o.pod;
            let due_in = [o.starts_at, o.stops_at, o.remove_at].map(|t| t.map(|t| (t - now).max(0)));
            let ages = [Some(p.created.0 / crate::sim::TICK_MS), o.started_at]
                .map(|t| t.map(|t| self.capped_age(t)));
            let ip = p.ip.and_then(|ip| self.ips.get(&ip).copied());
            let process = o.process.as_ref().map(|id| self.id(id));
            let ended = matches!(p.phase, valkey_cluster_operator::model::Phase::Finished { .. });
            let termination = (p.terminating, p.disrupted, o.is_pre_stop_done);
            let fields = (
                &p.name,
                &p.worker,
                ended,
                termination,
                p.gate,
                &p.original_config,
                p.role_label.map_or("", RoleLabel::as_str),
                p.failures,
            );
            let _ = write!(
                self.out,
                "{fields:?}{}{due_in:?}{ages:?}{ip:?}{process:?}{:?}|",
                p.revision, o.preferred_worker
            );
        }
        let unreachable = (&self.w.valkey.partitioned, &self.w.valkey.hidden_from_operator, kube.unreachable);
        let _ = write!(self.out, "{:?}{unreachable:?}", kube.drifted);
        // The address of the next Pod matters, because a peer list may still contain it.
        let next_ips = kube.free_addresses().map(|ip| self.ips.get(&ip).copied()).collect::<Vec<_>>();
        if kube.reuse_addresses {
            let _ = write!(self.out, "{next_ips:?}");
        }
    }

    /// Writes each Service's route and endpoints.
    fn services(&mut self) {
        for (target, service) in &self.w.services.all {
            let route = service.route.as_ref();
            let holder = route.and_then(|route| route.holder.as_ref()).map(|holder| self.id(&holder.node));
            let endpoints = (route.map(|route| route.to), service.selected(self.w.now));
            let _ = write!(self.out, "{target:?}{endpoints:?}{holder:?}|");
        }
    }

    /// Writes the state of one node.
    fn node(&mut self, n: &Node) {
        let now = self.w.now;
        let pod = self.w.kube.pods.values().find(|o| o.pod.uid == n.uid).map(|o| &o.pod.name);
        let epoch = |e: u64| self.epochs.get(&e).copied();
        let epochs = (epoch(n.epoch), epoch(n.current_epoch), epoch(n.last_vote));
        let identity = (
            self.id(&n.id),
            n.cluster,
            pod,
            &n.worker,
            self.ips.get(&n.ip),
            n.replica_of.as_ref().map(|id| self.id(id)),
        );
        let open: Vec<_> = n.open_slots.iter().map(|(s, (out, id))| (s, out, self.id(id))).collect();
        // A `CLUSTER FORGET` ban only matters for IDs that gossip could still reintroduce.
        let is_known = |id: &&NodeId| self.ids.contains_key(id);
        let banned: Vec<_> =
            n.banned.iter().filter(|(id, _)| is_known(id)).map(|(id, t)| (self.id(id), t - now)).collect();
        let (r, election_in) = (&n.repl, n.election_at.map(|t| t - now));
        let partner = r.partner.as_ref().map(|id| self.id(id));
        let link = (partner, r.up, r.sync_until.map(|t| t - now), r.loading, r.synced, r.is_full);
        let down_for = if r.up { 0 } else { self.capped_age(r.down_since) };
        let times = (
            self.capped_age(n.started).min(30),
            self.capped_age(n.last_in_minority_at).min(60),
            down_for,
            election_in,
        );
        let dies_in = n.dies_at.map(|(t, cause)| ((t - now).min(MAX_AGE_TICKS), cause));
        // A lineage number identifies a replication history. Only which nodes share it matters.
        let same_lineage: Vec<usize> = self
            .w
            .valkey
            .nodes
            .values()
            .enumerate()
            .filter(|(_, o)| o.lineage == n.lineage)
            .map(|(i, _)| i)
            .collect();
        let is_up_to_date: Vec<(u16, bool)> =
            n.data.iter().map(|(slot, v)| (*slot, self.highest_counter(*slot) == *v)).collect();
        let peer_entries: Vec<String> = n.peers.iter().map(|(id, e)| self.entry(id, e)).collect();
        let _ = write!(
            self.out,
            "{identity:?}{}{open:?}{epochs:?}{banned:?}{link:?}{times:?}{dies_in:?}{same_lineage:?}{is_up_to_date:?}{}{}{:?}{peer_entries:?}|",
            n.slots, n.state_ok, n.replication_enabled, n.config
        );
    }

    /// Describes a peer's entry in a node's `CLUSTER NODES`.
    fn entry(&self, id: &NodeId, e: &Entry) -> String {
        let flags = (e.handshake, e.started_by_meet, e.suspected, e.failed, e.connected, e.answers);
        let ip = e.ip.and_then(|ip| self.ips.get(&ip));
        let times = (
            self.capped_age(e.since).min(60),
            (self.capped_age(e.last_heard_at), self.capped_age(e.pong_at)),
            e.ping_sent_at.map(|at| self.capped_age(at)),
            if e.failed { self.capped_age(e.failed_at).min(60) } else { 0 },
        );
        let reports: Vec<_> =
            e.reports.iter().map(|(by, t)| (self.id(by), self.capped_age(*t).min(60))).collect();
        let primary = e.replica_of.as_ref().map(|id| self.id(id));
        format!(
            "{}{ip:?}{primary:?}{}{:?}{flags:?}{times:?}{reports:?}",
            self.id(id),
            e.slots,
            self.epochs.get(&e.epoch)
        )
    }

    /// Returns a slot's newest value on any node. The simulated data is one increasing counter per slot.
    fn highest_counter(&self, slot: u16) -> u64 {
        let cluster_nodes = self.w.valkey.nodes.values().filter(|n| n.cluster == 0);
        cluster_nodes.filter_map(|n| n.data.get(&slot).copied()).max().unwrap_or(0)
    }

    /// Writes each operator's in-memory state.
    fn operators(&mut self) {
        let (now, moment) = (self.w.now, self.w.moment());
        for o in &self.w.operators {
            let p = &o.history.observations;
            let changes = p
                .role_changes
                .iter()
                .map(|c| (moment.since(c.at), c.shard, self.id(&c.new_primary), c.dead.is_some()));
            let changes: Vec<_> = changes.collect();
            let synced: Vec<_> = p.synced.iter().map(|(id, s)| (self.id(id), self.id(&s.primary))).collect();
            let max_age_ms = MAX_AGE_TICKS * crate::sim::TICK_MS;
            let unreachable_for: Vec<_> =
                p.unreachable_since.values().map(|t| moment.since(*t).min(max_age_ms)).collect();
            let primary_missing_for = p.primary_missing_since.map(|t| moment.since(t).min(max_age_ms));
            let applied: Vec<_> = o.applied.iter().map(|((id, key), v)| (self.id(id), key, v)).collect();
            let backoff_ticks = o.backoff_until.map_or(0, |t| (t - now).max(0));
            let backoff_state =
                if backoff_ticks > 0 { format!("{:?}", o.history.failures) } else { String::new() };
            let next_pass_in = o.next_pass - now;
            let deposed: Vec<_> = p.copies.unresponsive_owners.iter().map(|id| self.id(id)).collect();
            let _ = write!(
                self.out,
                "op {next_pass_in}{deposed:?}{changes:?}{synced:?}{unreachable_for:?}{primary_missing_for:?}{applied:?}{backoff_ticks}{backoff_state}|"
            );
        }
    }
}
