//! The recording state of a replication stream. A failover starts a new stream, which branches from the
//! old stream at some offset.

use serde::{Deserialize, Serialize};

use super::bookmark::Start;
use super::capabilities::Capabilities;
use super::primary::Primary;
use crate::model::ids::{Moment, Version};
use crate::model::lost_writes::StreamPosition;
use crate::model::slots::Slots;

/// How many failovers a track remembers. Beyond that, the journal requests a new snapshot.
const MAX_ANCESTORS: usize = 16;

/// Describes the recorded part of a replication stream.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Track {
    /// The replication id.
    pub id: String,
    /// The streams that this stream descends from, oldest first, each with the last shared offset.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<StreamPosition>,
    /// The primary's Valkey version, such as `9.1.2`.
    pub server_version: String,
    /// The offset from which the recording has no gaps.
    pub since: u64,
    /// The last stored offset on a command boundary.
    pub end: u64,
    /// When the stream was observed at `end`.
    pub seen_at: Moment,
    /// The primary's slots at `seen_at`.
    pub slots: Slots,
    /// The primary's config epoch at `seen_at`.
    pub epoch: u64,
    /// The slots that may have writes in this stream that the journal has not yet confirmed as durable.
    pub written_to: Slots,
    /// The last point at which the node had no keys or slots. A replay can start there without a
    /// snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub empty: Option<EmptyPoint>,
    /// The database that the stream has selected at `end`.
    #[serde(skip_serializing_if = "is_zero")]
    pub database: u64,
    /// The number of atomic slot imports that have begun in the stream but not ended, at `end`.
    #[serde(skip_serializing_if = "is_zero")]
    pub open_imports: u64,
    /// Groups of slots being imported key by key, each with an offset from before its first key
    /// arrived.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub importing: Vec<(Slots, u64)>,
    /// Whether the start of the recording is accounted for: either no writes are missing before `since`, or the gap
    /// is in the timeline.
    pub is_settled: bool,
    /// The primary's `maxmemory` in bytes, if known. 0 means no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maxmemory: Option<u64>,
    /// What the primary accepts, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capabilities: Option<Capabilities>,
    /// The time of the last segment in which `maxmemory` or the capabilities were reduced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shrunk_at: Option<Moment>,
    /// The time of the last segment in which an older Valkey release line took over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub downgraded_at: Option<Moment>,
    /// The bytes that counted against `maxmemory`; 0 in the segments of earlier releases.
    pub used_memory: u64,
}

/// A moment at which a node had neither keys nor slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EmptyPoint {
    /// The replication offset.
    pub offset: u64,
    /// The time.
    pub at: Moment,
    /// The database that the stream had selected.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub database: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The newest snapshot of the cluster, from which a lost shard would be reloaded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BaseSnapshot {
    /// The journal position at which the replay begins.
    pub start: Start,
    /// The replication position of each shard's snapshot.
    pub shards: Vec<StreamPosition>,
}

impl Track {
    /// Creates a track with no ancestors.
    pub(super) fn beginning_at(position: &StreamPosition, now: Moment) -> Self {
        let StreamPosition { id, offset } = position.clone();
        Self { id, since: offset, end: offset, seen_at: now, ..Self::default() }
    }

    /// Returns the track that continues this one after a failover. The replica was promoted at position `branch`,
    /// and its new replication ID is `id`.
    pub(super) fn continued_as(&self, id: &str, branch: &StreamPosition) -> Self {
        let mut ancestors = self.ancestors.clone();
        ancestors.push(branch.clone());
        ancestors.drain(..ancestors.len().saturating_sub(MAX_ANCESTORS));
        let empty = self.empty.filter(|empty| empty.offset <= branch.offset);
        let importing =
            self.importing.iter().map(|(group, since)| (group.clone(), branch.offset.min(*since))).collect();
        Self {
            id: id.to_owned(),
            ancestors,
            end: self.end.min(branch.offset),
            empty,
            importing,
            ..self.clone()
        }
    }

    /// Whether both tracks are the same stream, or either descends from the other.
    pub(super) fn is_related_to(&self, other: &Self) -> bool {
        let descends = |late: &Self, early: &Self| late.ancestors.iter().any(|former| former.id == early.id);
        self.id == other.id || descends(self, other) || descends(other, self)
    }

    /// Whether a replay from this snapshot can reach the end of the track.
    pub(super) fn is_reached_from(&self, base: &BaseSnapshot) -> bool {
        let begins_empty = self.empty.is_some_and(|empty| empty.at >= base.start.bookmark.at);
        self.is_settled && (begins_empty || base.shards.iter().any(|position| self.includes(position)))
    }

    /// Whether the primary's `maxmemory` or capabilities have been reduced since this snapshot, so that a replay may
    /// fail.
    pub(super) fn has_shrunk_since(&self, base: &BaseSnapshot) -> bool {
        self.shrunk_at.is_some_and(|at| at > base.start.bookmark.at)
    }

    /// Whether a replay from this snapshot includes data from a newer Valkey release line than the primary's.
    pub(super) fn was_downgraded_since(&self, base: &BaseSnapshot) -> bool {
        self.downgraded_at.is_some_and(|at| at > base.start.bookmark.at)
    }

    /// Whether this version is of an older release line than the one that was last recorded.
    pub(super) fn is_downgrade(&self, version: Version) -> bool {
        self.server_version.parse().is_ok_and(|before: Version| version.line() < before.line())
    }

    /// Records the primary's `maxmemory` and capabilities, and sets `shrunk_at` if either is reduced.
    pub(super) fn note_limits(&mut self, primary: &Primary, at: Moment) {
        let bytes = primary.maxmemory;
        let has_less_memory =
            self.maxmemory.replace(bytes).is_some_and(|before| bytes > 0 && (before == 0 || bytes < before));
        let before = self.capabilities.replace(primary.capabilities.clone());
        if has_less_memory || before.is_some_and(|before| !primary.capabilities.include(&before)) {
            self.shrunk_at = Some(at);
        }
    }

    /// Records that an atomic slot import has ended. If its start was not recorded, the node had hidden keys while it
    /// looked empty, so no replay may start there.
    pub(super) fn end_import(&mut self) {
        match self.open_imports.checked_sub(1) {
            Some(remaining) => self.open_imports = remaining,
            None if self.slots.is_empty() => (self.empty, self.is_settled) = (None, false),
            None => {}
        }
    }

    /// Whether the position lies in the gap-free recording, on this stream or on an ancestor before it branched
    /// off.
    fn includes(&self, position: &StreamPosition) -> bool {
        let is_shared =
            |former: &StreamPosition| former.id == position.id && position.offset <= former.offset;
        self.since <= position.offset && (self.id == position.id || self.ancestors.iter().any(is_shared))
    }

    /// Records which slots are currently being imported. `before` is the offset at the previous
    /// observation.
    pub(super) fn note_incoming(&mut self, incoming: &Slots, before: u64) {
        let mut new = incoming.clone();
        for (group, _) in &mut self.importing {
            *group = group.and(incoming);
            new = new.minus(group);
        }
        self.importing.push((new, before));
        self.importing.retain(|(group, _)| !group.is_empty());
    }
}
