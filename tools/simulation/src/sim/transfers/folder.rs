//! Simulates backup storage, using the real code for lineages, retention and backup selection.

use valkey_cluster_operator::api::verification_status::VerificationResult;
use valkey_cluster_operator::model::ClusterKey;
use valkey_cluster_operator::model::transfer::catalog::{self, ClockReadings, Lineage};
use valkey_cluster_operator::model::transfer::{
    BackedUp, BackupChoice, LATEST, Retention, Storage, Task, Verified,
};

use crate::sim::state::transfers::{Backup, Folder};
use crate::sim::world::World;

impl World {
    /// Returns the key that identifies the current cluster in backup manifests.
    pub(super) fn cluster_key(&self) -> ClusterKey {
        ClusterKey { uid: self.transfers.deleted_clusters.to_string(), ..self.resource.desired.key.clone() }
    }

    /// Returns a task's storage. An import task has none, so it gets the configured backup storage, whose
    /// newest backup stands in for the source server's data.
    fn storage_of(&self, task: &Task) -> Storage {
        task.work.storage().cloned().unwrap_or_else(|| self.storage())
    }

    /// Returns the contents of a task's storage.
    pub(super) fn folder_of(&self, task: &Task) -> &Folder {
        self.transfers.folder(&self.storage_of(task))
    }

    /// Whether a backup or the journal segments after it were encrypted with a key that the Secret no
    /// longer contains.
    pub(super) fn needs_unknown_key(&self, folder: &Folder, name: &str) -> bool {
        let oldest_key = self.transfers.oldest_key;
        if folder.data[name].key < oldest_key {
            return true;
        }
        let Some(start) = folder.catalog.find(name).and_then(|backup| backup.journal.as_ref()) else {
            return false;
        };
        folder
            .segments
            .iter()
            .any(|s| s.key < oldest_key && s.header.bookmark.segment >= start.bookmark.segment)
    }

    /// Stores a new backup and deletes expired backups.
    pub(super) fn store_backup(&mut self, task: &Task, keep: &Retention, data: Backup) -> BackedUp {
        let (cluster, now, name) = (self.cluster_key(), self.moment(), format!("backup-{}", self.now));
        let backup = catalog::Backup {
            name: name.clone(),
            cluster: cluster.clone(),
            started_at: task.order.at,
            finished_at: now,
            stored_at: now,
            keys: data.counters.len() as u64,
            bytes: data.bytes.sum(&task.slots),
            key_id: Some(data.key.to_string()),
            lineage: Lineage::default(),
            journal: self.journal_start(task),
            provenance: task.provenance.clone(),
        };
        let storage = self.storage_of(task);
        let folder = self.transfers.folder_mut(&storage);
        // Simulated shards have too few keys to detect a loss by comparing key counts, so only losses
        // known to the operator start a new lineage.
        let (lineage, _) = folder.catalog.add(backup, &task.origin, false, &keep.released);
        folder.data.insert(name.clone(), data);
        folder.backup_history.push((name, now));
        for name in
            folder.catalog.expired(&cluster, keep, ClockReadings { pod: now, operator: now, storage: now })
        {
            folder.catalog.remove(&name);
            folder.data.remove(&name);
        }
        let recent = folder.catalog.newest_first().map(|backup| backup.entry(&cluster)).collect();
        let result = BackedUp {
            recent,
            lineage: lineage.id,
            held: folder.catalog.held(&cluster),
            ..BackedUp::default()
        };
        self.check_backup_before_loss(&storage);
        self.check_last_good_backup(&storage);
        result
    }

    /// Checks that retention keeps the backup that last passed its verification.
    fn check_last_good_backup(&mut self, storage: &Storage) {
        let last = self.resource.status.as_ref().and_then(|status| status.last_verification.as_ref());
        let passed = last.filter(|last| last.result == VerificationResult::Intact).map(|last| &last.backup);
        let folder = self.transfers.folder(storage);
        let mut deleted = folder.backup_history.iter().filter(|(name, _)| !folder.data.contains_key(name));
        if deleted.any(|(name, _)| Some(name) == passed) {
            self.checks.record_violation(self.now, "the last verified backup was deleted".to_owned());
        }
    }

    /// Checks that retention keeps a backup from before the last loss, if there was one, and the backup
    /// that `status.lastLoss` names.
    fn check_backup_before_loss(&mut self, storage: &Storage) {
        let Some(status) = &self.resource.status else { return };
        let (Some(loss), folder) = (&status.last_loss, self.transfers.folder(storage)) else { return };
        let lost_at_ms = loss.time.0.as_millisecond();
        let kept = folder.backup_history.iter().filter(|(name, _)| folder.data.contains_key(name));
        let was_backed_up_before_loss = folder.backup_history.iter().any(|(_, at)| at.0 < lost_at_ms);
        // Status timestamps are truncated to seconds.
        let keeps_pre_loss_backup = kept.into_iter().any(|(_, at)| at.0 < lost_at_ms + 1000);
        let has_named_backup = loss
            .backup
            .as_ref()
            .is_none_or(|name| self.transfers.folders.values().any(|any| any.data.contains_key(name)));
        if (was_backed_up_before_loss && !keeps_pre_loss_backup) || !has_named_backup {
            self.checks
                .record_violation(self.now, "the last backup from before a loss was deleted".to_owned());
        }
    }

    /// Returns the name and the data of the chosen backup, if there is one.
    pub(super) fn chosen_backup(
        &self,
        task: &Task,
        choice: &BackupChoice,
    ) -> Result<Option<(String, Backup)>, String> {
        let (cluster, folder) = (self.cluster_key(), self.folder_of(task));
        let chosen = match choice {
            BackupChoice::Named(name) | BackupChoice::NamedWithJournal(name) => folder.catalog.find(name),
            BackupChoice::Latest => folder.catalog.latest(&cluster, false)?,
            BackupChoice::LatestOfAny => folder.catalog.latest(&cluster, true)?,
            BackupChoice::Predecessor => folder.catalog.left_by_predecessor(&cluster, &task.provenance)?,
            BackupChoice::At(time, _) => folder.catalog.find(self.backup_at(folder, *time)?),
            BackupChoice::LatestOwn => {
                folder.catalog.refill_candidates(&cluster, &task.origin).first().copied()
            }
        };
        folder.catalog.check_rollback(&cluster, choice, &task.guards, |backup| backup.journal.is_some())?;
        if let Some(backup) = chosen {
            folder.catalog.check_exposure(backup, &task.guards)?;
        }
        Ok(chosen.and_then(|backup| Some((backup.name.clone(), folder.data.get(&backup.name)?.clone()))))
    }

    /// Returns the backup that a user would put in `spec.restore`: `latest`, or the newest backup's
    /// name if `latest` would be rejected.
    pub(super) fn user_backup_choice(&self) -> BackupChoice {
        let catalog = &self.transfers.folder(&self.storage()).catalog;
        match (catalog.latest(&self.cluster_key(), false), catalog.newest_first().next()) {
            (Err(_), Some(newest)) => BackupChoice::NamedWithJournal(newest.name.clone()),
            _ => BackupChoice::Latest,
        }
    }

    pub(super) fn verify_backup(&self, task: &Task, name: &str) -> Result<Verified, String> {
        let mut backups = self.folder_of(task).catalog.newest_first();
        let backup =
            backups.find(|backup| name == LATEST || backup.name == name).ok_or("there is no such backup")?;
        let damage =
            self.folder_of(task).damaged.contains(&backup.name).then(|| "a part was changed".to_owned());
        Ok(Verified { name: backup.name.clone(), keys: backup.keys, damage, ..Verified::default() })
    }
}
