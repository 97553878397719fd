//! Checks a backup without loading it.

use valkey_cluster_core::model::transfer::{LATEST, Verified};
use valkey_cluster_core::model::{Moment, Slots};
use valkey_cluster_core::protocol::rdb;

use crate::archive::{Archive, BackupName, SegmentCheck, ShardFile};
use crate::error::{Error, Result};
use crate::progress::Progress;

/// Verifies a backup and its journal, as a restore does before loading. [`LATEST`] selects the newest
/// backup in the directory, whichever cluster made it.
///
/// # Errors
/// Fails if the backup or its encryption key is missing, or on a storage error. Damage is reported in
/// the `Ok` value instead.
pub fn verify(archive: &Archive, requested: &str, progress: &Progress) -> Result<Verified> {
    let name = if requested == LATEST { newest_name(archive)? } else { requested.to_owned() };
    match verify_backup(archive, &name, progress) {
        Err(Error::Damaged(why)) => Ok(Verified { name, damage: Some(why), ..Verified::default() }),
        verified => verified,
    }
}

/// Like [`verify`], for a backup that is known to have been completed. It counts as damaged if it is gone.
pub(crate) fn verify_required(archive: &Archive, name: &str, progress: &Progress) -> Result<Verified> {
    if matches!(archive.manifest(name), Ok(None)) {
        let damage = Some(format!("it has disappeared from {}", archive.folder));
        return Ok(Verified { name: name.to_owned(), damage, ..Verified::default() });
    }
    verify(archive, name, progress)
}

fn newest_name(archive: &Archive) -> Result<String> {
    let catalog = archive.catalog()?;
    let readable = catalog.newest_first().next().map(|newest| &newest.name);
    let newest = readable.max(catalog.unreadable().keys().next_back());
    newest.cloned().ok_or_else(|| Error::Refused(format!("{} has no backup", archive.folder)))
}

fn verify_backup(archive: &Archive, name: &str, progress: &Progress) -> Result<Verified> {
    let manifest = BackupName::parse(name).map(|_| archive.manifest(name)).transpose()?.flatten();
    let manifest = manifest.ok_or_else(|| {
        Error::Refused(format!("{} has no complete backup with this name; correct the name", archive.folder))
    })?;
    let files: Vec<&ShardFile> = manifest.shards.iter().collect();
    files.iter().try_for_each(|file| rdb::check_version(file.rdb_version))?;
    archive.verify(name, &manifest, &files, progress)?;
    let mut verified =
        Verified { name: name.to_owned(), keys: ShardFile::count_keys(&files), ..Verified::default() };
    if let Some(start) = &manifest.journal {
        let scan =
            archive.scan((&manifest, start), (&Slots::all(), None), SegmentCheck::Decompress, progress)?;
        let snapshot_time = Moment(manifest.finished_at.as_millisecond());
        let Some(timeline) = &scan.timeline else {
            return Err(Error::Damaged(scan.damage.unwrap_or_default()));
        };
        let window = timeline.window_of(start, snapshot_time, None);
        verified.journal = Some((scan.segments(), window.map_or(snapshot_time, |window| window.until)));
        // `unrecoverable_slots` holds the slots whose latest writes cannot be replayed. That only counts as damage if the
        // journal did not record a gap itself. A recorded gap just limits how far the backup can be replayed.
        let has_gap = timeline.has_gap_after(start);
        let unrecoverable_slots = Some(&scan.replay.unrecoverable_slots)
            .filter(|unrecoverable_slots| !unrecoverable_slots.is_empty() && !has_gap);
        verified.damage = scan
            .damage
            .or(unrecoverable_slots.map(|slots| format!("its journal is missing writes to slots {slots}")));
    }
    Ok(verified)
}
