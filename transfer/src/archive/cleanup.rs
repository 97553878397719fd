//! Deletes the directories that a cluster no longer needs, at a cost that does not grow with its history.
//!
//! Some versioned buckets keep listing a directory until its deleted files expire. Such directories are recorded
//! in a file, so that later backups neither look for a manifest in them nor delete them again. A restore ignores that
//! file, and so finds a backup that the user has undeleted.

use std::collections::BTreeSet;

use valkey_cluster_core::model::ClusterKey;
use valkey_cluster_core::model::transfer::catalog::Catalog;
use valkey_cluster_core::model::transfer::journal::{NeededSegments, SegmentId};

use super::Archive;
use super::journal::{Journal, SEGMENTS_PER_FOLDER};
use super::merged::MergeId;
use super::names::{BackupName, uid_prefix};
use crate::error::Result;
use crate::parallel::map_parallel;

/// Maximum number of concurrent deletions.
const CONCURRENCY: usize = 8;

/// One cluster's view of the directories that are empty, but still listed.
pub(crate) struct Cleanup<'a> {
    archive: &'a Archive,
    cluster: &'a ClusterKey,
    /// The paths of those directories.
    emptied: BTreeSet<String>,
    /// The paths according to the file.
    recorded: BTreeSet<String>,
}

impl<'a> Cleanup<'a> {
    /// Reads the cluster's record. It only saves requests, so an unreadable one counts as empty.
    pub(crate) fn open(archive: &'a Archive, cluster: &'a ClusterKey) -> Self {
        let file = archive.storage.get(&record_path(cluster)).ok().flatten();
        let recorded: BTreeSet<String> =
            file.and_then(|file| serde_json::from_slice(&file.bytes).ok()).unwrap_or_default();
        Self { archive, cluster, emptied: recorded.clone(), recorded }
    }

    /// Forgets that these backups were deleted, because the user may have put them back.
    pub(crate) fn recheck(&mut self, names: &BTreeSet<String>) {
        self.emptied.retain(|path| !names.contains(path));
    }

    /// Like [`Archive::catalog`], but skips the directories that are known to be empty.
    pub(crate) fn catalog(&self) -> Result<Catalog> {
        let mut names = self.archive.names()?;
        names.retain(|name| !self.emptied.contains(&name.to_string()));
        self.archive.catalog_of(names)
    }

    /// Deletes those of `names` that are the cluster's own incomplete backups.
    pub(crate) fn delete_leftovers(&mut self, names: &[BackupName], catalog: &Catalog) -> Result<()> {
        let own_names =
            names.iter().filter(|name| name.belongs_to(&self.cluster.uid)).map(BackupName::to_string);
        let incomplete =
            own_names.filter(|name| catalog.find(name).is_none() && !catalog.unreadable().contains_key(name));
        self.delete_folders("", incomplete.collect())
    }

    /// Deletes the journal's directories and merges that contain no needed segments. Then deletes each trim marker
    /// that no longer matters, because every retained backup starts its replay at or after the marker.
    pub(crate) fn delete_segments(&mut self, needed: &NeededSegments) -> Result<()> {
        let journal = self.archive.cluster_journal(self.cluster);
        let (mut unneeded, mut partly_needed) = (Vec::new(), Vec::new());
        for run in journal.runs()? {
            let [first, last] = [0, u64::MAX].map(|sequence| SegmentId { run: run.clone(), sequence });
            if !needed.needs_any_between(&first, &last) {
                unneeded.push(run);
            } else if !needed.needs_all_between(&first, &last) {
                partly_needed.push(run);
            }
        }
        self.delete_folders(&journal.root, unneeded)?;
        partly_needed.iter().try_for_each(|run| self.delete_within(&journal, run, needed))?;
        let mut unused =
            needed.trims.iter().filter(|trim| needed.starts.iter().all(|start| *start >= trim.segment));
        unused.try_for_each(|trim| self.archive.storage.delete(&journal.trim_path(trim)))
    }

    fn delete_within(&mut self, journal: &Journal<'_>, run: &str, needed: &NeededSegments) -> Result<()> {
        let (storage, id) = (&self.archive.storage, |sequence| SegmentId { run: run.to_owned(), sequence });
        let is_unneeded = |first: u64, last: u64| !needed.needs_any_between(&id(first), &id(last));
        let mut folders = storage.list(&journal.path(run))?.folders;
        folders.retain(|name| {
            let first = name.parse().map(|number: u64| number.saturating_mul(SEGMENTS_PER_FOLDER));
            first.is_ok_and(|first| is_unneeded(first, first.saturating_add(SEGMENTS_PER_FOLDER - 1)))
        });
        self.delete_folders(&journal.path(run), folders)?;
        let merged = journal.path(&MergeId::folder(run));
        let mut files = storage.list(&merged)?.files;
        files.retain(|name| {
            MergeId::parse(run, name).is_some_and(|(merge, _)| is_unneeded(merge.first.sequence, merge.last))
        });
        map_parallel(files, CONCURRENCY, |name, _| storage.delete(&format!("{merged}/{name}"))).map(drop)
    }

    /// Deletes these subdirectories of `parent`, except those that are known to be empty, and notes which of them
    /// are still listed. `names` must be all of its subdirectories that are not needed.
    fn delete_folders(&mut self, parent: &str, names: Vec<String>) -> Result<()> {
        let path_of = |name: String| if parent.is_empty() { name } else { format!("{parent}/{name}") };
        let mut paths: BTreeSet<String> = names.into_iter().map(path_of).collect();
        let to_delete: Vec<&String> = paths.difference(&self.emptied).collect();
        let storage = &self.archive.storage;
        if !to_delete.is_empty() {
            map_parallel(&to_delete, CONCURRENCY, |path, _| storage.delete_folder(path))?;
            self.emptied =
                self.emptied.iter().filter(|path| !paths.contains(parent_of(path))).cloned().collect();
            let listed: BTreeSet<String> = storage.list(parent)?.folders.into_iter().map(path_of).collect();
            paths.retain(|path| listed.contains(path));
        }
        self.emptied.retain(|path| parent_of(path) != parent);
        self.emptied.extend(paths);
        Ok(())
    }

    /// Updates the cluster's record. A failure only costs the next backup some requests, so it is just logged.
    pub(crate) fn save(&self) {
        let (storage, path) = (&self.archive.storage, record_path(self.cluster));
        let saved = if self.emptied == self.recorded {
            Ok(())
        } else if self.emptied.is_empty() {
            storage.delete(&path)
        } else {
            storage.put(&path, serde_json::to_vec(&self.emptied).unwrap_or_default().into())
        };
        if let Err(error) = saved {
            tracing::warn!(%error, "failed to record the deleted directories");
        }
    }
}

fn record_path(cluster: &ClusterKey) -> String {
    format!("emptied-{}.json", uid_prefix(&cluster.uid))
}

fn parent_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}
