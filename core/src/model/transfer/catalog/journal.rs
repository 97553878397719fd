//! Combines a cluster's backups with its journal (the continuous backup's write log) to find the
//! restorable time windows.

use super::{Backup, Catalog};
use crate::model::ids::ClusterKey;
use crate::model::transfer::journal::{Bookmark, NeededSegments, Span, Timeline};

impl Backup {
    /// Whether this is an *extra* backup: one that the journal requested outside the schedule.
    pub fn is_extra(&self) -> bool {
        self.journal.as_ref().is_some_and(|start| start.is_extra)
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

    /// Returns a cluster's restorable time windows, oldest first.
    pub fn windows(&self, cluster: &ClusterKey, timeline: &Timeline, needed: &NeededSegments) -> Vec<Span> {
        Span::union(self.made_by(cluster).filter_map(|backup| backup.window(timeline, needed)))
    }
}
