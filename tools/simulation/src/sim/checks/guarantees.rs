//! Checks three documented guarantees, allowing for their documented exceptions: in failover mode `Safe`, no
//! two nodes accept writes for one slot; writes that `WAITAOF` confirmed survive; and with `onShardLoss:
//! Refill`, a lost shard is refilled from its backup instead of starting empty. The simulated data is one
//! counter per slot, which each write increments.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::failover_settings::FailoverMode;
use valkey_cluster_operator::model::fence::WriteCondition;
use valkey_cluster_operator::model::lost_writes::StreamPosition;
use valkey_cluster_operator::model::{NodeId, Slots, Target};

use crate::sim::run::tally;
use crate::sim::state::guarantees::{ConfirmedWrite, StaleBranch};
use crate::sim::state::transfers::Counters;
use crate::sim::valkey::{ExitCause, Node};
use crate::sim::world::World;
use crate::sim::{TICK_MS, ticks};

/// Milliseconds that a node may need after a stall to notice how much time has passed.
const STALL_DETECTION_MS: i64 = 2_000;

/// Milliseconds for which the old primary may keep accepting writes after an election, if no operator
/// can reach the winner to pause it.
const ELECTION_OVERLAP_MS: i64 = 1_000;

/// The longest ping interval for which `ELECTION_OVERLAP_MS` holds. A longer one in `spec.config` adds the difference.
const SAFE_PING_INTERVAL_MS: i64 = 800;

/// Once a primary that lacks confirmed writes has served for this many milliseconds, the operator may leave the
/// decision to the user instead of refilling the shard.
const KEEP_STALE_PRIMARY_AFTER_MS: i64 = 30_000;

/// Milliseconds that a healthy leader may take to react to a new encryption key.
const KEY_REACTION_MS: i64 = 15_000;

impl World {
    /// Checks the guarantees that must hold whenever clients write.
    pub(crate) fn check_guarantees(&mut self) {
        if !self.resource.formation_complete {
            return;
        }
        let backups = self.resource.status.as_ref().and_then(|status| status.backup.as_ref());
        self.checks.guarantees.has_listed_backup |= backups.is_some_and(|backups| !backups.recent.is_empty());
        self.checks.guarantees.key_reaction_ticks +=
            i64::from(self.has_acting_leader() && self.valkey.partitioned.is_empty());
        for set in self.resource.status.iter().flat_map(|status| &status.in_sync) {
            self.checks.guarantees.unrecorded_successors.retain(|id| id.as_str() != set.primary);
        }
        self.accept_reported_losses();
        let violation = self
            .split_brain_violation()
            .or_else(|| self.missing_confirmed_write())
            .or_else(|| self.unenforced_fence())
            .or_else(|| self.outage_without_operator());
        if let Some(why) = violation {
            self.checks.record_violation(self.now, why);
        }
    }

    /// Returns the primaries that own slots in the cluster under test, which is cluster 0.
    fn slot_owners(&self) -> impl Iterator<Item = &Node> {
        self.valkey.nodes.values().filter(|node| node.cluster == 0 && node.owns_slots())
    }

    fn is_writable(&self, node: &Node) -> bool {
        node.accepts_writes(self.now) && !self.valkey.is_paused(node)
    }

    /// Checks that, with `Safe`, two nodes never accept writes for the same slot.
    fn split_brain_violation(&self) -> Option<String> {
        if self.resource.desired.failover.mode != FailoverMode::Safe {
            return None;
        }
        for old in self.slot_owners() {
            for new in self.slot_owners().filter(|new| (new.epoch, &new.id) > (old.epoch, &old.id)) {
                if old.slots.overlaps(&new.slots)
                    && self.is_writable(old)
                    && self.is_writable(new)
                    && !self.may_overlap(old, new)
                {
                    return Some(format!(
                        "Safe: {} and {} both accept writes for slots {}",
                        old.id,
                        new.id,
                        old.slots.and(&new.slots)
                    ));
                }
            }
        }
        None
    }

    /// Checks that every node's fence (`min-replicas-to-write`) is at least as strict as the one recorded
    /// in the status.
    fn unenforced_fence(&self) -> Option<String> {
        let sets = &self.resource.status.as_ref()?.in_sync;
        for member in sets.iter().flat_map(|set| set.members.iter().chain(&set.excluded)) {
            let Some(recorded) = member.min_replicas else { continue };
            let Some(node) = self.valkey.nodes.get(&NodeId::new(&member.node)) else { continue };
            if WriteCondition::in_settings(&node.config)?.replicas < u64::from(recorded.unsigned_abs()) {
                return Some(format!("Safe: {} does not enforce its recorded fence", node.id));
            }
        }
        None
    }

    /// Checks that the operator promotes a non-empty replica only if it is in its shard's in-sync set.
    pub(crate) fn check_promotion(&mut self, target: &Target) {
        let (sets, replica) = (self.in_sync_sets(), &target.node);
        self.checks.guarantees.promoted_at.insert(replica.clone(), self.now);
        if let Some(primary) = &self.valkey.nodes[replica].replica_of {
            self.checks.guarantees.replaced_at.insert(primary.clone(), self.now);
        }
        let is_excluded = sets.get(&target.shard).is_some_and(|set| !set.members.contains_key(replica));
        if is_excluded
            && self.resource.desired.records_in_sync_sets()
            && !self.valkey.nodes[replica].data.is_empty()
        {
            self.checks
                .record_violation(self.now, format!("{replica} is promoted although it is not in sync"));
        }
    }

    /// Whether an exception to `Safe` allows the old and the new primary to accept writes at the same time.
    fn may_overlap(&self, old: &Node, new: &Node) -> bool {
        let is_within = |at: Option<i64>, ms| at.is_some_and(|at| self.now - at < ticks(ms));
        let is_force_deleted = matches!(old.dies_at, Some((_, ExitCause::Environment)));
        let is_reachable_by_operator =
            self.processes.iter().any(|process| self.is_running(process) && self.can_query(process, new));
        let has_users_interval = self.resource.desired.config.contains_key("cluster-ping-interval");
        let extra_ms =
            if has_users_interval { (old.ping_interval_ms() - SAFE_PING_INTERVAL_MS).max(0) } else { 0 };
        is_within(old.resumed_at, STALL_DETECTION_MS)
            || self.checks.partitions.presumed_dead.iter().any(|id| self.valkey.nodes.contains_key(id))
            || is_force_deleted
            || (is_within(new.elected_at, ELECTION_OVERLAP_MS + extra_ms) && !is_reachable_by_operator)
    }

    /// Checks that a writable primary has every confirmed write, unless `Fast` has replaced it. A
    /// missing write is not an immediate violation if Valkey elected the primary, or in the cases of
    /// `unrecorded_promotion_tick` and `unnoticed_replacement_tick`. The write is then added to
    /// `missing`: a refill must restore it later, or the status must report its loss.
    fn missing_confirmed_write(&mut self) -> Option<String> {
        let is_fast = self.resource.desired.failover.mode != FailoverMode::Safe;
        for (slot, write) in &self.checks.guarantees.confirmed {
            let owners = self.valkey.nodes.values().filter(|n| n.cluster == 0 && n.slots.contains(*slot));
            let Some(owner) = owners.max_by_key(|node| node.epoch) else { continue };
            if !self.is_writable(owner)
                || (is_fast && self.has_newer_owner(owner, *slot))
                || self.clients.just_purged.contains(slot)
            {
                continue;
            }
            let stream = &owner.write_history.end.id;
            if let Some(branch) = self.checks.guarantees.missing.get_mut(slot) {
                if write.position.as_ref().is_some_and(|at| owner.has_written_up_to(at)) {
                    self.checks.guarantees.missing.remove(slot);
                } else {
                    branch.streams.insert(stream.clone());
                    branch.served_until = self.now;
                }
            } else if self.lacks_write(owner, *slot, write) {
                let since = owner.elected_at.or_else(|| self.unrecorded_promotion_tick(&owner.id));
                let Some(since) = since.or_else(|| self.unnoticed_replacement_tick(owner)) else {
                    return Some(format!(
                        "WAITAOF: {} serves slot {slot} without the confirmed write {}",
                        owner.id, write.value
                    ));
                };
                let branch =
                    StaleBranch { streams: BTreeSet::from([stream.clone()]), since, served_until: self.now };
                self.checks.guarantees.missing.insert(*slot, branch);
            }
        }
        None
    }

    /// Returns the tick at which the operator promoted this node, but only in this case: in failover mode
    /// `Fast`, a firewall made the old primary look crashed, the leader has changed or restarted since the
    /// promotion, and the status does not record the new primary yet.
    pub(crate) fn unrecorded_promotion_tick(&self, id: &NodeId) -> Option<i64> {
        let guarantees = &self.checks.guarantees;
        if self.resource.desired.failover.mode == FailoverMode::Safe
            || !guarantees.unrecorded_successors.contains(id)
        {
            return None;
        }
        let changed_at = guarantees.leader_changed_at.max(self.checks.partitions.restarted_at);
        guarantees.promoted_at.get(id).copied().filter(|at| *at <= changed_at)
    }

    /// Returns the tick at which `Fast` replaced this primary, unless it has been promoted again since. It never
    /// learns of its successor if all nodes that knew have died.
    fn unnoticed_replacement_tick(&self, primary: &Node) -> Option<i64> {
        let at = *self.checks.guarantees.replaced_at.get(&primary.id)?;
        let is_fast = self.resource.desired.failover.mode != FailoverMode::Safe;
        (is_fast && primary.promoted_at.is_none_or(|promoted_at| promoted_at < at)).then_some(at)
    }

    /// Whether some node knows of a newer owner of the slot, which may have died since.
    fn has_newer_owner(&self, owner: &Node, slot: u16) -> bool {
        let mut entries = self.valkey.nodes.values().flat_map(|node| node.peers.values());
        entries.any(|entry| entry.epoch > owner.epoch && entry.slots.contains(slot))
    }

    /// Whether the slot's owner lacks this confirmed write.
    fn lacks_write(&self, owner: &Node, slot: u16, write: &ConfirmedWrite) -> bool {
        // If the owner was promoted before it had replicated up to the write's position, it lacks the write.
        // Its counter cannot show that, because later writes may have raised it to the same value.
        if let (Some(branch), Some(at)) = (&owner.write_history.branch, &write.position)
            && branch.id == at.id
            && branch.offset < at.offset
        {
            return true;
        }
        match owner.open_slots.get(&slot) {
            // The slot is migrating away key by key, and its counter has already moved to the target.
            Some((true, target)) if !owner.data.contains_key(&slot) => self
                .valkey
                .nodes
                .get(target)
                .is_some_and(|target| target.data.get(&slot) < Some(&write.value)),
            _ => owner.data.get(&slot) < Some(&write.value),
        }
    }

    /// Stops expecting the writes that a long-serving primary lacks, once the user has accepted their loss and the
    /// status reports it.
    fn accept_reported_losses(&mut self) {
        if self.resource.accept_loss.is_empty() {
            return;
        }
        let Some(loss) = self.resource.status.as_ref().and_then(|status| status.last_loss.as_ref()) else {
            return;
        };
        let guarantees = &mut self.checks.guarantees;
        let is_accepted = |slot: &u16, branch: &mut StaleBranch| {
            branch.served_until - branch.since >= ticks(KEEP_STALE_PRIMARY_AFTER_MS)
                && loss.time.0.as_second() >= branch.since * TICK_MS / 1000
                && loss.slots.parse().is_ok_and(|slots: Slots| slots.contains(*slot))
        };
        for (slot, _) in guarantees.missing.extract_if(.., is_accepted) {
            guarantees.confirmed.remove(&slot);
        }
    }

    /// Records a write that `WAITAOF` has confirmed, and returns whether it is newly confirmed. It is a
    /// violation to confirm a write in a replication stream that lacks earlier confirmed writes.
    pub(crate) fn record_confirmed_write(&mut self, slot: u16, value: u64, position: StreamPosition) -> bool {
        let guarantees = &mut self.checks.guarantees;
        if guarantees.missing.get(&slot).is_some_and(|branch| branch.streams.contains(&position.id)) {
            let why =
                format!("WAITAOF: confirms on {}, which lacks confirmed writes to slot {slot}", position.id);
            self.checks.record_violation(self.now, why);
            return false;
        }
        let previous_value = guarantees.confirmed.get(&slot).map_or(0, |write| write.value);
        // A lower value shows that the counter has started over since a purge.
        let follows_purge = value < previous_value && self.clients.just_purged.remove(&slot);
        if value <= previous_value && !follows_purge {
            return false;
        }
        guarantees.confirmed.insert(slot, ConfirmedWrite { value, position: Some(position) });
        self.tally.increment_by(tally::CONFIRMED, value.saturating_sub(previous_value));
        true
    }

    /// Records a violation for a confirmed write that can only be restored with a replaced backup encryption
    /// key, unless the operator has not had time to react to the new key.
    pub(crate) fn check_confirmation_with_old_key(&mut self) {
        if self.checks.guarantees.key_reaction_ticks > ticks(KEY_REACTION_MS) {
            self.checks
                .record_violation(self.now, "WAITAOF: confirms a write that needs a replaced key".to_owned());
        }
    }

    /// Checks that a refill contains every confirmed write. `stream_by_slot` maps each slot to the
    /// replication stream that its counter came from.
    pub(crate) fn check_refill(
        &mut self,
        slots: &Slots,
        loaded: &Counters,
        stream_by_slot: &BTreeMap<u16, String>,
    ) {
        let guarantees = &mut self.checks.guarantees;
        for (slot, write) in &mut guarantees.confirmed {
            if !slots.contains(*slot) || self.clients.just_purged.contains(slot) {
                continue;
            }
            let is_stale = match (guarantees.missing.remove(slot), stream_by_slot.get(slot)) {
                (Some(branch), Some(stream)) => branch.streams.contains(stream),
                _ => false,
            };
            if is_stale || loaded.get(slot) < Some(&write.value) {
                let why =
                    format!("WAITAOF: a refill lacks the confirmed write {} to slot {slot}", write.value);
                return self.checks.record_violation(self.now, why);
            }
            write.position = None;
        }
    }

    /// Checks that, with `Refill`, no shard starts empty once the status has listed a backup.
    pub(crate) fn check_empty_start(&mut self, slots: &Slots) {
        let refills = self.resource.desired.backup.as_ref().is_some_and(|backup| backup.refills);
        if refills && self.checks.guarantees.has_listed_backup {
            self.checks.record_violation(
                self.now,
                format!("Refill: slots {slots} start empty, although the status knew a backup"),
            );
        }
    }

    /// Checks that a node that gets lost slots without any keys is closed until they are loaded.
    pub(crate) fn check_receiver_of_lost_slots(&mut self, id: &NodeId, slots: &Slots) {
        let node = &self.valkey.nodes[id];
        if !node.is_closed() && !node.data.keys().any(|slot| slots.contains(*slot)) {
            self.check_empty_start(slots);
        }
    }

    /// Returns an error if confirmed writes are still missing at the end of a run.
    pub(crate) fn unrecovered_write(&self) -> Option<String> {
        let (slot, branch) = self.checks.guarantees.missing.first_key_value()?;
        Some(format!(
            "WAITAOF: {:?} lack confirmed writes to slot {slot}, without a refill or a report",
            branch.streams
        ))
    }

    /// Whether the cluster is healthy and has at least three primaries, all on different workers, and no zone has most
    /// of them.
    pub(crate) fn is_protected_by_majority(&self) -> bool {
        let workers: BTreeSet<_> = self.slot_owners().map(|node| &node.worker).collect();
        let is_reachable = |node: &Node| self.processes.iter().all(|process| self.can_query(process, node));
        let in_domain = |domain| workers.iter().filter(|worker| self.domain(worker) == domain).count();
        workers.len() >= 3
            && workers.iter().all(|worker| 2 * in_domain(self.domain(worker)) <= workers.len())
            && workers.len() == self.slot_owners().count()
            && self.is_settled()
            && self.has_acting_leader()
            && self.valkey.nodes.values().all(is_reachable)
    }

    /// Checks that, with `Safe`, no primary that reaches a majority rejects writes while the operator is
    /// stopped. Applies only if `is_protected_by_majority` held when the operator stopped.
    fn outage_without_operator(&self) -> Option<String> {
        if !self.checks.guarantees.must_serve_without_operator
            || self.resource.desired.failover.mode != FailoverMode::Safe
        {
            return None;
        }
        let could_serve = |node: &&Node| !node.is_blocked() && self.valkey.reaches_majority(&node.id);
        let stopped = self.slot_owners().filter(could_serve).find(|node| node.lacks_replicas(self.now))?;
        Some(format!("Safe: {} answers NOREPLICAS while no operator runs", stopped.id))
    }
}
