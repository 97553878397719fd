//! The journal Pod's JSON status report to the operator.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::bookmark::SegmentId;
use super::confirmed::{ConfirmedBranch, ConfirmedWrites};
use super::downtime::Downtime;
use super::timeline::{Flush, Span};
use crate::model::ids::{Moment, NodeId};

/// The state of a running journal. Writes are confirmed whether or not the operator receives this
/// report.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct JournalReport {
    /// Whether the Pod has stored a segment that a snapshot can refer to.
    pub has_begun: bool,
    /// Whether all slots are being recorded, and their latest writes can be replayed from the newest
    /// snapshot.
    pub is_whole: bool,
    /// The primaries whose replication streams the Pod is reading.
    pub followed: BTreeSet<NodeId>,
    /// How far the Pod has got with each of them.
    pub progress: BTreeMap<NodeId, StreamProgress>,
    /// The age of the oldest write that is not restorable yet, in milliseconds.
    pub lag_ms: u64,
    /// Why writes cannot be stored.
    pub problem: Option<String>,
    /// Why the journal needs a new snapshot.
    pub wants_backup: Option<String>,
    /// The cluster's newest backup in the storage.
    pub newest_backup: Option<String>,
    /// How long that backup took, in milliseconds.
    pub backup_took_ms: i64,
    /// The restorable time windows, oldest first.
    pub windows: Vec<Span>,
    /// The restorable time windows of earlier clusters with the same namespace and name.
    pub earlier_windows: Vec<Span>,
    /// The estimated downtime of a rewind, for each backup, oldest first.
    pub downtimes: Vec<Downtime>,
    /// The `FLUSHALL` and `FLUSHDB` commands within `windows`.
    pub flushes: Vec<Flush>,
    /// The periods within `windows` whose writes have no timestamps.
    pub untimed: Vec<Span>,
    /// For each replication ID, the offset up to which all writes are included in a restore to the end of the last
    /// window.
    pub restorable: BTreeMap<String, u64>,
    /// The last stored segment.
    pub last_segment: Option<SegmentId>,
    /// The confirmed writes, according to the last stored segment of any Pod.
    pub confirmed: ConfirmedWrites,
    /// The primaries that are missing confirmed writes, each with the branch that contains those
    /// writes.
    pub stale: BTreeMap<NodeId, ConfirmedBranch>,
    /// The primaries whose current data cannot be recovered by a replay.
    pub unrecoverable: BTreeSet<NodeId>,
    /// The time of the report, by the journal's clock.
    pub at: Moment,
}

/// The journal's progress in one primary's replication stream, as offsets in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StreamProgress {
    /// The end of the last command that was read.
    pub received: u64,
    /// The offset up to which all writes are confirmed. It equals `received` if only heartbeats are not.
    pub confirmed: u64,
}
