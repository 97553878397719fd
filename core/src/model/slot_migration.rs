//! Slot migrations and memory usage, as reported by the nodes.

use std::collections::BTreeMap;

use super::ids::NodeId;
use super::resident::Resident;
use super::slots::Slots;

/// Slots in a key-by-key migration, which `CLUSTER NODES` shows as `[slot->-id]` or `[slot-<-id]`. This is the only
/// kind of migration before Valkey 9.0.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OpenSlots {
    /// Slots migrating away from this node, by target.
    pub outgoing: BTreeMap<NodeId, Slots>,
    /// Slots migrating to this node, by source.
    pub incoming: BTreeMap<NodeId, Slots>,
}

impl OpenSlots {
    /// Returns all slots in a key-by-key migration.
    pub fn all(&self) -> Slots {
        self.outgoing.values().chain(self.incoming.values()).fold(Slots::none(), |all, slots| all.or(slots))
    }

    /// Whether no slot is in a key-by-key migration.
    pub fn is_empty(&self) -> bool {
        self.outgoing.is_empty() && self.incoming.is_empty()
    }
}

/// A slot migration by `CLUSTER MIGRATESLOTS` (Valkey 9.0 and later), as its source or target
/// reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotMigration {
    /// Whether the reporting node is the target.
    pub incoming: bool,
    /// The slots being migrated.
    pub slots: Slots,
    /// The node at the other end; `None` on a replica of the target, which does not have this
    /// information.
    pub other: Option<NodeId>,
    /// Stage of the migration.
    pub state: MigrationState,
    /// Error message of a failed migration.
    pub message: String,
    /// Milliseconds since the last progress, measured by the node with one-second resolution.
    pub age_ms: i64,
}

impl SlotMigration {
    /// Whether the migration failed for lack of memory. Valkey only says so in its error message.
    pub fn is_out_of_memory(&self) -> bool {
        self.message.contains("OOM") || self.message.contains("memory")
    }
}

/// Stage of a slot migration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MigrationState {
    /// The migration is queued or running.
    Running,
    /// The target owns the slots.
    Done,
    /// The migration failed or was cancelled. The source still owns the slots.
    Failed,
}

/// A node's memory usage and data statistics. Sizes are in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Memory {
    /// Memory that counts towards `maxmemory`, excluding the replication backlog and buffers.
    pub used: u64,
    /// Size of keys and values.
    pub data: u64,
    /// `maxmemory`; 0 means no limit.
    pub limit: u64,
    /// Whether the `maxmemory-policy` can evict keys to free memory.
    pub evicts: bool,
    /// Whether the policy evicts only keys with a TTL (`volatile-*`).
    pub evicts_only_expiring: bool,
    /// The percentage of keys that have a TTL, rounded down.
    pub expiring_percent: u8,
    /// Number of writes rejected with an OOM error since startup.
    pub refused: u64,
    /// Number of databases up to and including the last non-empty database.
    pub databases: u32,
    /// Number of function libraries.
    pub libraries: u64,
    /// The memory that counts towards the container's limit.
    pub resident: Resident,
}

impl Memory {
    /// Whether the `maxmemory-policy` is any but `noeviction`, even if no key can be evicted right now.
    pub fn has_eviction_policy(&self) -> bool {
        self.evicts || self.evicts_only_expiring
    }

    /// Whether the node rejects writes because its memory is full.
    ///
    /// Client buffers count towards the limit and fluctuate constantly, so a node just below the limit would soon
    /// reject writes again. It therefore counts as full until 10% is free if `was_full` is set, or until 5% is free
    /// if it has ever rejected a write.
    pub fn is_full(&self, was_full: bool) -> bool {
        let uses_at_least = |percent: u64| self.used / percent >= self.limit / 100;
        let is_nearly_full = (was_full && uses_at_least(90)) || (self.refused > 0 && uses_at_least(95));
        self.limit > 0 && !self.evicts && (self.used >= self.limit || is_nearly_full)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stays_full_until_ten_percent_free() {
        let memory_using = |used| Memory { used, limit: 1_000_000, ..Memory::default() };
        assert!(memory_using(1_000_000).is_full(false) && !memory_using(990_000).is_full(false));
        assert!(memory_using(910_000).is_full(true) && !memory_using(890_000).is_full(true));
        assert!(Memory { refused: 1, ..memory_using(960_000) }.is_full(false));
        assert!(!Memory { refused: 1, ..memory_using(940_000) }.is_full(false));
        assert!(!Memory { evicts: true, ..memory_using(1_000_000) }.is_full(true));
        assert!(!Memory { limit: 0, ..memory_using(1_000_000) }.is_full(true));
    }
}
