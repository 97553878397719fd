//! Applies a script's backup and restore actions.

use valkey_cluster_operator::model::transfer::{
    BackupChoice, BackupSettings, Consistency, Follow, KeyFilter, LATEST, PodSettings, RdbFiles,
    RestoreGuards, RestoreSettings, Retention, Server, Storage, TransferKind, TransferResult, Work,
};

use crate::sim::faults::worker;
use crate::sim::run::script::TransferAction;
use crate::sim::state::transfers::TransferWorld;
use crate::sim::world::World;

impl World {
    /// Returns the currently configured backup storage.
    pub(super) fn storage(&self) -> Storage {
        let path = match self.transfers.storage_moves {
            0 => "default/c".to_owned(),
            storage_moves => format!("moved-{storage_moves}/c"),
        };
        Storage { key_secret: Some("backup-key".to_owned()), ..Storage::on_volume("backups", &path) }
    }

    /// Points `spec.backup` at a new, empty storage path.
    fn move_storage(&mut self) {
        self.transfers.storage_moves += 1;
        let storage = self.storage();
        if let Some(backup) = &mut self.resource.desired.backup {
            backup.storage = storage;
            self.resource.desired.generation += 1;
        }
    }

    pub(crate) fn apply_transfer_action(&mut self, action: TransferAction) {
        let storage = self.storage();
        match action {
            TransferAction::MoveStorage => self.move_storage(),
            TransferAction::ReplaceKey => {
                self.transfers.key += 1;
                self.transfers.oldest_key = self.transfers.key;
                self.transfers.key_secret_version += 1;
                self.checks.guarantees.key_reaction_ticks = 0;
            }
            TransferAction::ReturnKeys => {
                self.transfers.key_secret_version += u32::from(self.transfers.oldest_key > 0);
                self.transfers.oldest_key = 0;
            }
            TransferAction::PlaceJournal(w) => self.transfers.journal.preferred_worker = Some(worker(w)),
            TransferAction::BackUp | TransferAction::BackUpContinuously => {
                let desired = &mut self.resource.desired;
                let previous_interval = desired.backup.as_ref().map(|backup| backup.journal_interval_ms);
                // A plain `BackUp` leaves an existing continuous backup enabled.
                let journal_interval_ms = (action == TransferAction::BackUpContinuously)
                    .then_some(1000)
                    .or(previous_interval.flatten());
                desired.generation += i64::from(previous_interval != Some(journal_interval_ms));
                desired.backup = Some(BackupSettings {
                    storage,
                    schedule: None,
                    keep: Retention::new(1, 0),
                    verifies: true,
                    consistency: Consistency::Shard,
                    refills: true,
                    journal_interval_ms,
                    pod: PodSettings::default(),
                });
                self.transfers.request = Some(self.now.to_string());
            }
            TransferAction::Verify => self.transfers.verification = Some(format!("{LATEST} {}", self.now)),
            TransferAction::Damage => {
                let folder = self.transfers.folder_mut(&storage);
                folder.damaged.extend(folder.catalog.newest_first().next().map(|newest| newest.name.clone()));
            }
            TransferAction::Restore(shards) => {
                let work =
                    Work::Restore { storage, choice: self.user_backup_choice(), may_be_missing: false };
                self.recreate_cluster(shards, work, Follow::Off);
            }
            TransferAction::Recreate => {
                let work = Work::Restore { storage, choice: BackupChoice::Predecessor, may_be_missing: true };
                self.recreate_cluster(self.resource.desired.shards, work, Follow::Off);
            }
            TransferAction::LoadFiles(shards) => {
                let (patterns, filter) = (vec!["*.rdb".to_owned()], KeyFilter::default());
                self.recreate_cluster(
                    shards,
                    Work::LoadFiles(RdbFiles { storage, patterns, filter }),
                    Follow::Off,
                );
            }
            TransferAction::Import(shards) => {
                self.recreate_cluster(shards, Work::Import(Server::default()), Follow::On);
                self.transfers.source_has_writers = true;
            }
            TransferAction::Rewind(seconds) => {
                self.request_rewind(self.moment().plus_ms(-1000 * i64::from(seconds)));
            }
            TransferAction::UndoRewind => self.undo_rewind(),
            TransferAction::StopWriters => self.transfers.source_has_writers = false,
            TransferAction::CutOver => {
                let desired = &mut self.resource.desired;
                desired.generation += 1;
                desired.restore.iter_mut().for_each(|restore| restore.follow = Follow::Off);
            }
            TransferAction::StorageUp(is_up) => self.transfers.is_storage_down = !is_up,
            TransferAction::Kill | TransferAction::KillJournal => {
                let is_hit = |kind: &TransferKind| {
                    action == TransferAction::Kill || matches!(kind, TransferKind::Journal(_))
                };
                for kind in super::KINDS.into_iter().filter(is_hit) {
                    self.end_transfer(kind, TransferResult::Failed("its Pod was killed".to_owned()));
                }
            }
        }
    }

    /// Deletes the cluster and recreates it on healthy workers, with `spec.restore` and this number of
    /// shards. `work` says what to load. The stored backups and the encryption keys are kept.
    fn recreate_cluster(&mut self, shards: u16, work: Work, follow: Follow) {
        let fresh = World::new(&self.start, std::mem::take(&mut self.trace));
        let old = std::mem::replace(self, fresh);
        (self.now, self.rng, self.tally, self.mutant) = (old.now, old.rng, old.tally, old.mutant);
        (self.event_ticks, self.advice_follower, self.initial_capacity) =
            (old.event_ticks, old.advice_follower, old.initial_capacity);
        (self.valkey.load, self.valkey.demand) = (old.valkey.load, old.valkey.demand);
        self.valkey.clock_ms = old.valkey.clock_ms;
        self.resource.desired = old.resource.desired;
        self.resource.desired.shards = shards;
        self.resource.desired.restore = Some(RestoreSettings {
            work,
            follow,
            pod: PodSettings::default(),
            guards: RestoreGuards::default(),
        });
        let TransferWorld { mut folders, storage_moves, key, oldest_key, deleted_clusters, .. } =
            old.transfers;
        for folder in folders.values_mut() {
            folder.backup_history.clear();
            folder.segments.clear();
        }
        self.transfers = TransferWorld {
            folders,
            storage_moves,
            key,
            oldest_key,
            deleted_clusters: deleted_clusters + 1,
            is_restore_pending: true,
            ..TransferWorld::default()
        };
    }
}
