//! One replication stream that is being recorded. A failover begins a new one, which continues the old
//! one from some offset.

use serde::{Deserialize, Serialize};

use super::bookmark::Start;
use crate::model::ids::Moment;
use crate::model::lost_writes::StreamPosition;
use crate::model::slots::Slots;

/// The most failovers that a track remembers. After more of them, the journal asks for a snapshot.
const ANCESTORS: usize = 16;

/// What the journal has of a stream.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Track {
    /// The replication id.
    pub id: String,
    /// The streams that it continues, each with the last offset that both share, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<StreamPosition>,
    /// The version of its primary, such as `9.1.2`.
    pub server_version: String,
    /// The offset from which no byte is missing.
    pub since: u64,
    /// The last offset between two commands that is stored.
    pub end: u64,
    /// When the stream had that length.
    pub seen_at: Moment,
    /// The slots of its primary then.
    pub slots: Slots,
    /// The config epoch of its primary then.
    pub epoch: u64,
    /// The slots to which it may have had writes that are not confirmed yet.
    pub written_to: Slots,
    /// The last moment at which its node had neither keys nor slots. A replay can begin there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub empty: Option<Emptiness>,
    /// The slots that arrive key by key, each group with an offset from before its first key.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub importing: Vec<(Slots, u64)>,
    /// Whether the timeline has the gap before `since`, if there is one.
    pub is_settled: bool,
    /// The `maxmemory` of its primary in bytes, where 0 means no limit; `None` if it is not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maxmemory: Option<u64>,
    /// The time of the segment in which that was last lowered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shrunk_at: Option<Moment>,
    /// The bytes that counted against `maxmemory`; 0 in the segments of earlier releases.
    pub used_memory: u64,
}

/// A moment at which a node had neither keys nor slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Emptiness {
    /// The offset of its stream.
    pub offset: u64,
    /// The time.
    pub at: Moment,
}

/// The newest snapshot of the cluster, from which a lost shard would be refilled.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Base {
    /// Where its replay begins.
    pub start: Start,
    /// The place of each of its shards in the stream.
    pub shards: Vec<StreamPosition>,
}

impl Track {
    /// Returns a track without a past.
    pub(super) fn beginning_at(position: &StreamPosition, now: Moment) -> Self {
        let StreamPosition { id, offset } = position.clone();
        Self { id, since: offset, end: offset, seen_at: now, ..Self::default() }
    }

    /// Returns the track of a replica that was promoted at `branch`, and has the new id `id`.
    pub(super) fn continued_as(&self, id: &str, branch: &StreamPosition) -> Self {
        let mut ancestors = self.ancestors.clone();
        ancestors.push(branch.clone());
        ancestors.drain(..ancestors.len().saturating_sub(ANCESTORS));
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

    /// Whether one of two tracks continues the other, or both are the same.
    pub(super) fn is_related_to(&self, other: &Self) -> bool {
        let descends = |late: &Self, early: &Self| late.ancestors.iter().any(|former| former.id == early.id);
        self.id == other.id || descends(self, other) || descends(other, self)
    }

    /// Whether a replay from this snapshot reaches its end.
    pub(super) fn is_reached_from(&self, base: &Base) -> bool {
        let begins_empty = self.empty.is_some_and(|empty| empty.at >= base.start.bookmark.at);
        self.is_settled && (begins_empty || base.shards.iter().any(|position| self.includes(position)))
    }

    /// Whether its primary has less memory than at some time after this snapshot, so that the replay may not fit.
    pub(super) fn has_shrunk_since(&self, base: &Base) -> bool {
        self.shrunk_at.is_some_and(|at| at > base.start.bookmark.at)
    }

    pub(super) fn note_maxmemory(&mut self, bytes: u64, at: Moment) {
        if let Some(before) = self.maxmemory.replace(bytes)
            && bytes > 0
            && (before == 0 || bytes < before)
        {
            self.shrunk_at = Some(at);
        }
    }

    fn includes(&self, position: &StreamPosition) -> bool {
        let is_shared =
            |former: &StreamPosition| former.id == position.id && position.offset <= former.offset;
        self.since <= position.offset && (self.id == position.id || self.ancestors.iter().any(is_shared))
    }

    /// Notes which slots arrive now. `before` is the offset at the previous observation.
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
