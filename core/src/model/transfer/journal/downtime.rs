//! Estimates how long a replay takes, and so how long a rewind closes the cluster. The constants are rounded
//! from the measurements in docs/contribute/benchmarks.md.

use serde::{Deserialize, Serialize};

use super::bookmark::Bookmark;
use crate::model::ids::Moment;

/// The replication stream bytes that are verified and replayed per millisecond.
const BYTES_PER_MS: u64 = 50_000;
/// The number of segments that are processed per millisecond, apart from their data.
const SEGMENTS_PER_MS: u64 = 50;
/// The milliseconds that each unmerged segment adds: two reads of 25 ms, eight at a time.
const UNMERGED_SEGMENT_MS: u64 = 6;

/// How long a rewind takes that starts from one backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Downtime {
    /// When the backup finished. It is used for all times until the next one.
    pub from: Moment,
    /// The downtime for a rewind to `from`, in milliseconds.
    pub min_ms: i64,
    /// The downtime for a rewind to the last time that uses this backup, in milliseconds.
    pub max_ms: i64,
}

/// Returns how many milliseconds it takes to replay the segments from `first` to `last`.
pub fn replay_ms(first: &Bookmark, last: &Bookmark) -> i64 {
    let segments = last.segments.saturating_sub(first.segments);
    let unmerged = segments.saturating_sub(last.merged_segments.saturating_sub(first.merged_segments));
    let data_ms = last.bytes.saturating_sub(first.bytes) / BYTES_PER_MS + segments / SEGMENTS_PER_MS;
    data_ms.saturating_add(unmerged.saturating_mul(UNMERGED_SEGMENT_MS)).try_into().unwrap_or(i64::MAX)
}
