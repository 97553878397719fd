//! Tracks the journal's progress and problems, and builds the report for the operator.

use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::catalog::Backup;
use valkey_cluster_core::model::transfer::journal::{
    ConfirmedWrites, Downtime, JournalReport, Recorder, Span,
};
use valkey_cluster_core::model::{ClusterKey, Moment};

use super::environment::BackupSummary;
use super::outbox::{Outbox, Upload};

/// The storage is reported as slow if a segment upload takes longer than this.
const SLOW_UPLOAD: Duration = Duration::from_secs(5);

/// The journal's progress and current problems.
pub(super) struct StatusTracker {
    pub(super) cluster: ClusterKey,
    pub(super) started_at: Moment,
    /// The last segment that this Pod stored.
    pub(super) stored: Option<Upload>,
    /// The writes confirmed by the last stored segment, which may be from a previous Pod.
    pub(super) confirmed: ConfirmedWrites,
    /// `None` until the backup catalog has been read.
    pub(super) backup_summary: Option<BackupSummary>,
    /// Why uploading the current segment failed.
    pub(super) upload_error: Option<String>,
    /// Why a primary's replication stream is not being read, if known.
    pub(super) follow_problem: Option<String>,
}

impl StatusTracker {
    /// Returns why a new backup is needed, if it is. The *base* backup is the newest one, from which a replay of
    /// the journal starts.
    ///
    /// A gap in the journal is only reported once a stored segment records it. A replay starts at the last segment
    /// stored before its backup, so a backup taken any sooner would still have the gap in its replay.
    pub(super) fn backup_reason(&self, recorder: &Recorder) -> Option<&'static str> {
        let (stored, backup_summary) = self.stored.as_ref().zip(self.backup_summary.as_ref())?;
        if stored.needs_snapshot && recorder.needs_snapshot() {
            let why = if backup_summary.base.is_some() {
                recorder.base_problem().unwrap_or("the journal has a gap")
            } else {
                "the journal has no base backup"
            };
            return Some(why);
        }
        if recorder.has_scaled_in() {
            return Some("the newest backup has more shards than the cluster");
        }
        let newest = backup_summary.catalog.made_by(&self.cluster).next()?;
        newest
            .is_worth_replacing(&stored.header.bookmark)
            .then_some("replaying the journal would take too long")
    }

    pub(super) fn report(&self, recorder: &Recorder, outbox: &Outbox, now: Moment) -> JournalReport {
        let timeline = self.stored.as_ref().map(|stored| &stored.header.timeline);
        let windows = match (timeline, &self.backup_summary) {
            (Some(timeline), Some(summary)) => {
                let backups = summary.catalog.made_by(&self.cluster);
                let readable = backups.filter(|backup| {
                    backup.journal.as_ref().is_some_and(|start| recorder.can_decrypt(start))
                });
                Span::union(readable.filter_map(|backup| backup.window(timeline, &summary.needed)))
            }
            _ => Vec::new(),
        };
        let has_base =
            self.stored.as_ref().is_some_and(|stored| !stored.needs_snapshot) && !windows.is_empty();
        // The journal is whole if all slots are being recorded and can be restored. If it is not, the lag is
        // the time since it was last complete, or else since this Pod started.
        let is_whole = has_base && recorder.is_whole();
        let lag_ms = if is_whole {
            outbox
                .oldest_write()
                .map_or(0, |arrived| arrived.elapsed().as_millis().try_into().unwrap_or(u64::MAX))
        } else {
            now.since(
                timeline
                    .and_then(|stored_timeline| stored_timeline.complete_until)
                    .unwrap_or(self.started_at),
            )
            .max(0)
            .unsigned_abs()
        };
        let is_in_window = |before: Moment| windows.iter().any(|window: &Span| window.contains(before));
        let flushes = timeline
            .iter()
            .flat_map(|stored_timeline| &stored_timeline.flushes)
            .filter(|flush| is_in_window(flush.before));
        let untimed = timeline.iter().flat_map(|stored_timeline| stored_timeline.recent_untimed());
        let newest =
            self.backup_summary.as_ref().and_then(|summary| summary.catalog.made_by(&self.cluster).next());
        JournalReport {
            has_begun: self.stored.is_some(),
            is_whole,
            followed: recorder.followed().cloned().collect(),
            progress: recorder.progress(&self.confirmed),
            lag_ms,
            problem: self.problem(outbox.in_flight.front().map(|upload| upload.closed_at)),
            wants_backup: self.backup_reason(recorder).map(str::to_owned),
            newest_backup: newest.map(|backup| backup.name.clone()),
            backup_took_ms: newest.map_or(0, Backup::duration_ms),
            flushes: flushes.cloned().collect(),
            untimed: untimed.filter(|period| is_in_window(period.until)).copied().collect(),
            windows,
            downtimes: self.downtimes(),
            earlier_windows: self
                .backup_summary
                .as_ref()
                .map_or_default(|summary| summary.earlier_windows.clone()),
            restorable: self
                .stored
                .as_ref()
                .map_or_default(|stored| recorder.restorable_offsets(&stored.header)),
            last_segment: self.stored.as_ref().map(|stored| stored.header.bookmark.segment.clone()),
            confirmed: self.confirmed.clone(),
            stale: recorder.stale_primaries(),
            unrecoverable: recorder.unrecoverable().cloned().collect(),
            at: now,
        }
    }

    fn downtimes(&self) -> Vec<Downtime> {
        let Some((stored, summary)) = self.stored.as_ref().zip(self.backup_summary.as_ref()) else {
            return Vec::new();
        };
        summary.catalog.downtimes(&self.cluster, &stored.header.bookmark)
    }

    fn problem(&self, upload_since: Option<Instant>) -> Option<String> {
        let is_slow = upload_since.is_some_and(|since| since.elapsed() > SLOW_UPLOAD);
        let slow = is_slow.then(|| "the storage is slow or unresponsive".to_owned());
        self.upload_error.clone().or(slow).or_else(|| self.follow_problem.clone())
    }
}
