//! Simulates replication. Replicas connect by address rather than node ID, so they sync from whichever
//! node listens there, provided that its replication user is enabled.

use rand::RngExt as _;
use rand_chacha::ChaCha12Rng;
use valkey_cluster_operator::model::NodeId;

use crate::sim::valkey::slow_links::FULL_SYNC_SLOWDOWN;
use crate::sim::valkey::{Node, Replication, Valkey};

impl Valkey {
    /// Runs all replication links for one tick.
    pub(crate) fn run_replication(&mut self, now: i64, rng: &mut ChaCha12Rng) {
        let replicas: Vec<NodeId> =
            self.nodes.values().filter(|n| n.replica_of.is_some()).map(|n| n.id.clone()).collect();
        for id in replicas {
            match self.source(&id).map(|source| source.id.clone()) {
                Some(source) => self.tick_replica(&id, &source, now, rng),
                None => self.nodes.get_mut(&id).expect("the replica should exist").link_lost(now),
            }
        }
    }

    /// Returns the process at the other end of the replication link, if it accepts this replica.
    fn source(&self, id: &NodeId) -> Option<&Node> {
        let node = Some(&self.nodes[id]).filter(|n| !n.is_blocked())?;
        let ip = node.peers.get(node.replica_of.as_ref()?)?.ip?;
        let source = self.node_at(ip, Some(&node.worker))?;
        let can_serve_sync = source.replica_of.is_none() || source.repl.up;
        // An open link stays open when the password changes.
        let linked = node.repl.partner.as_ref() == Some(&source.id);
        let can_authenticate =
            !node.is_marked_stale() && source.accepts_replica_password(&node.primary_password);
        let is_accepted = linked || (can_authenticate && source.uses_tls() == node.uses_tls());
        // A node replies WRONGPASS or NOPERM if it has replication disabled or belongs to another
        // cluster.
        (source.replication_enabled
            && is_accepted
            && can_serve_sync
            && source.cluster == node.cluster
            && source.id != *id)
            .then_some(source)
    }

    fn tick_replica(&mut self, id: &NodeId, source: &NodeId, now: i64, rng: &mut ChaCha12Rng) {
        // Take the replica out of the map, so that it can be mutated while its source is borrowed.
        let mut node = self.nodes.remove(id).expect("the replica should exist");
        if node.repl.partner.as_ref() == Some(source) {
            let source = &self.nodes[source];
            node.advance_link(source, self.bad_links.is_slow(&source.worker, &node.worker), now);
        } else {
            node.link_lost(now);
            if rng.random_bool(0.6) {
                self.connect(&mut node, source, now, rng);
            }
        }
        self.nodes.insert(id.clone(), node);
    }

    /// Simulates `PSYNC`, which results in a partial or full sync. Under load, a full sync waits for a
    /// fork.
    fn connect(&mut self, node: &mut Node, source: &NodeId, now: i64, rng: &mut ChaCha12Rng) {
        let has_load = self.load.is_some();
        let slowdown = self.full_sync_slowdown(source, node);
        let source = self.get_mut(source);
        node.repl.partner = Some(source.id.clone());
        // A node that has never synced, such as a shard's original primary, can get a partial sync in Valkey.
        // Runs without a load give it a full sync for simplicity, since their forks cost nothing. The
        // exception is a node with an unreplicated write, which a full sync would erase.
        let may_partial_sync = node.repl.synced || has_load || node.stream.unreplicated_write != 0;
        if may_partial_sync && node.lineage == source.lineage && source.can_partial_sync(node) {
            node.repl.sync_until = Some(now);
            return;
        }
        node.repl.is_full = true;
        source.stream.full_syncs += 1;
        source.stream.replica_links.remove(&node.id);
        if has_load {
            node.repl.waits_since = Some(now);
            node.stale_since = node.stale_since.or((!node.data.is_empty()).then_some(now));
        } else {
            source.stream.forks += 1;
            node.repl.sync_until = Some(now + slowdown * rng.random_range(2..=25));
        }
        self.full_sync_count += 1;
    }

    /// Returns how many times longer than usual this replica's full sync takes.
    pub(super) fn full_sync_slowdown(&self, source: &NodeId, replica: &Node) -> i64 {
        if self.bad_links.is_slow(&self.nodes[source].worker, &replica.worker) {
            FULL_SYNC_SLOWDOWN
        } else {
            1
        }
    }
}

impl Node {
    /// Advances the open link to this source by one tick.
    fn advance_link(&mut self, source: &Node, is_slow: bool, now: i64) {
        match self.repl.sync_until {
            None if self.repl.waits_since.is_some() => {}
            Some(until) if until > now => self.repl.loading = until - now <= 2,
            Some(_) => {
                self.lineage = source.lineage;
                self.open_slots.clone_from(&source.open_slots);
                if self.repl.is_full {
                    self.stray_keys = source.stray_keys;
                    self.stream.unreplicated_write = source.stream.unreplicated_write;
                    self.memory.load_compact_copy(&source.memory);
                }
                let is_continued = !self.repl.is_full && source.has_written_up_to(&self.write_history.end);
                let (partner, down_since) = (self.repl.partner.take(), self.repl.down_since);
                self.repl =
                    Replication { partner, up: true, synced: true, down_since, ..Replication::default() };
                if is_slow && is_continued {
                    self.resume_slowly(source, now);
                } else {
                    self.catch_up(source);
                }
            }
            None if is_slow && self.write_history.end.id == source.write_history.end.id => {
                self.follow_slowly(source, now);
            }
            None => self.catch_up(source),
        }
    }

    /// Applies all of the source's writes.
    fn catch_up(&mut self, source: &Node) {
        self.in_flight.batches.clear();
        if self.data != source.data {
            self.data.clone_from(&source.data);
        }
        self.follow_history(source);
        self.memory.follow(&source.memory);
        (self.stream.at, self.stream.previous_end) = (source.stream.at, source.stream.previous_end);
        self.stale_since = None;
    }

    pub(crate) fn link_lost(&mut self, now: i64) {
        let was_open = self.repl.up || self.repl.partner.is_some();
        let down_since = if was_open { now } else { self.repl.down_since };
        self.repl = Replication { down_since, synced: self.repl.synced, ..Replication::default() };
    }
}
