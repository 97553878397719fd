//! Selects the data to load from a snapshot and the writes that follow it.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::slots::slot_of;

use super::key_validator::KeyValidator;
use super::modules::SourceModules;

/// The names of keys, by database.
pub(crate) type KeySet = BTreeMap<u64, BTreeSet<Vec<u8>>>;

/// The part of a source that is loaded.
#[derive(Clone, Copy)]
pub(crate) struct Selection<'a> {
    /// The slots to load.
    pub(crate) slots: &'a Slots,
    /// Whether to load function libraries, which are the same on all shards.
    pub(crate) libraries: bool,
    /// Records skipped auxiliary module data.
    pub(crate) modules: &'a SourceModules,
    /// Existing keys that must not be overwritten.
    pub(crate) protected_keys: Option<&'a KeySet>,
    /// The validator that screens each key: it skips excluded keys and collects unloadable ones. `None` if
    /// the source is a backup.
    pub(crate) validator: Option<&'a KeyValidator<'a>>,
}

impl Selection<'_> {
    /// Returns the key's slot if that slot is being loaded and the key is not protected. `validator` may still
    /// exclude the key.
    pub(super) fn slot_if_selected(&self, database: u64, key: &[u8]) -> Option<u16> {
        let is_protected = self
            .protected_keys
            .and_then(|by_database| by_database.get(&database))
            .is_some_and(|names| names.contains(key));
        Some(slot_of(key)).filter(|slot| self.slots.contains(*slot) && !is_protected)
    }

    /// Maps a source database to its target database, or to `None` if it is excluded.
    pub(crate) fn target_of(&self, database: u64) -> Option<u64> {
        self.validator.map_or(Some(database), |validator| validator.filter.target_of(database))
    }

    /// Returns a key's target slot and database, or `None` if it is excluded.
    pub(crate) fn destination_of(&self, database: u64, key: &[u8]) -> Option<(u16, u64)> {
        let slot = self.slot_if_selected(database, key)?;
        match self.validator {
            Some(validator) => Some((slot, validator.filter.target_of_key(database, key)?)),
            None => Some((slot, database)),
        }
    }
}
