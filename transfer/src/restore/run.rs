//! Loads one backup into closed shards, whose number need not be that of the backup.

use std::io;

use valkey_cluster_core::model::transfer::catalog::Backup;
use valkey_cluster_core::model::transfer::{Loaded, Task, TransferPhase};
use valkey_cluster_core::model::{Slots, Version};
use valkey_cluster_core::plan::algorithms::restore_layout::SourceData;
use valkey_cluster_core::protocol::rdb::{self, Reader};

use crate::archive::{Archive, Manifest, ShardFile, Window, sum_by_slot};
use crate::error::{Error, Result, with_attempts};
use crate::load::{LoadedShard, Needs, Selection, SourceModules, Targets, Writer, load_snapshot, summary_of};
use crate::node::Access;
use crate::parallel::map_parallel;
use crate::progress::Progress;

/// Snapshots that are read at the same time.
const STREAMS: usize = 4;
/// With a larger value, in bytes, one snapshot is read at a time. Each holds a whole value.
const LARGE_VALUE: u64 = 16 << 20;

/// The closed shards of a task, and the backups that can be loaded into them.
#[derive(Clone, Copy)]
pub(super) struct ClosedShards<'a> {
    pub(super) task: &'a Task,
    pub(super) access: &'a Access,
    pub(super) archive: &'a Archive,
    pub(super) progress: &'a Progress,
}

impl ClosedShards<'_> {
    /// Replaces the keys in the slots of the task with those of this backup.
    pub(super) fn load(self, backup: &Backup) -> Result<Loaded> {
        let (Self { task, access, archive, progress }, name) = (self, backup.name.as_str());
        tracing::info!(name, "restoring");
        let manifest =
            archive.manifest(name)?.ok_or_else(|| Error::Damaged(format!("backup {name} was deleted")))?;
        let modules = SourceModules::named(manifest.shards.iter().flat_map(|file| file.modules.clone()));
        let run = Run { task, access, archive, name, manifest: &manifest, modules, progress };
        with_attempts(|| run.check_fit())?;
        archive.verify(name, &manifest, &run.files_with(&task.slots), progress)?;
        let mut loaded: Vec<LoadedShard> = Vec::new();
        with_attempts(|| {
            let left = loaded.iter().fold(task.slots.clone(), |left, shard| left.minus(&shard.slots));
            let (shards, failure) = run.load(&left).map_err(|error| run.with_module_settings(error))?;
            loaded.extend(shards);
            failure.map_or(Ok(()), Err)
        })?;
        let cluster = backup.entry(&task.cluster).cluster;
        Ok(Loaded { cluster, ..summary_of(name.to_owned(), &loaded, run.modules.warning()) })
    }

    /// Empties the shards, for a folder without a backup.
    pub(super) fn start_empty(self) -> Result<Loaded> {
        let shards = with_attempts(|| {
            let targets = Targets::find(self.task, self.access, &self.task.slots)?;
            targets.empty(self.task.slots.is_all())?;
            let (shards, failure) = targets.loaded_shards()?;
            failure.map_or(Ok(shards), Err)
        })?;
        let why = format!(
            "{} has no backup for this cluster, so the shards have started empty",
            self.archive.folder
        );
        Ok(summary_of(String::new(), &shards, Some(why)))
    }
}

/// One backup that is being restored.
struct Run<'a> {
    task: &'a Task,
    access: &'a Access,
    archive: &'a Archive,
    name: &'a str,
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
                bytes: sum_by_slot(files.iter().flat_map(|file| file.memory_by_slot())),
                shards: owners.map(|file| file.slots.clone()).collect(),
                largest_value: files.iter().map(|file| file.largest_value).max().unwrap_or(0),
            },
        };
        let targets = Targets::find(self.task, self.access, &self.task.slots)?;
        targets.check(self.task, &needs)?;
        let mut types = files.iter().flat_map(|file| &file.module_types);
        types.try_for_each(|name| self.modules.check_type(&targets, name))
    }

    /// Loads these slots. Returns the shards that are complete, and why the others are not.
    fn load(&self, slots: &Slots) -> Result<(Vec<LoadedShard>, Option<Error>)> {
        let (targets, files) = (Targets::find(self.task, self.access, slots)?, self.files_with(slots));
        targets.empty(self.takes_libraries())?;
        self.progress.begin(TransferPhase::Copying, ShardFile::count_keys(&files));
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
        let largest_value = files.iter().map(|file| file.largest_value).max().unwrap_or(0);
        let streams = if largest_value > LARGE_VALUE { 1 } else { STREAMS.min(files.len()) };
        let window = Window::for_loading(self.archive.memory_limit, streams, largest_value);
        let loaded = map_parallel(files, streams, |file, stop| {
            let selection = Selection {
                slots: &slots_of(file),
                libraries: self.takes_libraries(),
                modules: &self.modules,
            };
            let mut writer = Writer::new(targets, streams, false);
            self.archive.open_parts(self.name, self.manifest, file, window)?.load(|stream| {
                let mut reader = Reader::new(stream, io::sink())?;
                load_snapshot(&mut reader, &selection, &mut writer, (self.progress, stop))
            })?;
            writer.finish()
        });
        loaded.map(drop)
    }

    /// Adds the settings of modules that only the source had to a refusal. A module does not say which of
    /// its limits a value exceeds.
    fn with_module_settings(&self, error: Error) -> Error {
        let differs = |(name, value): &(&String, &String)| self.task.module_limits.get(*name) != Some(value);
        let settings = self.manifest.module_settings.iter().filter(differs);
        let settings: Vec<String> = settings.map(|(name, value)| format!("{name}: {value}")).collect();
        if settings.is_empty() || !matches!(error, Error::Refused(_)) {
            return error;
        }
        let advice = format!(
            "the backup was made with {}; if a module refuses a value, set that in spec.config",
            settings.join(", ")
        );
        error.reworded(|why| format!("{why}; {advice}"))
    }

    /// In a refill, the operator copies the present function libraries from the other shards.
    fn takes_libraries(&self) -> bool {
        self.task.slots.is_all()
    }
}
