//! Loads one backup into shards that are closed to clients. The shard count may differ from the
//! backup's.

use std::collections::BTreeSet;
use std::io;

use valkey_cluster_core::model::transfer::journal::{REPLAY_SINCE, SlotRoute};
use valkey_cluster_core::model::transfer::{Loaded, Task, TransferPhase};
use valkey_cluster_core::model::{Slots, Version};
use valkey_cluster_core::plan::algorithms::restore_layout::SourceData;
use valkey_cluster_core::protocol::rdb::{self, Reader};

use super::replay::{LegReplayer, replay};
use super::source::Source;
use crate::archive::{Archive, JournalScan, Manifest, ShardFile, sum_by_slot};
use crate::capacity::Streams;
use crate::error::{Error, Result, with_retries};
use crate::load::{
    LoadedShard, Requirements, Router, Selection, SourceModules, Targets, Writer, load_snapshot,
    summarize_load,
};
use crate::node::Access;
use crate::parallel::map_parallel;
use crate::progress::Progress;

/// A task's closed shards, and the archive to load them from.
#[derive(Clone, Copy)]
pub(super) struct ClosedShards<'a> {
    pub(super) task: &'a Task,
    pub(super) access: &'a Access,
    pub(super) archive: &'a Archive,
    pub(super) progress: &'a Progress,
}

impl ClosedShards<'_> {
    /// Replaces the keys in the task's slots with the source's keys.
    pub(super) fn load(self, source: &Source<'_>) -> Result<Loaded> {
        let (Self { task, access, archive, progress }, name) = (self, source.backup.name.as_str());
        tracing::info!(name, "restoring");
        let (manifest, scan) = (&source.manifest, source.scan.as_ref());
        let modules = SourceModules::named(manifest.shards.iter().flat_map(|file| file.modules.clone()));
        let run = RestoreRun { task, access, archive, name, manifest, scan, modules, progress };
        with_retries(|| run.check_fit())?;
        archive.verify(name, manifest, &run.files_with(&task.slots), progress)?;
        let (mut loaded, mut keyless) = (Vec::<LoadedShard>::new(), BTreeSet::new());
        with_retries(|| {
            let remaining =
                loaded.iter().fold(task.slots.clone(), |remaining, shard| remaining.minus(&shard.slots));
            let (shards, failure) =
                run.load(&remaining, &mut keyless).map_err(|error| run.with_module_settings(error))?;
            loaded.extend(shards);
            failure.map_or(Ok(()), Err)
        })?;
        let mut summary = Loaded {
            cluster: source.backup.entry(&task.cluster).cluster,
            replayed_until: source.replayed_until(),
            ..summarize_load(name.to_owned(), &loaded, run.modules.warning())
        };
        if !keyless.is_empty() {
            let names = Vec::from_iter(keyless).join(", ");
            summary.mark_incomplete(&format!(
                "commands without a key were not replayed and must be sent again: {names}"
            ));
        }
        Ok(summary)
    }

    /// Flushes the shards when there is no backup to load.
    pub(super) fn start_empty(self) -> Result<Loaded> {
        let shards = with_retries(|| {
            let targets = Targets::find(self.task, self.access, &self.task.slots)?;
            targets.flush_all(self.task.slots.is_all())?;
            let (shards, failure) = targets.loaded_shards()?;
            failure.map_or(Ok(shards), Err)
        })?;
        let why = format!(
            "{} has no backup for this cluster, so the shards started empty; if the name or namespace has \
             changed, set storage.path to the previous path, by default NAMESPACE/NAME",
            self.archive.folder
        );
        Ok(summarize_load(String::new(), &shards, Some(why)))
    }
}

/// One backup that is being restored.
struct RestoreRun<'a> {
    task: &'a Task,
    access: &'a Access,
    archive: &'a Archive,
    name: &'a str,
    manifest: &'a Manifest,
    /// The scanned journal, if it is to be replayed.
    scan: Option<&'a JournalScan>,
    modules: SourceModules,
    progress: &'a Progress,
}

impl RestoreRun<'_> {
    /// Returns the snapshot files needed to restore these slots: those with keys in them, and those from which a
    /// journal replay of them starts.
    fn files_with(&self, slots: &Slots) -> Vec<&ShardFile> {
        let legs = self.scan.iter().flat_map(|scan| scan.replay.owners.iter().chain(&scan.replay.importers));
        let replayed_shards: Vec<usize> =
            legs.filter(|leg| leg.slots.overlaps(slots)).filter_map(|leg| leg.route.shard).collect();
        let is_needed = |file: &&ShardFile| {
            file.slots_with_keys().overlaps(slots) || replayed_shards.contains(&file.shard)
        };
        self.manifest.shards.iter().filter(is_needed).collect()
    }

    /// Checks that the nodes have the version, settings, memory, slot layout and modules that the data needs.
    fn check_fit(&self) -> Result<()> {
        let files = self.files_with(&self.task.slots);
        let requirements = load_requirements(&files, self.scan, &self.task.slots)?;
        let targets = Targets::find(self.task, self.access, &self.task.slots)?;
        targets.check(self.task, &requirements)?;
        let oldest = targets.oldest_version();
        if self.scan.is_some() && oldest < REPLAY_SINCE {
            return Err(Error::Refused(format!(
                "Valkey {oldest} cannot replay a journal; set spec.image to 8.1 or newer"
            )));
        }
        check_modules(&files, &targets)
    }

    /// Loads these slots. Returns the fully loaded shards, and the first error among the others. Adds
    /// the names of skipped commands to `keyless`.
    fn load(
        &self,
        slots: &Slots,
        keyless: &mut BTreeSet<String>,
    ) -> Result<(Vec<LoadedShard>, Option<Error>)> {
        let (targets, files) = (Targets::find(self.task, self.access, slots)?, self.files_with(slots));
        targets.flush_all(self.loads_libraries())?;
        self.progress.begin(TransferPhase::Copying, ShardFile::count_keys(&files));
        if let Some(scan) = self.scan {
            targets.suspend_expiry()?;
            let owners = self.selection(slots, self.loads_libraries());
            keyless.extend(self.load_legs(&targets, (scan, &scan.replay.owners), owners)?);
            // Next, load the keys of partly migrated slots that had already moved to the migration target (the
            // importer). If both have a key, keep the owner's copy, which is the one that clients see.
            let open_slots = scan
                .replay
                .importers
                .iter()
                .fold(Slots::none(), |union, leg| union.or(&leg.slots))
                .and(slots);
            let owner_keys = targets.list_keys(&open_slots)?;
            let importers = Selection { protected_keys: Some(&owner_keys), ..self.selection(slots, false) };
            keyless.extend(self.load_legs(&targets, (scan, &scan.replay.importers), importers)?);
        } else {
            // Load the slot owner's keys last, so that they overwrite the migration target's copies.
            self.load_slots_from(&targets, &files, |file| file.imported_slots.and(slots))?;
            self.load_slots_from(&targets, &files, |file| file.slots.and(slots))?;
        }
        targets.loaded_shards()
    }

    /// From each file, loads the slots that `select_slots` selects.
    fn load_slots_from(
        &self,
        targets: &Targets<'_>,
        files: &[&ShardFile],
        select_slots: impl Fn(&ShardFile) -> Slots,
    ) -> Result<()> {
        let slots_by_file: Vec<Slots> = files.iter().map(|file| select_slots(file)).collect();
        let selections = files.iter().zip(&slots_by_file).filter(|(_, slots)| !slots.is_empty());
        let selections =
            selections.map(|(file, slots)| (*file, self.selection(slots, self.loads_libraries())));
        self.load_files(targets, &selections.collect::<Vec<_>>()).map(drop)
    }

    /// Loads the snapshots for these legs, and then replays their writes. A leg is a set of slots together
    /// with the ranges of the replication streams that contain their writes. Returns the names of the
    /// keyless commands that were skipped.
    fn load_legs(
        &self,
        targets: &Targets<'_>,
        (scan, legs): (&JournalScan, &[SlotRoute]),
        overall: Selection<'_>,
    ) -> Result<BTreeSet<String>> {
        // All shards have the same function libraries, so load them from one leg only. Use the one with the
        // most slots, because its shard still exists at the end of the replay.
        let rank = |leg: &&SlotRoute| (leg.route.shard.is_some(), leg.slots.len());
        let library_leg = legs.iter().max_by_key(rank).filter(|_| overall.libraries);
        let slots_by_leg: Vec<Slots> = legs.iter().map(|leg| leg.slots.and(overall.slots)).collect();
        let mut chosen = Vec::new();
        for (leg, leg_slots) in legs.iter().zip(&slots_by_leg) {
            let selection = Selection { slots: leg_slots, libraries: library_leg == Some(leg), ..overall };
            let file = self.manifest.shards.iter().find(|file| Some(file.shard) == leg.route.shard);
            chosen.extend((!leg_slots.is_empty() || selection.libraries).then_some((leg, file, selection)));
        }
        let no_slots = Slots::none();
        let files = chosen.iter().filter_map(|(leg, file, selection)| {
            // A leg skips everything before the offset `since`. If that includes its snapshot, load no keys from
            // the snapshot, and only read it to learn which database the replication stream had selected.
            let slots = if leg.since <= leg.route.start() { selection.slots } else { &no_slots };
            Some(((*file)?, Selection { slots, ..*selection }))
        });
        let mut databases = self.load_files(targets, &files.collect::<Vec<_>>())?.into_iter();
        let mut replayers = Vec::new();
        for (leg, file, selection) in chosen {
            let database = file.and_then(|_| databases.next()).unwrap_or(0);
            replayers.push(LegReplayer::new(leg, Router::new(targets, selection, database)));
        }
        replay(
            (&self.archive.cluster_journal(&self.manifest.cluster), scan),
            replayers,
            targets,
            self.progress,
        )
    }

    fn selection<'s>(&'s self, slots: &'s Slots, libraries: bool) -> Selection<'s> {
        Selection { slots, libraries, modules: &self.modules, protected_keys: None, validator: None }
    }

    /// Loads the selected part of each file. Returns the database that each file's replication stream
    /// had selected.
    fn load_files(&self, targets: &Targets<'_>, files: &[(&ShardFile, Selection<'_>)]) -> Result<Vec<u64>> {
        let largest_values = files.iter().map(|(file, _)| file.largest_value).collect();
        let Streams { count: streams, parts_in_flight } = self.archive.capacity().for_loading(largest_values);
        map_parallel(files, streams, |(file, selection), stop| {
            let (mut writer, mut database) = (Writer::new(targets, streams, self.scan.is_some()), 0);
            self.archive.open_parts(self.name, self.manifest, file, parts_in_flight)?.load(|stream| {
                let mut reader = Reader::new(stream, io::sink())?;
                load_snapshot(&mut reader, selection, &mut writer, (self.progress, stop))?;
                database = reader.properties().stream_database;
                Ok(())
            })?;
            writer.finish().map(|()| database)
        })
    }

    /// Appends the backup's module settings to a rejection if they differ from the cluster's, because
    /// modules do not report which limit a value exceeds.
    fn with_module_settings(&self, error: Error) -> Error {
        let differs_from_cluster =
            |(name, value): &(&String, &String)| self.task.module_limits.get(*name) != Some(value);
        let settings = self.manifest.module_settings.iter().filter(differs_from_cluster);
        let settings: Vec<String> = settings.map(|(name, value)| format!("{name}: {value}")).collect();
        if settings.is_empty() || !(error.is_refusal() || matches!(error, Error::UnknownKey(_))) {
            return error;
        }
        let advice = format!(
            "the backup was taken with {}; if a module rejects a value, use the same settings in spec.config",
            settings.join(", ")
        );
        error.map_message(|why| format!("{why}; {advice}"))
    }

    /// Whether to load function libraries. When only lost shards are restored, the operator copies the
    /// current libraries from other shards instead.
    fn loads_libraries(&self) -> bool {
        self.task.slots.is_all()
    }
}

/// Returns what the nodes need in order to load these slots from the files and the journal.
pub(super) fn load_requirements(
    files: &[&ShardFile],
    scan: Option<&JournalScan>,
    slots: &Slots,
) -> Result<Requirements> {
    files.iter().try_for_each(|file| rdb::check_version(file.rdb_version))?;
    let owners = files.iter().filter(|file| file.slots.overlaps(slots));
    Ok(Requirements {
        versions: versions_by_slots(files, scan),
        databases: files.iter().map(|file| file.databases).max().unwrap_or(0),
        data: SourceData {
            bytes: sum_by_slot(files.iter().flat_map(|file| file.memory_by_slot())),
            shards: owners.map(|file| file.slots.clone()).collect(),
            largest_value: files.iter().map(|file| file.largest_value).max().unwrap_or(0),
        },
    })
}

/// Returns the Valkey versions that wrote the data, each with the slots that it wrote.
fn versions_by_slots(files: &[&ShardFile], scan: Option<&JournalScan>) -> Vec<(Version, Slots)> {
    let version_of = |file: &&ShardFile| file.server_version.parse::<Version>().ok();
    let Some(scan) = scan else {
        let with_slots = |file: &&ShardFile| Some((version_of(file)?, file.slots.or(&file.imported_slots)));
        return files.iter().filter_map(with_slots).collect();
    };
    let mut versions = Vec::new();
    for leg in scan.replay.owners.iter().chain(&scan.replay.importers) {
        let snapshot = files.iter().find(|file| Some(file.shard) == leg.route.shard).and_then(version_of);
        let streams = leg.route.pieces.iter().filter_map(|piece| scan.versions.get(&piece.id).copied());
        versions.extend(streams.chain(snapshot).max().map(|version| (version, leg.slots.clone())));
    }
    versions
}

/// Rejects files that contain a module type that the nodes do not support.
pub(super) fn check_modules(files: &[&ShardFile], targets: &Targets<'_>) -> Result<()> {
    let modules = SourceModules::named(files.iter().flat_map(|file| file.modules.clone()));
    for name in files.iter().flat_map(|file| &file.module_types) {
        if let Some(why) = modules.unsupported_reason(targets, name)? {
            return Err(Error::Refused(format!("the data has keys of {why}")));
        }
    }
    Ok(())
}
