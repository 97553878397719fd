//! Backups in a storage: their names and their files.
//!
//! docs/reference/backup-format.md describes the format.

mod encryption;
mod journal;
mod manifest;
mod names;
mod parts;
mod scan;
mod windows;

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::transfer::TransferPhase;
use valkey_cluster_core::model::transfer::catalog::{Catalog, Ledger};

pub use encryption::Keys;
pub use manifest::{Encryption, Manifest, ShardFile, StoredParts};

pub(crate) use journal::{Journal, LARGEST_SEGMENT};
pub(crate) use manifest::sum_by_slot;
pub(crate) use names::BackupName;
pub(crate) use parts::{Parts, Window};
pub(crate) use scan::Scan;

use crate::error::{Error, Result};
use crate::parallel::{locked, map_parallel};
use crate::progress::Progress;
use crate::storage::Storage;

/// The file whose existence makes a directory a backup.
const MANIFEST: &str = "manifest.json";
/// Manifests that are read at the same time.
const MANIFEST_READERS: usize = 16;
/// Snapshots that are verified at the same time.
const VERIFIED_STREAMS: usize = 4;

/// The backups in one directory of a storage.
pub struct Archive {
    /// The files of the directory.
    pub storage: Box<dyn Storage>,
    /// The directory as messages name it.
    pub folder: String,
    /// The keys; `None` if new backups are not encrypted.
    pub keys: Option<Keys>,
    /// The memory limit of the Pod in bytes, which decides how many parts are in flight.
    pub memory_limit: u64,
}

impl Archive {
    /// Returns the names of all backups, complete or not, in ascending order.
    pub(crate) fn names(&self) -> Result<Vec<BackupName>> {
        let mut names: Vec<_> =
            self.storage.list("")?.folders.iter().filter_map(|name| BackupName::parse(name)).collect();
        names.sort();
        Ok(names)
    }

    /// Returns the manifest of a backup; `None` if the backup is not complete.
    ///
    /// # Errors
    /// If it cannot be read or parsed.
    pub fn manifest(&self, name: &str) -> Result<Option<Manifest>> {
        Ok(self.stored_manifest(name)?.map(|(manifest, _)| manifest))
    }

    /// Also returns when it was written, by the clock of the storage.
    fn stored_manifest(&self, name: &str) -> Result<Option<(Manifest, Moment)>> {
        let Some(file) = self.storage.get(&format!("{name}/{MANIFEST}"))? else { return Ok(None) };
        Ok(Some((Manifest::parse(&file.bytes)?, file.stored_at)))
    }

    /// Reads the manifests of all backups.
    ///
    /// # Errors
    /// If the storage cannot be reached. One manifest that cannot be read is only noted.
    pub fn catalog(&self) -> Result<Catalog> {
        let ledger = Mutex::new(Ledger::default());
        let read = map_parallel(self.names()?, MANIFEST_READERS, |name, _| {
            let name = name.to_string();
            match self.stored_manifest(&name) {
                Ok(Some((manifest, stored_at))) => {
                    let backup = manifest.as_backup(name, stored_at);
                    locked(&ledger).merge(manifest.ledger);
                    Ok(Some(Ok(backup)))
                }
                Ok(None) => Ok(None),
                Err(error @ Error::Unreachable(_)) => Err(error),
                Err(error) => Ok(Some(Err((name, error.to_string())))),
            }
        })?;
        let (mut backups, mut unreadable) = (Vec::new(), BTreeMap::new());
        for result in read.into_iter().flatten() {
            match result {
                Ok(backup) => backups.push(backup),
                Err((name, why)) => drop(unreadable.insert(name, why)),
            }
        }
        Ok(Catalog::new(backups, ledger.into_inner().unwrap_or_else(PoisonError::into_inner), unreadable))
    }

    /// Prepares to write the snapshot of a shard, in place of what an earlier attempt has stored.
    pub(crate) fn create_parts<'a>(
        &'a self,
        name: &'a str,
        shard: usize,
        window: Window,
    ) -> Result<Parts<'a>> {
        self.storage.delete_folder(&format!("{name}/{shard}"))?;
        Parts::create(&*self.storage, self.keys.as_ref(), name, shard, window)
    }

    /// Prepares to read a snapshot that was stored completely.
    pub(crate) fn open_parts<'a>(
        &'a self,
        name: &'a str,
        manifest: &Manifest,
        file: &ShardFile,
        window: Window,
    ) -> Result<Parts<'a>> {
        Parts::open(&*self.storage, self.keys.as_ref(), name, manifest, file, window)
    }

    /// Reads these snapshots of a backup, and checks that each byte is as it was written.
    pub(crate) fn verify(
        &self,
        name: &str,
        manifest: &Manifest,
        files: &[&ShardFile],
        progress: &Progress,
    ) -> Result<()> {
        progress.begin(TransferPhase::Verifying, ShardFile::count_keys(files));
        let streams = VERIFIED_STREAMS.min(files.len());
        let window = Window::for_copying(self.memory_limit, streams);
        let verified = map_parallel(files, streams, |file, stop| {
            let share = file.keys / file.stored.parts.max(1);
            self.open_parts(name, manifest, file, window)?.verify(stop, || progress.add_keys(share))
        });
        verified.map(drop)
    }

    /// Makes a backup complete, and reads its manifest back. Returns the time of the storage.
    pub(crate) fn write_manifest(&self, name: &str, manifest: &Manifest) -> Result<Moment> {
        let path = format!("{name}/{MANIFEST}");
        let json = serde_json::to_vec(manifest).map_err(|error| Error::Refused(error.to_string()))?;
        self.storage.put(&path, json.clone())?;
        let file = self.storage.get(&path)?.filter(|file| file.bytes == json);
        file.map(|file| file.stored_at)
            .ok_or_else(|| Error::Damaged(format!("{path} does not match what was written")))
    }

    /// Deletes the parts without a manifest that the cluster with this UID has left.
    pub(crate) fn delete_leftovers(&self, names: &[BackupName], uid: &str, catalog: &Catalog) -> Result<()> {
        let own = names.iter().filter(|name| name.is_of(uid)).map(BackupName::to_string);
        let mut incomplete =
            own.filter(|name| catalog.find(name).is_none() && !catalog.unreadable().contains_key(name));
        incomplete.try_for_each(|name| self.delete(&name))
    }

    /// Deletes a backup. The manifest goes first, so that no damaged backup is ever listed.
    pub(crate) fn delete(&self, name: &str) -> Result<()> {
        self.storage.delete(&format!("{name}/{MANIFEST}"))?;
        self.storage.delete_folder(name)
    }
}
