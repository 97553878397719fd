//! Tracks how far each shard's writes are confirmed. The journal stores this in a segment before any client is told, so
//! every later journal Pod can tell whether a promoted replica lacks a confirmed write. A *branch* is a replication
//! stream together with its predecessors from before each failover.

use serde::{Deserialize, Serialize};

use crate::model::ids::Moment;
use crate::model::lost_writes::{StreamPosition, WriteHistory};
use crate::model::slots::Slots;

/// How many earlier streams a branch remembers, and thus how many failovers a stale replica can miss
/// and still be recognized.
const MAX_ANCESTORS: usize = 4;
/// How long a branch without slots is kept after its primary was last seen, in milliseconds.
const SLOTLESS_RETENTION_MS: i64 = 600_000;

/// The confirmed writes of one shard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ConfirmedBranch {
    /// The end of the last confirmed write. Offsets continue across failovers.
    #[serde(flatten)]
    pub end: StreamPosition,
    /// The streams that this branch descends from, oldest first, each with the last shared offset.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<StreamPosition>,
    /// The primary's slots.
    pub slots: Slots,
    /// When the primary was last seen.
    pub seen_at: Moment,
}

/// A node's replication history, oldest first: each stream and the offset up to which the node has
/// applied it.
#[derive(Clone, Debug)]
pub struct Ancestry(Vec<StreamPosition>);

impl Ancestry {
    /// Returns a primary's ancestry. It covers the primary's entire stream, including writes since the
    /// last observation.
    pub fn of_primary(ancestors: &[StreamPosition], id: &str) -> Self {
        let own = StreamPosition { id: id.to_owned(), offset: u64::MAX };
        Self(ancestors.iter().cloned().chain([own]).collect())
    }

    /// Returns a replica's ancestry, which ends at its current offset.
    pub fn of_replica(history: &WriteHistory) -> Self {
        Self(history.branch.iter().chain([&history.end]).cloned().collect())
    }
}

impl ConfirmedBranch {
    /// Returns the offset up to which a node has this branch; `None` if they share no stream.
    fn shared_offset(&self, ancestry: &Ancestry) -> Option<u64> {
        for own in self.ancestors.iter().chain([&self.end]).rev() {
            if let Some(theirs) = ancestry.0.iter().find(|theirs| theirs.id == own.id) {
                return Some(own.offset.min(theirs.offset));
            }
        }
        None
    }

    /// Whether the node with this ancestry has any part of this branch.
    pub fn shares_stream_with(&self, ancestry: &Ancestry) -> bool {
        self.shared_offset(ancestry).is_some()
    }

    /// Whether the node with this ancestry shares a stream with this branch but is missing confirmed writes.
    pub fn is_missing_from(&self, ancestry: &Ancestry) -> bool {
        self.shared_offset(ancestry).is_some_and(|offset| offset < self.end.offset)
    }

    fn ancestry(&self) -> Ancestry {
        Ancestry::of_primary(&self.ancestors, &self.end.id)
    }
}

/// The confirmed branch of every shard.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ConfirmedWrites(Vec<ConfirmedBranch>);

impl ConfirmedWrites {
    /// Whether nothing has been confirmed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the branch of the node's shard: the one that shares a stream with the node's ancestry.
    pub fn branch_of(&self, ancestry: &Ancestry) -> Option<&ConfirmedBranch> {
        self.0.iter().find(|branch| branch.shares_stream_with(ancestry))
    }

    /// Returns the branches with confirmed writes in any of these slots.
    pub fn of_slots<'a>(&'a self, slots: &Slots) -> impl Iterator<Item = &'a ConfirmedBranch> {
        self.0.iter().filter(|branch| branch.slots.overlaps(slots))
    }

    /// Returns the shard's branch if the node is missing any of its writes.
    pub fn missing_from(&self, ancestry: &Ancestry) -> Option<&ConfirmedBranch> {
        self.branch_of(ancestry).filter(|branch| branch.is_missing_from(ancestry))
    }

    /// Replaces a shard's branch with `new`, and removes the slots of `new` from all other branches. Does nothing
    /// if `new` is missing writes that are already confirmed.
    pub fn extend(&mut self, mut new: ConfirmedBranch) {
        let ancestry = new.ancestry();
        if self.missing_from(&ancestry).is_some() {
            return;
        }
        for earlier in self.0.extract_if(.., |branch| branch.shares_stream_with(&ancestry)) {
            new.end.offset = new.end.offset.max(earlier.end.offset);
        }
        for other in self.0.iter_mut().filter(|other| other.slots.overlaps(&new.slots)) {
            other.slots = other.slots.minus(&new.slots);
        }
        self.0.retain(|other| {
            !other.slots.is_empty() || new.seen_at.since(other.seen_at) < SLOTLESS_RETENTION_MS
        });
        new.ancestors.drain(..new.ancestors.len().saturating_sub(MAX_ANCESTORS));
        self.0.push(new);
    }

    /// Merges in the writes that the previous journal Pod confirmed. Where one of this Pod's branches lacks any of
    /// those writes, the previous Pod's branch replaces it.
    pub(super) fn merge(&mut self, earlier: &Self) {
        for branch in std::mem::replace(self, earlier.clone()).0 {
            self.extend(branch);
        }
    }

    /// Drops the branch whose newest stream has the replication ID `id`.
    pub(super) fn forget(&mut self, id: &str) {
        self.0.retain(|branch| branch.end.id != id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(id: &str, offset: u64) -> StreamPosition {
        StreamPosition { id: id.to_owned(), offset }
    }

    fn branch(ancestors: &[StreamPosition], end: StreamPosition) -> ConfirmedBranch {
        ConfirmedBranch { end, ancestors: ancestors.to_vec(), slots: Slots::all(), seen_at: Moment(0) }
    }

    #[test]
    fn detects_primary_missing_confirmed_writes() {
        let confirmed = ConfirmedWrites(vec![branch(&[at("first", 50)], at("second", 80))]);
        let lacks =
            |ancestors: &[_], id| confirmed.missing_from(&Ancestry::of_primary(ancestors, id)).is_some();
        assert!(!lacks(&[at("first", 50)], "second") && !lacks(&[at("second", 80)], "third"));
        assert!(lacks(&[at("second", 79)], "third"), "a stale replica");
        assert!(lacks(&[at("first", 90)], "third"), "a replica that missed the failover");
        assert!(lacks(&[], "first"), "the deposed primary");
        assert!(!lacks(&[], "other"), "another shard");
    }

    #[test]
    fn merge_discards_stale_branch() {
        let earlier = ConfirmedWrites(vec![branch(&[], at("first", 80))]);
        let mut own = ConfirmedWrites(vec![branch(&[at("first", 50)], at("stale", 99))]);
        own.merge(&earlier);
        assert_eq!(own, earlier);
    }
}
