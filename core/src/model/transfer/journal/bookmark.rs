//! Positions in the [journal](super), as recorded in its segment files and in backup manifests.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::ids::Moment;

/// The most segments in one run. Its directories then fit into one page of a bucket listing.
const RUN_LENGTH: u64 = 100_000;

/// Identifies a segment in a cluster's journal. IDs sort chronologically.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct SegmentId {
    /// The name of the run: a storage directory that belongs to the Pod that wrote the segment. No two Pods write
    /// the same file.
    pub run: String,
    /// The zero-based index within the run.
    pub sequence: u64,
}

impl SegmentId {
    /// Returns the ID of the same Pod's next segment. After a full run, the Pod appends a counter to the name of
    /// its first run, so that its runs still sort before those of later Pods.
    #[must_use]
    pub fn next(&self) -> Self {
        if self.sequence + 1 < RUN_LENGTH {
            return Self { run: self.run.clone(), sequence: self.sequence + 1 };
        }
        let (first_run, counter) = self.run.split_once('.').unwrap_or((&self.run, "0"));
        let counter: u64 = counter.parse().unwrap_or(0);
        Self { run: format!("{first_run}.{:06}", counter + 1), sequence: 0 }
    }
}

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "segment {} of run {}", self.sequence, self.run)
    }
}

/// A segment, with the time at which it was closed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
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
    /// How many of those segments are known to have been merged.
    #[serde(default)]
    pub merged_segments: u64,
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
    /// Whether this extra snapshot only shortens the replay, because the previous one leads to the same data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shortcut: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn further_runs_sort_before_next_pod() {
        let last_of = |run: &str| SegmentId { run: run.to_owned(), sequence: RUN_LENGTH - 1 };
        let second = last_of("00000007-ab").next();
        let third = last_of(&second.run).next();
        assert_eq!((third.run.as_str(), third.sequence), ("00000007-ab.000002", 0));
        assert!(
            [last_of("00000007-ab"), second.clone(), second.next(), third, last_of("00000007-ac")]
                .is_sorted()
        );
    }
}
