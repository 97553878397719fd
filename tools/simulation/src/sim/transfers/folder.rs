//! The storage of the backups. The lineages, the retention and the choice of a backup are those of the
//! real Pod.

use valkey_cluster_operator::model::ClusterKey;
use valkey_cluster_operator::model::transfer::catalog::{self, Clocks, Lineage};
use valkey_cluster_operator::model::transfer::{BackedUp, BackupChoice, LATEST, Retention, Task, Verified};

use crate::sim::state::transfers::Backup;
use crate::sim::world::World;

impl World {
    /// Returns the present cluster as its manifests name it.
    pub(super) fn maker(&self) -> ClusterKey {
        ClusterKey {
            uid: self.transfers.folder.deleted_clusters.to_string(),
            ..self.resource.desired.key.clone()
        }
    }

    /// Stores a new backup, and deletes those that have expired.
    pub(super) fn store_backup(&mut self, task: &Task, keep: &Retention, data: Backup) -> BackedUp {
        let (cluster, now, name) = (self.maker(), self.moment(), format!("backup-{}", self.now));
        let backup = catalog::Backup {
            name: name.clone(),
            cluster: cluster.clone(),
            started_at: task.order.at,
            finished_at: now,
            stored_at: now,
            keys: data.counters.len() as u64,
            bytes: data.bytes.sum(&task.slots),
            key_id: None,
            lineage: Lineage::default(),
            journal: self.journal_start(task),
        };
        let folder = &mut self.transfers.folder;
        // Shards here have too few keys for the comparison, so only what the operator knows counts.
        let (lineage, _) = folder.catalog.add(backup, &task.origin, false, &keep.released);
        folder.data.insert(name.clone(), data);
        folder.made.push((name, now));
        for name in folder.catalog.expired(&cluster, keep, Clocks { pod: now, operator: now, storage: now }) {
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
        self.check_backup_before_loss();
        result
    }

    /// It is a violation if the backup that the status names for a loss is deleted, or if the status names
    /// none although there was one.
    fn check_backup_before_loss(&mut self) {
        let Some(status) = &self.resource.status else { return };
        let (Some(loss), folder) = (&status.last_loss, &self.transfers.folder) else { return };
        let lost_at_ms = loss.time.0.as_millisecond();
        let kept = folder.made.iter().filter(|(name, _)| folder.data.contains_key(name));
        let had_one = folder.made.iter().any(|(_, at)| at.0 < lost_at_ms);
        // The status has whole seconds.
        let has_one = kept.into_iter().any(|(_, at)| at.0 < lost_at_ms + 1000);
        let has_named = loss.backup.as_ref().is_none_or(|name| folder.data.contains_key(name));
        if (had_one && !has_one) || !has_named {
            self.watch.broken(self.now, "the last backup from before a loss was deleted".to_owned());
        }
    }

    /// Returns the name and the data of the chosen backup, if there is one.
    pub(super) fn chosen_backup(
        &self,
        task: &Task,
        choice: &BackupChoice,
    ) -> Result<Option<(String, Backup)>, String> {
        let (cluster, folder) = (self.maker(), &self.transfers.folder);
        let chosen = match choice {
            BackupChoice::Named(name) => folder.catalog.find(name),
            BackupChoice::Latest => folder.catalog.latest(&cluster, false)?,
            BackupChoice::LatestOfAny => folder.catalog.latest(&cluster, true)?,
            BackupChoice::At(..) => return Err("users here restore no point in time".to_owned()),
            BackupChoice::LatestOwn => {
                folder.catalog.refill_candidates(&cluster, &task.origin).first().copied()
            }
        };
        Ok(chosen.and_then(|backup| Some((backup.name.clone(), folder.data.get(&backup.name)?.clone()))))
    }

    /// Returns what a user writes into `spec.restore`: `latest`, or the newest name if that would stop.
    pub(super) fn choice_of_user(&self) -> BackupChoice {
        let catalog = &self.transfers.folder.catalog;
        match (catalog.latest(&self.maker(), false), catalog.newest_first().next()) {
            (Err(_), Some(newest)) => BackupChoice::Named(newest.name.clone()),
            _ => BackupChoice::Latest,
        }
    }

    pub(super) fn verify_backup(&self, name: &str) -> Result<Verified, String> {
        let mut all = self.transfers.folder.catalog.newest_first();
        let backup =
            all.find(|backup| name == LATEST || backup.name == name).ok_or("there is no such backup")?;
        Ok(Verified { name: backup.name.clone(), keys: backup.keys, ..Verified::default() })
    }
}
