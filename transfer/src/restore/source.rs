//! Chooses what a restore loads: a backup, and how much of the journal after it.

use valkey_cluster_core::model::transfer::catalog::{Backup, Catalog};
use valkey_cluster_core::model::transfer::journal::{SegmentId, Span};
use valkey_cluster_core::model::transfer::{BackupChoice, Task};
use valkey_cluster_core::model::{ClusterKey, Moment};

use crate::archive::{Archive, JournalScan, Manifest, SegmentCheck};
use crate::error::{Error, Result};
use crate::progress::Progress;

/// Maximum number of recovery windows to list when a time is rejected.
const MAX_LISTED_WINDOWS: usize = 8;

/// How much of the journal a restore replays.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReplayExtent {
    /// Load only the backup.
    Snapshot,
    /// Replay the journal up to this time.
    Until(Moment),
    /// Replay up to the last stored write, if the backup has a journal.
    LastWrite,
    /// Replay as far as an earlier restore did, which ended at this time. If that restore went up to the last stored
    /// write, only some shards were observed at that time.
    AsRestored(Moment),
}

/// A backup to load, with the journal to replay after it.
pub(super) struct Source<'a> {
    pub(super) backup: &'a Backup,
    pub(super) manifest: Manifest,
    /// The scanned journal, or `None` if the backup has none or `extent` is `Snapshot`.
    pub(super) scan: Option<JournalScan>,
    pub(super) extent: ReplayExtent,
}

/// The backups that a task can restore from.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    pub(super) task: &'a Task,
    pub(super) archive: &'a Archive,
    pub(super) catalog: &'a Catalog,
    pub(super) check: SegmentCheck,
    pub(super) progress: &'a Progress,
}

impl<'a> Sources<'a> {
    /// Opens this backup, or the previous one in its lineage if only that one's journal can be replayed completely.
    /// This happens if a snapshot came from a replica with writes that a later failover discarded: the journal then
    /// does not continue from that snapshot.
    pub(super) fn open_or_fall_back(self, backup: &'a Backup, extent: ReplayExtent) -> Result<Source<'a>> {
        let source = self.open(backup, extent)?;
        // `unrecoverable_slots` holds the slots whose latest writes cannot be replayed from this backup.
        if !source
            .scan
            .as_ref()
            .is_some_and(|scan| scan.damage.is_none() && !scan.replay.unrecoverable_slots.is_empty())
        {
            return Ok(source);
        }
        let mut earlier =
            self.catalog.made_by(&backup.cluster).skip_while(|other| other.name != backup.name).skip(1);
        let Some(previous) = earlier.next().filter(|previous| previous.lineage.id == backup.lineage.id)
        else {
            return Ok(source);
        };
        let other = self.open(previous, extent)?;
        let is_intact = other
            .scan
            .as_ref()
            .is_some_and(|scan| scan.damage.is_none() && scan.replay.unrecoverable_slots.is_empty());
        let end_of = |source: &Source<'_>| source.scan.as_ref().and_then(JournalScan::complete_until);
        Ok(if is_intact && end_of(&other) >= end_of(&source) { other } else { source })
    }

    pub(super) fn open(self, backup: &'a Backup, extent: ReplayExtent) -> Result<Source<'a>> {
        let name = &backup.name;
        let manifest = self.archive.manifest(name)?;
        let manifest = manifest.ok_or_else(|| Error::Damaged(format!("backup {name} was deleted")))?;
        let scan = |until| {
            let start = manifest.journal.as_ref()?;
            Some(self.archive.scan((&manifest, start), (&self.task.slots, until), self.check, self.progress))
        };
        let scan = match extent {
            ReplayExtent::Snapshot => None,
            ReplayExtent::Until(time) | ReplayExtent::AsRestored(time) => scan(Some(time)),
            ReplayExtent::LastWrite => scan(None),
        };
        Ok(Source { backup, scan: scan.transpose()?, manifest, extent })
    }

    /// Returns the backups whose recovery windows contain this time, newest first. They all yield the
    /// same data.
    ///
    /// # Errors
    /// Fails if no backup matches, or if backups from several clusters do.
    pub(super) fn backups_at(self, time: Moment, choice: &BackupChoice) -> Result<Vec<&'a Backup>> {
        let is_allowed = |backup: &&Backup| match choice {
            BackupChoice::Named(name) => backup.name == *name,
            BackupChoice::LatestOfAny => true,
            _ => backup.is_from_cluster_named(&self.task.cluster),
        };
        let allowed: Vec<&Backup> = self
            .catalog
            .newest_first()
            .filter(is_allowed)
            .filter(|backup| backup.journal.is_some())
            .collect();
        let mut clusters: Vec<&ClusterKey> = allowed.iter().map(|backup| &backup.cluster).collect();
        clusters.sort();
        clusters.dedup();
        let (mut matches_by_cluster, mut windows, mut unknown_key_error) = (Vec::new(), Vec::new(), None);
        for cluster in clusters {
            let mut cluster_windows = match self.archive.recovery_windows(self.catalog, cluster) {
                Ok(cluster_windows) => cluster_windows,
                Err(error @ Error::UnknownKey(_)) => {
                    unknown_key_error = Some(error);
                    continue;
                }
                Err(error) => return Err(error),
            };
            cluster_windows.retain(|(backup, _)| is_allowed(backup));
            windows.extend(cluster_windows.iter().map(|(_, window)| *window));
            cluster_windows.retain(|(_, window)| window.contains(time));
            let backups: Vec<&Backup> = cluster_windows.into_iter().map(|(backup, _)| backup).collect();
            if backups.is_empty() {
                continue;
            }
            if cluster.uid == self.task.cluster.uid {
                return Ok(backups);
            }
            matches_by_cluster.push(backups);
        }
        if matches_by_cluster.len() > 1 {
            let names: Vec<&str> = matches_by_cluster
                .iter()
                .filter_map(|backups| Some(backups.first()?.name.as_str()))
                .collect();
            return Err(Error::Refused(format!(
                "several clusters in {} have data for {}; set spec.restore.backup.name to one of {}",
                self.archive.folder,
                time.rfc_3339(),
                names.join(", ")
            )));
        }
        matches_by_cluster.pop().ok_or_else(|| {
            unknown_key_error
                .unwrap_or_else(|| self.outside_windows_error(&Span::union(windows), time, choice))
        })
    }

    fn outside_windows_error(self, windows: &[Span], time: Moment, choice: &BackupChoice) -> Error {
        let (time, folder) = (time.rfc_3339(), &self.archive.folder);
        let subject = match choice {
            BackupChoice::Named(name) => format!("backup {name} in {folder}"),
            _ => folder.clone(),
        };
        let newest: Vec<String> =
            windows.iter().rev().take(MAX_LISTED_WINDOWS).rev().map(Span::to_string).collect();
        Error::Refused(if newest.is_empty() {
            format!(
                "{time} cannot be restored, because {subject} has no continuous backup of this cluster; correct the name \
                 or storage.path, or remove spec.restore.backup.pointInTime"
            )
        } else {
            format!(
                "{time} is outside the recovery windows of {subject}; {} a time from {}",
                how_to_choose_time(choice),
                newest.join(", or from ")
            )
        })
    }
}

/// Returns the phrase that introduces a suggested time in an error. Here, `LatestOwn` means a rewind, because nothing
/// else combines that choice with a time.
pub(super) fn how_to_choose_time(choice: &BackupChoice) -> &'static str {
    match choice {
        BackupChoice::LatestOwn => "rewind to",
        _ => "set spec.restore.backup.pointInTime to",
    }
}

impl Source<'_> {
    /// Returns why the replay would miss writes that were journaled, if it would. `stored_until` is a
    /// time that the journal is known to have reached.
    pub(super) fn damage(&self, stored_until: Option<Moment>) -> Option<String> {
        let scan = self.scan.as_ref()?;
        let required = match self.extent {
            ReplayExtent::AsRestored(time) if scan.replay.last_write == Some(time) => None,
            ReplayExtent::Until(time) | ReplayExtent::AsRestored(time) => Some(time),
            ReplayExtent::Snapshot | ReplayExtent::LastWrite => stored_until,
        };
        let reached = scan.complete_until().max(Some(self.backup.finished_at));
        let unreached_time = required.filter(|required| reached < Some(*required));
        scan.damage
            .clone()
            .or(unreached_time
                .map(|time| format!("the last segments before {} are missing", time.rfc_3339())))
    }

    /// Returns an error message if the replay needs the segment `stored` but did not find it. That segment is
    /// known to have been uploaded.
    pub(super) fn missing_segment_error(&self, stored: &SegmentId) -> Option<String> {
        let (scan, start) = (self.scan.as_ref()?, self.manifest.journal.as_ref()?);
        let is_needed = self.extent == ReplayExtent::LastWrite && *stored > start.bookmark.segment;
        let exists = scan
            .segment_ranges
            .iter()
            .any(|(run, range)| *run == stored.run && range.contains(&stored.sequence));
        (is_needed && !exists).then(|| format!("{stored} is missing"))
    }

    /// Returns the period around `time` in which the journal Pod did not poll some primary, so that this primary's
    /// writes have no timestamps. Uses the header of the first segment after `time`, where the scan stopped,
    /// because later headers merge old periods into longer ones.
    pub(super) fn untimed_around(&self, time: Moment) -> Option<Span> {
        self.scan.as_ref()?.timeline.as_ref()?.untimed_around(time)
    }

    /// Returns a warning if the journal has a gap after the backup.
    pub(super) fn gap_warning(&self) -> Option<String> {
        let scan = self.scan.as_ref().filter(|scan| !scan.replay.unrecoverable_slots.is_empty())?;
        Some(format!(
            "the journal has a gap after backup {}, so slots {} are missing their latest writes",
            self.backup.name, scan.replay.unrecoverable_slots
        ))
    }

    /// Returns the point in time that the replay restores.
    pub(super) fn replayed_until(&self) -> Option<Moment> {
        let scan = self.scan.as_ref()?;
        match self.extent {
            ReplayExtent::Until(time) | ReplayExtent::AsRestored(time) if scan.damage.is_none() => Some(time),
            _ => scan.replay.last_write.max(scan.complete_until()).max(Some(self.backup.finished_at)),
        }
    }

    /// Returns the last time that can be restored completely.
    pub(super) fn last_restorable_time(&self) -> Option<Moment> {
        let (start, timeline) = (self.manifest.journal.as_ref()?, self.scan.as_ref()?.timeline.as_ref()?);
        // Subtract 1 ms, because a replay needs a segment that is strictly later than its target time.
        let until = timeline.window_of(start, self.backup.finished_at, None)?.until.plus_ms(-1);
        (until >= self.backup.finished_at).then_some(until)
    }
}
