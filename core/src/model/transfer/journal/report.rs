//! What the Pod of the journal tells the operator, as JSON.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::bookmark::SegmentId;
use super::confirmed::{ConfirmedBranch, ConfirmedWrites};
use super::timeline::{Flush, Span};
use crate::model::ids::{Moment, NodeId};

/// The state of a running journal. No confirmation depends on its arrival.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct JournalReport {
    /// Whether it has stored a segment, so that a snapshot can refer to it.
    pub has_begun: bool,
    /// Whether all slots are recorded, and the newest snapshot leads to their last writes.
    pub is_whole: bool,
    /// The primaries whose streams it reads.
    pub followed: BTreeSet<NodeId>,
    /// The milliseconds for which the oldest write that cannot be restored has waited.
    pub lag_ms: u64,
    /// What keeps it from storing writes.
    pub problem: Option<String>,
    /// Why it asks for a snapshot.
    pub wants_backup: Option<String>,
    /// The newest snapshot of the cluster that it has found.
    pub newest_backup: Option<String>,
    /// The milliseconds that it has taken.
    pub backup_took_ms: i64,
    /// The times that can be restored, the oldest first.
    pub windows: Vec<Span>,
    /// The times that can be restored from earlier clusters with the same namespace and name.
    pub earlier_windows: Vec<Span>,
    /// The flushes in its own windows.
    pub flushes: Vec<Flush>,
    /// By replication ID, the offset up to which a restore to the end of the last window has every write.
    pub restorable: BTreeMap<String, u64>,
    /// The last segment that it has stored.
    pub last_segment: Option<SegmentId>,
    /// The confirmed writes, according to the last stored segment of any Pod.
    pub confirmed: ConfirmedWrites,
    /// The primaries that lack some of them, each with the branch that has those writes.
    pub stale: BTreeMap<NodeId, ConfirmedBranch>,
    /// The primaries whose present data no replay reaches.
    pub unrecoverable: BTreeSet<NodeId>,
    /// The time of the report, by the journal's clock.
    pub at: Moment,
}
