//! Checks a backup without loading it.

use valkey_cluster_core::model::transfer::{LATEST, Verified};
use valkey_cluster_core::protocol::rdb;

use crate::archive::{Archive, BackupName, ShardFile};
use crate::error::{Error, Result};
use crate::progress::Progress;

/// Reads a whole backup as a restore does before its first key. [`LATEST`] stands for the newest one in
/// the folder, whatever its lineage is.
///
/// # Errors
/// If the backup does not exist, its encryption key is not given, or the storage fails. A damage is a
/// result.
pub fn verify(archive: &Archive, wanted: &str, progress: &Progress) -> Result<Verified> {
    let name = if wanted == LATEST { newest_name(archive)? } else { wanted.to_owned() };
    match read_whole(archive, &name, progress) {
        Ok(keys) => Ok(Verified { name, keys, damage: None }),
        Err(Error::Damaged(why)) => Ok(Verified { name, keys: 0, damage: Some(why) }),
        Err(error) => Err(error),
    }
}

fn newest_name(archive: &Archive) -> Result<String> {
    let catalog = archive.catalog()?;
    let readable = catalog.newest_first().next().map(|newest| &newest.name);
    let newest = readable.max(catalog.unreadable().keys().next_back());
    newest.cloned().ok_or_else(|| Error::Refused(format!("{} has no backup", archive.folder)))
}

/// Returns the number of its keys.
fn read_whole(archive: &Archive, name: &str, progress: &Progress) -> Result<u64> {
    let manifest = BackupName::parse(name).map(|_| archive.manifest(name)).transpose()?.flatten();
    let manifest = manifest.ok_or_else(|| {
        Error::Refused(format!("{} has no complete backup of this name; correct the name", archive.folder))
    })?;
    let files: Vec<&ShardFile> = manifest.shards.iter().collect();
    files.iter().try_for_each(|file| rdb::check_version(file.rdb_version))?;
    archive.verify(name, &manifest, &files, progress)?;
    Ok(ShardFile::count_keys(&files))
}
