//! What to take from a snapshot, and from the writes after it.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::slots::slot_of;

use super::modules::SourceModules;
use super::screen::Screen;

/// The names of keys, by database.
pub(crate) type KeySet = BTreeMap<u64, BTreeSet<Vec<u8>>>;

/// The part of a source that is loaded.
#[derive(Clone, Copy)]
pub(crate) struct Selection<'a> {
    /// The keys of these slots.
    pub(crate) slots: &'a Slots,
    /// Whether to take its function libraries, which all shards have.
    pub(crate) libraries: bool,
    /// Learns of the data of modules that belongs to no key.
    pub(crate) modules: &'a SourceModules,
    /// Keys that are left as they are.
    pub(crate) except: Option<&'a KeySet>,
    /// Checks each key, unless the source is a backup.
    pub(crate) screen: Option<&'a Screen<'a>>,
}

impl Selection<'_> {
    /// Returns the slot of a key that is to be taken. The screen may still leave it out.
    pub(super) fn slot_if_taken(&self, database: u64, key: &[u8]) -> Option<u16> {
        let is_excepted =
            self.except.and_then(|all| all.get(&database)).is_some_and(|names| names.contains(key));
        Some(slot_of(key)).filter(|slot| self.slots.contains(*slot) && !is_excepted)
    }

    /// Returns the database into which this one is loaded; `None` if it is left out.
    pub(crate) fn target_of(&self, database: u64) -> Option<u64> {
        self.screen.map_or(Some(database), |screen| screen.filter.target_of(database))
    }

    /// Returns the slot and the database into which a key is loaded; `None` if it is left out.
    pub(crate) fn place_of(&self, database: u64, key: &[u8]) -> Option<(u16, u64)> {
        let slot = self.slot_if_taken(database, key)?;
        match self.screen {
            Some(screen) => Some((slot, screen.filter.target_of_key(database, key)?)),
            None => Some((slot, database)),
        }
    }
}
