//! Simulates atomic and key-by-key slot migrations of live data.
//!
//! Measured on 9.1.2: if either end of an atomic migration is lost or fails over, the slots stay on the
//! source and the target keeps nothing. Measured on 8.0.1: a half-migrated slot survives a failover,
//! and the other end's migration state then points to the new primary.

use rand::RngExt as _;
use rand_chacha::ChaCha12Rng;
use valkey_cluster_operator::model::valkey_config::{MAXMEMORY, SLOT_MIGRATION_SINCE};
use valkey_cluster_operator::model::{MigrationState, NodeId, OpenSlots, SlotMigration, SlotRange, Slots};

use crate::sim::TICK_MS;
use crate::sim::valkey::forks::AWAITING_FORK;
use crate::sim::valkey::{ErrorReply, Migration, Node, Valkey};

/// Maximum number of slots that one call of `migrate_by_key` migrates.
const MAX_SLOTS_PER_CALL: usize = 1500;
/// Maximum number of slots that are marked as migrating in one batch.
const BATCH_SIZE: usize = 64;

impl Valkey {
    pub(crate) fn migrate_slots(
        &mut self,
        on: &NodeId,
        to: &NodeId,
        slots: &Slots,
        now: i64,
        rng: &mut ChaCha12Rng,
    ) -> Result<(), ErrorReply> {
        let (node, target) = (&self.nodes[on], &self.nodes[to]);
        if node.version < SLOT_MIGRATION_SINCE || target.version < SLOT_MIGRATION_SINCE {
            return Err("unknown subcommand 'MIGRATESLOTS'. Try CLUSTER HELP.".into());
        }
        if !slots.is_subset(&node.slots) {
            return Err("Requested slots span multiple shards".into());
        }
        if !node.open_slots.is_empty() || !target.open_slots.is_empty() {
            return Err("Slots are being manually migrated".into());
        }
        let is_running = |t: &&Migration| t.state == MigrationState::Running && t.source == *on;
        if self.migrations.iter().filter(is_running).any(|t| t.slots.overlaps(slots)) {
            return Err("I am already migrating slot".into());
        }
        // The server takes one snapshot at a time; further migrations wait.
        let starts_at = self.migrations.iter().filter(is_running).map(|t| t.ends_at).fold(now, i64::max);
        let ends_at = if self.load.is_some() { AWAITING_FORK } else { starts_at + rng.random_range(1..=20) };
        let (source, target, slots, message) = (on.clone(), to.clone(), slots.clone(), String::new());
        let state = MigrationState::Running;
        self.migrations
            .insert(0, Migration { source, target, slots, ends_at, state_changed_at: now, state, message });
        Ok(())
    }

    /// Advances the slot migrations by one tick.
    pub(crate) fn run_migrations(&mut self, now: i64, rng: &mut ChaCha12Rng) {
        // Migrations take far longer under load, so use a lower failure probability per tick.
        let failure_probability = if self.load.is_some() { 0.001 } else { 0.01 };
        for i in 0..self.migrations.len() {
            let t = self.migrations[i].clone();
            if t.state != MigrationState::Running {
                continue;
            }
            let failure_reason = self
                .failure_reason(&t)
                .or_else(|| rng.random_bool(failure_probability).then_some("the connection was lost"));
            if let Some(why) = failure_reason {
                let t = &mut self.migrations[i];
                (t.state, t.state_changed_at, t.message) = (MigrationState::Failed, now, why.to_owned());
            } else if t.ends_at <= now {
                self.hand_over_slots(&t, now, rng);
                let t = &mut self.migrations[i];
                (t.state, t.state_changed_at) = (MigrationState::Done, now);
            }
        }
        self.migrations.truncate(64);
    }

    fn failure_reason(&self, t: &Migration) -> Option<&'static str> {
        let (Some(source), Some(target)) = (self.nodes.get(&t.source), self.nodes.get(&t.target)) else {
            return Some("the other end is gone");
        };
        if source.replica_of.is_some() || target.replica_of.is_some() || !t.slots.is_subset(&source.slots) {
            return Some("a failover has taken place");
        }
        if self.overfills_target(t) && !target.evicts() {
            return Some("the target is out of memory");
        }
        let is_disconnected = source.is_blocked() || !self.responds_to(target, Some(&source.worker));
        (is_disconnected || !target.replication_enabled || !source.replication_enabled)
            .then_some("the connection was lost")
    }

    /// Whether the migrated data would push the target over its `maxmemory`.
    fn overfills_target(&self, t: &Migration) -> bool {
        let (source, target) = (&self.nodes[&t.source], &self.nodes[&t.target]);
        self.load.is_some_and(|load| {
            target.memory.data + source.bytes_in(&t.slots, load) > target.numeric_setting(MAXMEMORY)
        })
    }

    /// Atomically moves the slots and their data to the target, which gets a higher epoch than any that it can know of.
    fn hand_over_slots(&mut self, t: &Migration, now: i64, rng: &mut ChaCha12Rng) {
        let target = &self.nodes[&t.target];
        let known = self
            .nodes
            .values()
            .filter(|n| n.id == target.id || self.can_reach(&n.worker, Some(&target.worker)));
        let epoch = known.map(|n| n.current_epoch.max(n.epoch)).max().unwrap_or(0) + 1;
        // A target that exceeds `maxmemory` during an import evicts keys. Before 9.0.7 and 9.1.3, it does not
        // replicate those evictions, so its data diverges from its replicas'.
        if self.overfills_target(t) {
            self.get_mut(&t.target).stream.unreplicated_write = now;
        }
        let source = self.get_mut(&t.source);
        let mut data = source.data.clone();
        data.retain(|slot, _| t.slots.contains(*slot));
        source.data.retain(|slot, _| !t.slots.contains(*slot));
        self.assign_slots(&t.target, &t.slots, epoch);
        self.get_mut(&t.target).data.extend(data);
        self.announce_slots(&t.target, now, rng);
    }

    /// `FLUSHALL` on a primary: drops its keys and fails its migrations. Returns the affected
    /// slots.
    pub(crate) fn drop_keys(&mut self, id: &NodeId, now: i64) -> Slots {
        for t in self.migrations.iter_mut().filter(|t| t.state == MigrationState::Running) {
            if t.source == *id || t.target == *id {
                (t.state, t.state_changed_at, t.message) =
                    (MigrationState::Failed, now, "the data was flushed".to_owned());
            }
        }
        for copy in self.nodes.values_mut().filter(|n| n.id == *id || n.replica_of.as_ref() == Some(id)) {
            copy.stream.unreplicated_write = 0;
        }
        let node = self.get_mut(id);
        let slots_with_keys = node.data.keys().map(|s| SlotRange { first: *s, last: *s });
        let slots = node.slots.or(&Slots::from_ranges(slots_with_keys));
        node.data.clear();
        slots
    }

    /// Assigns slots to the target of a migration.
    fn assign_slots(&mut self, target: &NodeId, slots: &Slots, epoch: u64) {
        let node = self.get_mut(target);
        (node.epoch, node.current_epoch) = (epoch, epoch);
        node.slots = node.slots.or(slots);
        for entry in node.peers.values_mut() {
            entry.slots = entry.slots.minus(slots);
        }
    }

    /// Pings all peers, so that they learn the node's slots and epoch immediately.
    fn announce_slots(&mut self, id: &NodeId, now: i64, rng: &mut ChaCha12Rng) {
        let peer_ids: Vec<NodeId> = self.nodes[id].peers.keys().cloned().collect();
        for peer_id in peer_ids {
            self.ping(id, &peer_id, now, rng);
        }
    }

    /// Runs one step of a key-by-key migration from `on` to `to`. Slots are marked as migrating in batches,
    /// and a slot with keys needs several calls. With `may_time_out`, the operator occasionally disconnects
    /// before `SETSLOT` replies.
    pub(crate) fn migrate_by_key(
        &mut self,
        on: &NodeId,
        to: &NodeId,
        slots: &Slots,
        may_time_out: bool,
        now: i64,
        rng: &mut ChaCha12Rng,
    ) -> Result<(), ErrorReply> {
        // Older versions reject the newer payload format (measured with `MIGRATE` from 9.1.2 to 8.1.1).
        let rejects_payload =
            self.nodes[on].version >= SLOT_MIGRATION_SINCE && self.nodes[to].version < SLOT_MIGRATION_SINCE;
        let mut result = Ok(());
        let mut slots_with_keys = 0;
        let mut finished = Vec::new();
        let times_out = rng.random_bool(0.02) && may_time_out;
        let selected: Vec<u16> = slots.iter().take(MAX_SLOTS_PER_CALL).collect();
        for batch in selected.chunks(BATCH_SIZE) {
            let is_open = |slot: &u16| {
                self.nodes[on].open_slots.contains_key(slot) && self.nodes[to].open_slots.contains_key(slot)
            };
            let (open, new): (Vec<u16>, Vec<u16>) = batch.iter().copied().partition(is_open);
            let importing = Some((false, on.clone()));
            if times_out && !new.is_empty() {
                // The replicas apply `SETSLOT`, but the operator disconnects before they acknowledge
                // it, so the primary never applies it.
                for slot in new {
                    self.set_slot_on_replicas(to, slot, importing.as_ref());
                }
                break;
            }
            for slot in new {
                self.set_slot(to, slot, importing.as_ref());
                self.set_slot(on, slot, Some(&(true, to.clone())));
            }
            for &slot in batch {
                if self.large_key == Some(slot) {
                    self.move_key(slot, on, to);
                    result = Err("the key is too large to move".into());
                    continue;
                }
                if !self.nodes[on].data.contains_key(&slot) {
                    self.set_slot(on, slot, None);
                    self.set_slot(to, slot, None);
                    finished.push(SlotRange { first: slot, last: slot });
                    continue;
                }
                slots_with_keys += 1;
                if rejects_payload {
                    result = Err("DUMP payload version or checksum are wrong".into());
                } else if open.contains(&slot) && rng.random_bool(0.7) {
                    self.move_key(slot, on, to);
                }
            }
            if slots_with_keys > 3 || result.is_err() {
                break;
            }
        }
        let finished = Slots::from_ranges(finished);
        if finished.is_empty() {
            return result;
        }
        let epoch = self.nodes.values().map(|n| n.current_epoch.max(n.epoch)).max().unwrap_or(0) + 1;
        self.assign_slots(to, &finished, epoch);
        let (source, id) = (self.get_mut(on), to.clone());
        source.slots = source.slots.minus(&finished);
        if let Some(entry) = source.peers.get_mut(&id) {
            entry.slots = entry.slots.or(&finished);
            entry.epoch = epoch;
        }
        self.announce_slots(to, now, rng);
        result
    }

    /// Moves a slot's only simulated key, its counter, if `from` has it.
    fn move_key(&mut self, slot: u16, from: &NodeId, to: &NodeId) {
        if let Some(value) = self.get_mut(from).data.remove(&slot) {
            self.get_mut(to).data.insert(slot, value);
        }
    }

    /// Moves the keys of half-migrated slots from the target `to` back to the source `on`, and marks the
    /// slots stable. The source's connected replicas get the keys at once, because the real operator waits
    /// for them before it deletes the keys from the target.
    pub(crate) fn roll_back(&mut self, on: &NodeId, to: &NodeId, slots: &Slots) -> Result<(), ErrorReply> {
        if self.has_large_slots {
            return Err("the target has too many keys of the slot already".into());
        }
        for slot in slots.iter() {
            if let Some(value) = self.get_mut(to).data.remove(&slot) {
                let is_source_copy =
                    |n: &&mut Node| n.id == *on || (n.replica_of.as_ref() == Some(on) && n.repl.up);
                for node in self.nodes.values_mut().filter(is_source_copy) {
                    node.data.entry(slot).or_insert(value);
                }
            }
            self.set_slot(on, slot, None);
            self.set_slot(to, slot, None);
        }
        Ok(())
    }

    /// `CLUSTER SETSLOT`: applied first by the replicas, then by the node itself. `state` is `(true, target)`
    /// for `MIGRATING`, `(false, source)` for `IMPORTING`, or `None` for `STABLE`.
    pub(crate) fn set_slot(&mut self, id: &NodeId, slot: u16, state: Option<&(bool, NodeId)>) {
        self.set_slot_on_replicas(id, slot, state);
        self.get_mut(id).set_migration_state(slot, state);
    }

    /// `CLUSTER SETSLOT … NODE` on an importing node, whose shard takes ownership of the slots with a
    /// new epoch.
    pub(crate) fn claim_imported_slots(
        &mut self,
        on: &NodeId,
        from: &NodeId,
        slots: &Slots,
        now: i64,
        rng: &mut ChaCha12Rng,
    ) {
        for slot in slots.iter() {
            self.set_slot(on, slot, None);
        }
        let node = self.get_mut(on);
        node.slots = node.slots.or(slots);
        if let Some(entry) = node.peers.get_mut(from) {
            entry.slots = entry.slots.minus(slots);
        }
        self.bump_epoch(on);
        self.announce_slots(on, now, rng);
    }

    fn set_slot_on_replicas(&mut self, id: &NodeId, slot: u16, state: Option<&(bool, NodeId)>) {
        for replica in self.nodes.values_mut().filter(|n| n.replica_of.as_ref() == Some(id) && n.repl.up) {
            replica.set_migration_state(slot, state);
        }
    }

    /// After a failover, makes the other ends of half-migrated slots refer to the new primary.
    pub(crate) fn point_to_new_primary(&mut self, old: &NodeId, new: &NodeId) {
        for node in self.nodes.values_mut().filter(|n| n.id != *new) {
            for (_, other) in node.open_slots.values_mut().filter(|(_, other)| other == old) {
                *other = new.clone();
            }
        }
    }
}

/// Returns the migrating and importing slots that a node reports.
pub(crate) fn open_slots(node: &Node) -> OpenSlots {
    let mut out = OpenSlots::default();
    for (slot, (outgoing, other)) in &node.open_slots {
        let by_peer = if *outgoing { &mut out.outgoing } else { &mut out.incoming };
        let peer_slots = by_peer.entry(other.clone()).or_default();
        *peer_slots = peer_slots.or(&Slots::from_ranges([SlotRange { first: *slot, last: *slot }]));
    }
    out
}

/// Returns the slot migrations that a node reports.
pub(crate) fn reported_migrations(valkey: &Valkey, node: &Node, now: i64) -> Vec<SlotMigration> {
    let own_migrations = valkey.migrations.iter().filter(|t| t.source == node.id || t.target == node.id);
    own_migrations
        .map(|t| {
            let incoming = t.target == node.id;
            SlotMigration {
                incoming,
                slots: t.slots.clone(),
                other: Some(if incoming { t.source.clone() } else { t.target.clone() }),
                state: t.state,
                message: t.message.clone(),
                age_ms: (now - t.state_changed_at) * TICK_MS,
            }
        })
        .collect()
}
