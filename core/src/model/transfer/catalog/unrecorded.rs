//! Infers [lineages](super) for backups from the earliest releases, whose manifests do not record any.
//!
//! The names of these backups sort chronologically, and their key counts are the only evidence of data loss between
//! them. The next manifest records the inferred lineages, so that deleting a backup does not change them.

use super::succession::has_lost_most_keys;
use super::{Backup, Catalog};

impl Catalog {
    /// Assigns a sequence number to backups made by an earlier release after an operator rollback. Such
    /// backups are missing from the ledger even though they started after the newest numbered backup.
    pub(super) fn number_post_rollback_backups(&mut self) {
        let newest = self
            .backups
            .iter()
            .filter(|backup| backup.has_recorded_lineage())
            .max_by_key(|backup| backup.lineage.sequence);
        let Some((sequence, started_at)) = newest.map(|newest| (newest.lineage.sequence, newest.started_at))
        else {
            return;
        };
        for backup in &mut self.backups {
            if !backup.has_recorded_lineage()
                && !self.ledger.assigned.contains_key(&backup.name)
                && backup.started_at > started_at
            {
                backup.lineage.sequence = sequence.saturating_add(1);
            }
        }
    }

    pub(super) fn assign_unrecorded_backups(&mut self) {
        for index in 0..self.backups.len() {
            let (earlier, rest) = self.backups.split_at_mut(index);
            let Some(backup) = rest.first_mut().filter(|backup| backup.lineage.id.is_empty()) else {
                continue;
            };
            let own_previous = earlier.iter().rev().find(|before| before.is_made_by(&backup.cluster));
            backup.lineage.id = match own_previous {
                Some(before) if !has_lost_most_keys(before.keys, backup.keys) => before.lineage.id.clone(),
                _ => backup.name.clone(),
            };
            self.ledger.assigned.insert(backup.name.clone(), backup.lineage.id.clone());
            let same_name_backup =
                earlier.iter().rev().find(|before| before.is_from_cluster_named(&backup.cluster));
            if let Some(source) =
                same_name_backup.filter(|source| own_previous.is_none() && looks_restored(backup, source))
            {
                self.ledger.mark_continued(&source.lineage.id, source.position(), backup.lineage.sequence);
            }
        }
    }
}

/// Whether a cluster appears to have been restored from `source`: its first backup has at least 90% as many keys.
fn looks_restored(first: &Backup, source: &Backup) -> bool {
    first.keys >= source.keys - source.keys / 10
}
