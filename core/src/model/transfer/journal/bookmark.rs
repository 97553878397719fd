//! Positions in the journal (the continuous backup's write log), as recorded in its segment files and
//! in backup manifests.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::ids::Moment;

/// Identifies a segment in a cluster's journal. IDs sort chronologically.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct SegmentId {
    /// The name of the run: the storage directory that belongs to the Pod that wrote the segment. No two Pods write
    /// the same file.
    pub run: String,
    /// The zero-based index within the run.
    pub sequence: u64,
}

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "segment {} of run {}", self.sequence, self.run)
    }
}

/// A segment, with the time at which it was closed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Bookmark {
    /// The segment.
    #[serde(flatten)]
    pub segment: SegmentId,
    /// The closing time, by the journal's clock.
    pub at: Moment,
    /// The cluster's cumulative segment count, including deleted segments.
    #[serde(default)]
    pub segments: u64,
    /// The cumulative number of replication stream bytes in those segments.
    #[serde(default)]
    pub bytes: u64,
}

/// The journal position from which writes are replayed onto a snapshot, as the backup's manifest records it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Start {
    /// The last segment from before the snapshot.
    #[serde(flatten)]
    pub bookmark: Bookmark,
    /// Whether the journal requested the snapshot outside the schedule.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_extra: bool,
}
