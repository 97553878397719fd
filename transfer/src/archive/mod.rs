//! Names, reads and writes the backups in a storage location.
//!
//! docs/reference/backup-format.md describes the format.

mod cleanup;
mod encryption;
mod journal;
mod journal_reader;
mod manifest;
mod merged;
mod names;
mod parts;
mod scan;
mod sealed;
mod windows;

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::transfer::TransferPhase;
use valkey_cluster_core::model::transfer::catalog::{Catalog, Ledger};

pub use encryption::Keys;
pub use manifest::{Encryption, Manifest, ShardFile, StoredParts};

pub(crate) use cleanup::Cleanup;
pub(crate) use journal::{Journal, SegmentCheck};
pub(crate) use journal_reader::NeededStreams;
pub(crate) use manifest::sum_by_slot;
pub(crate) use merged::{LARGE_SEGMENT_BYTES, Merge};
pub(crate) use names::BackupName;
pub(crate) use parts::Parts;
pub(crate) use scan::JournalScan;

use crate::capacity::Capacity;
use crate::error::{Error, Result};
use crate::parallel::{locked, map_parallel};
use crate::progress::Progress;
use crate::storage::Storage;

/// The file that marks a backup as complete.
const MANIFEST: &str = "manifest.json";
/// Maximum number of concurrent manifest reads.
const MANIFEST_READERS: usize = 16;

/// The backups in one storage directory.
pub struct Archive {
    /// The storage backend, rooted at the directory.
    pub storage: Box<dyn Storage>,
    /// The directory's display name for messages.
    pub folder: String,
    /// The encryption keys, or `None` if new backups are unencrypted.
    pub keys: Option<Keys>,
    /// The Pod's memory limit in bytes. It bounds how many files are uploaded or downloaded at once.
    pub memory_limit: u64,
    /// The most snapshots to transfer at once, whatever the memory.
    pub max_streams: u64,
}

impl Archive {
    pub(crate) fn capacity(&self) -> Capacity {
        Capacity { memory_limit: self.memory_limit, max_streams: self.max_streams }
    }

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

    /// Returns a backup's manifest and the storage's timestamp for it.
    fn stored_manifest(&self, name: &str) -> Result<Option<(Manifest, Moment)>> {
        let Some(file) = self.storage.get(&format!("{name}/{MANIFEST}"))? else { return Ok(None) };
        Ok(Some((Manifest::parse(&file.bytes)?, file.stored_at)))
    }

    /// Reads the manifests of all backups.
    ///
    /// # Errors
    /// Fails if the storage is unreachable. An unreadable manifest is recorded in the catalog instead.
    pub fn catalog(&self) -> Result<Catalog> {
        self.catalog_of(self.names()?)
    }

    /// Like [`Self::catalog`], for these backups only.
    pub(crate) fn catalog_of(&self, names: Vec<BackupName>) -> Result<Catalog> {
        let ledger = Mutex::new(Ledger::default());
        let results = map_parallel(names, MANIFEST_READERS, |name, _| {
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
        for result in results.into_iter().flatten() {
            match result {
                Ok(backup) => backups.push(backup),
                Err((name, reason)) => drop(unreadable.insert(name, reason)),
            }
        }
        Ok(Catalog::new(backups, ledger.into_inner().unwrap_or_else(PoisonError::into_inner), unreadable))
    }

    /// Prepares to write a shard's snapshot as a series of files (parts), deleting any from an earlier attempt.
    /// `max_in_flight` limits how many are uploaded at once.
    pub(crate) fn create_parts<'a>(
        &'a self,
        name: &'a str,
        shard: usize,
        max_in_flight: u64,
    ) -> Result<Parts<'a>> {
        self.storage.delete_folder(&format!("{name}/{shard}"))?;
        Parts::create(&*self.storage, self.keys.as_ref(), name, shard, max_in_flight)
    }

    /// Prepares to read a snapshot that was stored completely.
    pub(crate) fn open_parts<'a>(
        &'a self,
        name: &'a str,
        manifest: &Manifest,
        file: &ShardFile,
        max_in_flight: u64,
    ) -> Result<Parts<'a>> {
        Parts::open(&*self.storage, self.keys.as_ref(), name, manifest, file, max_in_flight)
    }

    /// Reads these snapshots and verifies their integrity.
    pub(crate) fn verify(
        &self,
        name: &str,
        manifest: &Manifest,
        files: &[&ShardFile],
        progress: &Progress,
    ) -> Result<()> {
        progress.begin(TransferPhase::Verifying, ShardFile::count_keys(files));
        let streams = self.capacity().for_copying(files.len());
        let verified = map_parallel(files, streams.count, |file, stop| {
            let keys_per_part = file.keys / file.stored.parts.max(1);
            self.open_parts(name, manifest, file, streams.parts_in_flight)?
                .verify(stop, || progress.add_keys(keys_per_part))
        });
        verified.map(drop)
    }

    /// Completes a backup by writing its manifest and reading it back. Returns the storage's timestamp
    /// for the file.
    pub(crate) fn write_manifest(&self, name: &str, manifest: &Manifest) -> Result<Moment> {
        let path = format!("{name}/{MANIFEST}");
        let json = serde_json::to_vec(manifest).map_err(|error| Error::Refused(error.to_string()))?;
        self.storage.put(&path, json.clone().into())?;
        let file = self.storage.get(&path)?.filter(|file| file.bytes == json);
        file.map(|file| file.stored_at)
            .ok_or_else(|| Error::Damaged(format!("{path} does not match what was written")))
    }

    /// Deletes a backup, starting with the manifest so that a partially deleted backup is never listed.
    pub(crate) fn delete(&self, name: &str) -> Result<()> {
        self.storage.delete(&format!("{name}/{MANIFEST}"))?;
        self.storage.delete_folder(name)
    }
}
