//! Loads a backup into closed shards, whose number need not be that of the backup.

use std::collections::BTreeMap;
use std::io;

use valkey_cluster_core::model::balance::PerSlot;
use valkey_cluster_core::model::transfer::{BackupChoice, Loaded, Task, TransferPhase};
use valkey_cluster_core::model::{Slots, Version};
use valkey_cluster_core::plan::algorithms::restore_layout::SourceData;
use valkey_cluster_core::protocol::rdb::{self, Reader};

use crate::archive::{Archive, BackupName, Manifest, ShardFile};
use crate::error::{Error, Result, with_attempts};
use crate::load::{LoadedShard, Needs, Selection, SourceModules, Targets, Writer, load_snapshot, summary_of};
use crate::node::Access;
use crate::parallel::map_parallel;
use crate::progress::Progress;

/// Snapshots that are read at the same time.
const STREAMS: usize = 4;
/// With a larger value, in bytes, one snapshot is read at a time. Each holds a whole value.
const LARGE_VALUE: u64 = 16 << 20;
/// How many names the error about a missing backup has.
const SUGGESTED: usize = 5;

/// Replaces the keys in the slots of the task with those of a backup. No key is loaded before the
/// whole backup was read once and found to fit.
///
/// # Errors
/// If the backup is missing or damaged, if the nodes cannot take it or need another slot layout for
/// it, or if one fails over four times.
pub fn restore(
    task: &Task,
    access: &Access,
    archive: &Archive,
    (choice, may_be_missing): (&BackupChoice, bool),
    progress: &Progress,
) -> Result<Loaded> {
    let Some((name, manifest)) = archive.find(choice, &task.cluster.uid)? else {
        // A wrong name must not pass for a first start.
        let is_wrong_name = matches!(choice, BackupChoice::Named(_)) && !archive.recent()?.is_empty();
        return if may_be_missing && !is_wrong_name {
            start_empty(task, access)
        } else {
            Err(missing_backup(archive, choice)?)
        };
    };
    tracing::info!(%name, "restoring");
    let modules = SourceModules::named(manifest.shards.iter().flat_map(|file| file.modules.clone()));
    let run = Run { task, access, archive, name: &name, manifest: &manifest, modules, progress };
    with_attempts(|| run.check_fit())?;
    run.verify()?;
    let mut loaded: Vec<LoadedShard> = Vec::new();
    with_attempts(|| {
        let left = loaded.iter().fold(task.slots.clone(), |left, shard| left.minus(&shard.slots));
        let (shards, failure) = run.load(&left)?;
        loaded.extend(shards);
        failure.map_or(Ok(()), Err)
    })?;
    Ok(summary_of(name.to_string(), &loaded, run.modules.warning()))
}

fn start_empty(task: &Task, access: &Access) -> Result<Loaded> {
    let shards = with_attempts(|| {
        let targets = Targets::find(task, access, &task.slots)?;
        targets.empty(task.slots.is_all())?;
        let (shards, failure) = targets.loaded_shards()?;
        failure.map_or(Ok(shards), Err)
    })?;
    let warning = Some("the storage has no backup, so that they start empty".to_owned());
    Ok(Loaded { warning, ..summary_of(String::new(), &shards, None) })
}

fn missing_backup(archive: &Archive, choice: &BackupChoice) -> Result<Error> {
    let others: Vec<String> =
        archive.recent()?.into_iter().take(SUGGESTED).map(|backup| backup.name).collect();
    Ok(Error::Refused(match choice {
        BackupChoice::Named(name) if !others.is_empty() => {
            format!("the storage has no backup {name}; the newest are {}", others.join(", "))
        }
        _ => "the storage has no backup in this path; correct storage.path, or set ifMissing to StartEmpty"
            .to_owned(),
    }))
}

/// One backup that is being restored.
struct Run<'a> {
    task: &'a Task,
    access: &'a Access,
    archive: &'a Archive,
    name: &'a BackupName,
    manifest: &'a Manifest,
    modules: SourceModules,
    progress: &'a Progress,
}

impl Run<'_> {
    fn files_with(&self, slots: &Slots) -> Vec<&ShardFile> {
        self.manifest.shards.iter().filter(|file| file.slots_with_keys().overlaps(slots)).collect()
    }

    fn check_fit(&self) -> Result<()> {
        let files = self.files_with(&self.task.slots);
        files.iter().try_for_each(|file| rdb::check_version(file.rdb_version))?;
        let owners = files.iter().filter(|file| file.slots.overlaps(&self.task.slots));
        let needs = Needs {
            version: files.iter().filter_map(|file| file.server_version.parse::<Version>().ok()).max(),
            databases: files.iter().map(|file| file.databases).max().unwrap_or(0),
            data: SourceData {
                bytes: memory_by_slot(&files),
                shards: owners.map(|file| file.slots.clone()).collect(),
                largest_value: files.iter().map(|file| file.largest_value).max().unwrap_or(0),
            },
        };
        let targets = Targets::find(self.task, self.access, &self.task.slots)?;
        targets.check(self.task, &needs)?;
        let mut types = files.iter().flat_map(|file| &file.module_types);
        types.try_for_each(|name| self.modules.check_type(&targets, name))
    }

    fn verify(&self) -> Result<()> {
        let files = self.files_with(&self.task.slots);
        self.progress.begin(TransferPhase::Verifying, count_keys(&files));
        let verified = map_parallel(files, STREAMS, |file, stop| {
            let share = file.keys / file.stored.parts.max(1);
            self.archive
                .open_parts(self.name, self.manifest, file)?
                .verify(stop, || self.progress.add_keys(share))
        });
        verified.map(drop)
    }

    /// Loads these slots. Returns the shards that are complete, and why the others are not.
    fn load(&self, slots: &Slots) -> Result<(Vec<LoadedShard>, Option<Error>)> {
        let (targets, files) = (Targets::find(self.task, self.access, slots)?, self.files_with(slots));
        targets.empty(self.takes_libraries())?;
        self.progress.begin(TransferPhase::Copying, count_keys(&files));
        // The keys of the owner of a slot come last, and replace those of its target.
        self.load_files(&targets, &files, |file| file.imported_slots.and(slots))?;
        self.load_files(&targets, &files, |file| file.slots.and(slots))?;
        targets.loaded_shards()
    }

    /// Loads some slots of each file.
    fn load_files(
        &self,
        targets: &Targets<'_>,
        files: &[&ShardFile],
        slots_of: impl Fn(&ShardFile) -> Slots + Sync,
    ) -> Result<()> {
        let files: Vec<&ShardFile> =
            files.iter().copied().filter(|file| !slots_of(file).is_empty()).collect();
        let has_large_value = files.iter().any(|file| file.largest_value > LARGE_VALUE);
        let streams = if has_large_value { 1 } else { STREAMS.min(files.len()) };
        let loaded = map_parallel(files, streams, |file, stop| {
            let selection = Selection {
                slots: &slots_of(file),
                libraries: self.takes_libraries(),
                modules: &self.modules,
            };
            let mut writer = Writer::new(targets, streams, false);
            self.archive.open_parts(self.name, self.manifest, file)?.load(|stream| {
                let mut reader = Reader::new(stream, io::sink())?;
                load_snapshot(&mut reader, &selection, &mut writer, (self.progress, stop))
            })?;
            writer.finish()
        });
        loaded.map(drop)
    }

    /// In a refill, the operator copies the present function libraries from the other shards.
    fn takes_libraries(&self) -> bool {
        self.task.slots.is_all()
    }
}

/// Estimates the memory of each slot, in bytes. A partly migrated slot has keys in two files.
fn memory_by_slot(files: &[&ShardFile]) -> PerSlot {
    let mut sums: BTreeMap<u16, u64> = BTreeMap::new();
    for (slot, bytes) in files.iter().flat_map(|file| file.memory_by_slot()) {
        let sum = sums.entry(slot).or_default();
        *sum = sum.saturating_add(bytes);
    }
    sums.into_iter().collect()
}

fn count_keys(files: &[&ShardFile]) -> u64 {
    files.iter().map(|file| file.keys).fold(0, u64::saturating_add)
}
