//! Derives what the nodes need in order to load a backup and its journal.

use valkey_cluster_core::model::{Slots, Version};
use valkey_cluster_core::plan::algorithms::restore_layout::SourceData;
use valkey_cluster_core::protocol::rdb;

use crate::archive::{JournalScan, ShardFile, sum_by_slot};
use crate::error::{Error, Result};
use crate::load::{Requirements, SourceModules, Targets};

/// Returns what the nodes need in order to load these slots from the files and the journal.
pub(super) fn load_requirements(
    files: &[&ShardFile],
    scan: Option<&JournalScan>,
    slots: &Slots,
) -> Result<Requirements> {
    files.iter().try_for_each(|file| rdb::check_version(file.rdb_version))?;
    let owners = files.iter().filter(|file| file.slots.overlaps(slots));
    let in_snapshot =
        |file: &&ShardFile| (file.slots.clone(), file.exceeded_maxmemory.unwrap_or(file.dataset_bytes));
    let peaks = match scan {
        Some(scan) => scan.peak_memory.by_shard(&scan.replay.owners),
        None => owners.clone().map(in_snapshot).collect(),
    };
    Ok(Requirements {
        versions: versions_by_slots(files, scan),
        databases: files.iter().map(|file| file.databases).max().unwrap_or(0),
        data: SourceData {
            bytes: sum_by_slot(files.iter().flat_map(|file| file.memory_by_slot())),
            shards: owners.map(|file| file.slots.clone()).collect(),
            largest_value: files.iter().map(|file| file.largest_value).max().unwrap_or(0),
            peaks,
            has_later_writes: scan.is_some(),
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
