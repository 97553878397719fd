//! Checks that a stalled slot migration is rolled back and does not block other work.

use crate::sim::ticks;
use crate::sim::world::World;

/// Seconds for which a stalled slot may stay half-migrated.
const MAX_STALL_S: i64 = 20;

impl World {
    /// Returns an error if the slot with the oversized key has been half-migrated for too long although
    /// it could be rolled back.
    pub(crate) fn stalled_slot(&mut self) -> Option<String> {
        let slot = self.valkey.large_key.filter(|_| !self.valkey.has_large_slots)?;
        let is_open =
            self.valkey.nodes.values().any(|node| node.owns_slots() && node.open_slots.contains_key(&slot));
        self.checks.half_migrated_since =
            is_open.then(|| self.checks.half_migrated_since.unwrap_or(self.now));
        let open_for = self.now - self.checks.half_migrated_since?;
        (open_for > ticks(MAX_STALL_S * 1000)).then(|| format!("slot {slot} cannot move, and stays open"))
    }

    /// Puts a key that is too large to migrate in `slot`, or deletes it if `slot` is `None`. Scripts keep
    /// the key for longer than a backup or upgrade takes, so either must have finished by the time it is
    /// deleted.
    pub(crate) fn set_large_key(&mut self, slot: Option<u16>) {
        self.valkey.large_key = slot;
        if slot.is_some() {
            return;
        }
        if self.transfers.request.is_some()
            && self.transfers.folders.values().all(|folder| folder.data.is_empty())
        {
            self.checks.record_violation(self.now, "a stalled migration has held back a backup".to_owned());
        }
        let revision = Self::revision(&self.resource.desired);
        // The operator does not upgrade a shard that it is removing.
        let stays = |shard| self.resource.desired.wants(shard);
        if self.kube.pods.values().any(|object| stays(object.pod.shard) && object.pod.revision != revision) {
            self.checks.record_violation(self.now, "a stalled migration has held back an upgrade".to_owned());
        }
    }
}
