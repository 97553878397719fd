//! Decides whether a new backup continues the current [lineage](super) or starts a new one.

use std::collections::BTreeSet;

use super::{Backup, Catalog, Ledger, Lineage};
use crate::model::balance::PerSlot;
use crate::model::ids::ClusterKey;
use crate::model::slots::Slots;
use crate::model::transfer::origin::{LineageCause, Origin};

/// The minimum key count for detecting data loss. A smaller shard may become empty in normal use, for
/// example if it only holds a few queues.
const MIN_KEYS_FOR_LOSS_DETECTION: u64 = 100;

/// A summary of a backup's contents, for comparison with other backups.
#[derive(Clone, Debug)]
pub struct ContentSummary {
    /// Each shard's slots and key count.
    pub shards: Vec<(Slots, u64)>,
    /// The total size of the keys and values in each slot, in bytes.
    pub bytes: PerSlot,
}

impl ContentSummary {
    /// Whether any shard's slots have lost more than 90% of their data since an earlier backup.
    ///
    /// This catches losses that the operator does not know about, such as a `FLUSHALL` or a loss that it had no
    /// time to record. More than half of the shard's keys must be gone too, so that deleting one large key does not
    /// count.
    pub fn has_lost_keys_of(&self, before: &Self) -> bool {
        before.shards.iter().filter(|(_, keys)| *keys >= MIN_KEYS_FOR_LOSS_DETECTION).any(|(slots, keys)| {
            let missing_keys = match self.shards.iter().find(|(own_slots, _)| own_slots == slots) {
                Some((_, remaining_keys)) => keys.saturating_sub(*remaining_keys),
                None => before.keys().saturating_sub(self.keys()),
            };
            self.bytes.sum(slots) < before.bytes.sum(slots) / 10 && missing_keys > keys / 2
        })
    }

    fn keys(&self) -> u64 {
        self.shards.iter().map(|(_, keys)| *keys).fold(0, u64::saturating_add)
    }
}

/// Like [`ContentSummary::has_lost_keys_of`], but compares only the total key counts of two backups.
pub(super) fn has_lost_most_keys(before: u64, after: u64) -> bool {
    before >= MIN_KEYS_FOR_LOSS_DETECTION && after < before / 10
}

impl Catalog {
    /// Returns the baseline for the cluster's next backup: its newest backup or, if there is none, the backup that
    /// it was restored from. Returns `None` if data was lost for good or replaced since, or if the restored backup came
    /// from a cluster with another name.
    pub fn predecessor(&self, cluster: &ClusterKey, origin: &Origin) -> Option<&Backup> {
        match self.newest_made_by(cluster) {
            Some(own) if own.has_recorded_lineage() => Some(own)
                .filter(|own| own.lineage.origin == origin.mark || origin.cause == LineageCause::Refilled),
            Some(own) => Some(own).filter(|own| self.is_after_loss(own, origin)),
            None if origin.cause == LineageCause::Restored => {
                self.find(origin.source.as_ref()?).filter(|source| source.is_from_cluster_named(cluster))
            }
            None => None,
        }
    }

    /// Adds a new backup, and returns the lineage and ledger for its manifest.
    ///
    /// `has_lost_keys` is the result of comparing the backup with its [predecessor](Self::predecessor). `released`
    /// names the backups that the spec allows to expire even if they are the last of their lineage.
    pub fn add(
        &mut self,
        mut backup: Backup,
        origin: &Origin,
        has_lost_keys: bool,
        released: &BTreeSet<String>,
    ) -> (Lineage, Ledger) {
        self.split_at_loss(&backup.cluster, origin);
        let sequence =
            self.newest_first().next().map_or(0, |newest| newest.lineage.sequence).saturating_add(1);
        let first_sequence =
            self.newest_made_by(&backup.cluster).map_or(sequence, |own| own.lineage.first_sequence);
        let mut lineage = Lineage {
            id: backup.name.clone(),
            cause: origin.cause,
            origin: origin.mark.clone(),
            sequence,
            first_sequence,
        };
        match self.predecessor(&backup.cluster, origin).cloned() {
            Some(_) if has_lost_keys => lineage.cause = LineageCause::KeysVanished,
            Some(own) if origin.cause == LineageCause::Refilled && own.lineage.origin != origin.mark => {}
            Some(own) if own.is_made_by(&backup.cluster) => {
                lineage.cause = own.lineage.cause;
                lineage.id = own.lineage.id;
            }
            Some(source) => self.ledger.mark_continued(&source.lineage.id, source.position(), sequence),
            None => {}
        }
        for old in self.backups.iter().filter(|old| released.contains(&old.name)) {
            self.ledger.mark_released(&old.lineage.id, old.position());
        }
        self.forget_deleted_backups();
        backup.lineage = lineage.clone();
        self.backups.push(backup);
        (lineage, self.ledger.clone())
    }

    /// Moves backups that may already be affected by a newly recorded loss into their own lineage. These backups
    /// were either running during the loss, or made after it by an earlier operator release, which recorded no
    /// lineages.
    fn split_at_loss(&mut self, cluster: &ClusterKey, origin: &Origin) {
        let Some(newest) = self.newest_made_by(cluster) else { return };
        if newest.has_recorded_lineage() && newest.lineage.origin == origin.mark {
            return;
        }
        let lineage_backups = || self.backups.iter().filter(|backup| backup.lineage.id == newest.lineage.id);
        let Some(last_good) = lineage_backups().rfind(|backup| !self.is_after_loss(backup, origin)) else {
            return;
        };
        let after_loss = lineage_backups().filter(|backup| backup.position() > last_good.position());
        let after_loss: Vec<String> = after_loss.map(|backup| backup.name.clone()).collect();
        let Some(id) = after_loss.first() else { return };
        for backup in self.backups.iter_mut().filter(|backup| after_loss.contains(&backup.name)) {
            (backup.lineage.id, backup.lineage.cause) = (id.clone(), origin.cause);
            self.ledger.assigned.insert(backup.name.clone(), id.clone());
        }
    }

    /// Whether the backup is newer than the cluster's last data loss, or there was no loss. Timestamps
    /// are only compared if the status names no backup from before the loss.
    fn is_after_loss(&self, backup: &Backup, origin: &Origin) -> bool {
        match origin.last_good.as_ref().and_then(|name| self.find(name)) {
            Some(last_good) => backup.position() > last_good.position(),
            None => origin.lost_at.is_none_or(|lost_at| backup.finished_at > lost_at),
        }
    }

    fn forget_deleted_backups(&mut self) {
        let names: BTreeSet<&String> = self.backups.iter().map(|backup| &backup.name).collect();
        let lineages: BTreeSet<&String> = self.backups.iter().map(|backup| &backup.lineage.id).collect();
        self.ledger.assigned.retain(|name, _| names.contains(name));
        self.ledger.continued.retain(|id, _| lineages.contains(id));
        self.ledger.released.retain(|id, _| lineages.contains(id));
    }
}
