//! Combines a cluster's backups with its journal to find the restorable time windows, and what restoring them costs.

use super::{Backup, Catalog};
use crate::model::ids::ClusterKey;
use crate::model::transfer::journal::{Bookmark, Downtime, NeededSegments, Span, Timeline, replay_ms};

/// A replay must take this many times as long as a backup to justify a new one, whose forks also burden the nodes.
const REPLAY_FACTOR: i64 = 4;
/// A replay of up to this many milliseconds never justifies a backup.
const SHORT_REPLAY_MS: i64 = 30_000;
/// The milliseconds that a rewind needs to close the cluster, start its Pod and reopen the cluster.
const REWIND_OVERHEAD_MS: i64 = 6000;
/// The most downtime estimates that are reported.
const MAX_DOWNTIMES: usize = 16;

impl Backup {
    /// Whether this is an *extra* backup: one that the journal requested outside the schedule.
    pub fn is_extra(&self) -> bool {
        self.journal.as_ref().is_some_and(|start| start.is_extra)
    }

    /// Returns how long the backup took, in milliseconds. Loading it takes about as long.
    pub fn duration_ms(&self) -> i64 {
        self.finished_at.since(self.started_at)
    }

    /// Whether a new backup costs less than replaying the journal from this one up to the segment `last`.
    pub fn is_worth_replacing(&self, last: &Bookmark) -> bool {
        let limit_ms = self.duration_ms().saturating_mul(REPLAY_FACTOR).max(SHORT_REPLAY_MS);
        self.journal.as_ref().is_some_and(|start| replay_ms(&start.bookmark, last) > limit_ms)
    }

    /// Returns the time window that can be restored from this backup.
    pub fn window(&self, timeline: &Timeline, needed: &NeededSegments) -> Option<Span> {
        let start = self.journal.as_ref()?;
        let deleted_from = needed.end_after(&start.bookmark.segment).map(|trim| trim.at);
        timeline.window_of(start, self.finished_at, deleted_from)
    }
}

impl Catalog {
    /// Returns the backups made by the cluster with this UID, newest first.
    pub fn made_by<'a>(&'a self, cluster: &ClusterKey) -> impl Iterator<Item = &'a Backup> {
        self.newest_first().filter(|backup| backup.is_made_by(cluster))
    }

    /// Returns the journal segments that a cluster's backups need. `trims` are the journal positions at which
    /// deleted backups started; segments after them may be missing.
    pub fn needed_segments(&self, cluster: &ClusterKey, trims: Vec<Bookmark>) -> NeededSegments {
        let starts = self.made_by(cluster).filter_map(|backup| backup.journal.as_ref());
        NeededSegments { starts: starts.map(|start| start.bookmark.segment.clone()).collect(), trims }
    }

    /// Estimates the downtime of a rewind for each of a cluster's backups, oldest first. `last` is the journal's
    /// last segment. If there are many backups, the first estimate is the worst case of all the oldest ones.
    pub fn downtimes(&self, cluster: &ClusterKey, last: &Bookmark) -> Vec<Downtime> {
        let (mut downtimes, mut end) = (Vec::<Downtime>::new(), last);
        for backup in self.made_by(cluster) {
            let Some(start) = &backup.journal else { continue };
            let min_ms = REWIND_OVERHEAD_MS.saturating_add(backup.duration_ms());
            let max_ms = min_ms.saturating_add(replay_ms(&start.bookmark, end));
            let mut downtime = Downtime { from: backup.finished_at, min_ms, max_ms };
            if downtimes.len() == MAX_DOWNTIMES
                && let Some(later) = downtimes.pop()
            {
                let worst_ms = later.max_ms.max(max_ms);
                (downtime.min_ms, downtime.max_ms) = (worst_ms, worst_ms);
            }
            downtimes.push(downtime);
            end = &start.bookmark;
        }
        downtimes.reverse();
        downtimes
    }

    /// Returns a cluster's restorable time windows, oldest first.
    pub fn windows(&self, cluster: &ClusterKey, timeline: &Timeline, needed: &NeededSegments) -> Vec<Span> {
        Span::union(self.made_by(cluster).filter_map(|backup| backup.window(timeline, needed)))
    }
}
