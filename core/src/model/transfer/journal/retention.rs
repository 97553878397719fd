//! Decides which segments the retained snapshots need.
//!
//! A snapshot needs every segment from its own start to the start of the first later snapshot that was deleted.
//! That position is recorded as a *trim*. An old snapshot that the user has pinned therefore keeps only the writes
//! from its own period, rather than years of journal.

use super::bookmark::{Bookmark, SegmentId};

/// The segments to retain for one cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NeededSegments {
    /// The start segments of the retained snapshots.
    pub starts: Vec<SegmentId>,
    /// The start positions of deleted snapshots. Segments after these positions may be missing.
    pub trims: Vec<Bookmark>,
}

impl NeededSegments {
    /// Returns the last segment retained for a replay from `start`, or `None` if all later segments are
    /// retained.
    pub fn end_after(&self, start: &SegmentId) -> Option<&Bookmark> {
        self.trims.iter().filter(|trim| trim.segment > *start).min()
    }

    /// Whether deleting the snapshot that starts at `deleted` shortens a retained snapshot's replay, so
    /// that a trim must be recorded.
    pub fn needs_trim_at(&self, deleted: &SegmentId) -> bool {
        let is_cut_short = |start: &SegmentId| {
            start < deleted && self.end_after(start).is_none_or(|end| end.segment > *deleted)
        };
        self.starts.iter().any(is_cut_short)
    }

    /// Whether one snapshot needs all the segments from `first` to `last`.
    pub fn needs_all_between(&self, first: &SegmentId, last: &SegmentId) -> bool {
        self.starts
            .iter()
            .any(|start| start <= first && self.end_after(start).is_none_or(|end| end.segment >= *last))
    }

    /// Whether any of the segments from `first` to `last` is needed.
    pub fn needs_any_between(&self, first: &SegmentId, last: &SegmentId) -> bool {
        self.starts
            .iter()
            .any(|start| start <= last && self.end_after(start).is_none_or(|end| end.segment >= *first))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(sequence: u64) -> SegmentId {
        SegmentId { run: "1".to_owned(), sequence }
    }

    #[test]
    fn pinned_snapshot_retains_only_its_period() {
        let mut needed = NeededSegments { starts: vec![id(100), id(700)], trims: Vec::new() };
        assert!(!needed.needs_trim_at(&id(50)) && needed.needs_trim_at(&id(300)));
        needed.trims.push(Bookmark { segment: id(300), ..Bookmark::default() });
        assert!(!needed.needs_trim_at(&id(500)));
        let kept =
            (0..9).filter(|hundred| needed.needs_any_between(&id(hundred * 100), &id(hundred * 100 + 99)));
        assert_eq!(kept.collect::<Vec<_>>(), [1, 2, 3, 7, 8]);
    }
}
