//! Places in a journal, as segments and manifests record them.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::ids::Moment;

/// The place of a segment in the journal of a cluster. Later ones are greater.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct SegmentId {
    /// The directory of the Pod that has written it. No two Pods write the same file.
    pub run: String,
    /// Its number in that run, from 0.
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
    /// The time, by the clock of the journal.
    pub at: Moment,
    /// The number of all segments of the cluster up to it, deleted or not.
    #[serde(default)]
    pub segments: u64,
    /// The bytes of the streams in them.
    #[serde(default)]
    pub bytes: u64,
}

/// Where the replay for a snapshot begins, as its manifest records it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Start {
    /// The last segment from before the snapshot.
    #[serde(flatten)]
    pub bookmark: Bookmark,
    /// Whether the journal has asked for the snapshot, between those of a schedule.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_extra: bool,
}
