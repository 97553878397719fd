//! Writes that a former primary accepted while it was cut off, and that its successor lacks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ids::{Moment, NodeId, PodName, Shard};
use super::slots::Slots;

/// The most bytes that a cut-off primary adds to its replication stream without a write: a `PING`
/// of 14 bytes every 2 s until `repl-timeout`, and a `REPLCONF GETACK` of 37 bytes for each `WAIT`
/// of its fence.
const HEARTBEAT_BYTES: u64 = 11 * 14 + 8 * 37;

/// A place in a replication stream.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StreamPosition {
    /// The replication id. A replica gets a new one when it is promoted.
    pub id: String,
    /// The bytes of the stream so far.
    pub offset: u64,
}

/// What a node reports about the writes that it has applied.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WriteHistory {
    /// The end of its replication stream.
    pub end: StreamPosition,
    /// Where that stream has left an earlier one. A full sync clears this.
    pub branch: Option<StreamPosition>,
    /// The number of changes to its keys so far.
    pub changes: u64,
}

/// What is known about lost writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Extent {
    /// The successor lacks this many bytes of the replication stream.
    Bytes(u64),
    /// The node has changed keys, and it cannot be told whether its successor has them all.
    Unknown,
}

impl WriteHistory {
    /// Returns the writes of this former primary that the present one lacks. `changes_before` is
    /// its number of changes when it fell silent, if that is known.
    pub fn lost_for(&self, successor: &Self, changes_before: Option<u64>) -> Option<Extent> {
        let has_written = self.changes != changes_before.unwrap_or(0);
        match self.bytes_beyond(successor) {
            Some(0) => None,
            Some(bytes) if bytes > HEARTBEAT_BYTES => Some(Extent::Bytes(bytes)),
            Some(_) | None => has_written.then_some(Extent::Unknown),
        }
    }

    /// Whether this node was promoted, and the other one is still the primary that it left.
    pub fn has_branched_from(&self, other: &Self) -> bool {
        self.branch.as_ref().is_some_and(|branch| branch.id == other.end.id)
    }

    /// Returns how many bytes this stream has beyond the part that it shares with the other one;
    /// `None` if a full sync or a further failover has removed the evidence.
    fn bytes_beyond(&self, other: &Self) -> Option<u64> {
        if let Some(own) = &self.branch
            && own.id == other.end.id
        {
            return Some(self.end.offset.saturating_sub(own.offset));
        }
        let theirs = other.branch.as_ref()?;
        if theirs.id == self.end.id {
            return Some(self.end.offset.saturating_sub(theirs.offset));
        }
        // A partial sync is granted only to a node that has nothing beyond the branch.
        let has_continued =
            self.end.id == other.end.id && self.branch.as_ref().is_some_and(|own| own.id == theirs.id);
        has_continued.then_some(0)
    }
}

/// What earlier passes have seen of nodes that may have accepted writes unseen.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LossHistory {
    /// The members that fell silent, until they are back in their shards.
    pub absent: BTreeMap<NodeId, Absence>,
    /// The losses of the last minutes.
    pub found: Vec<LostWrites>,
}

/// A member that fell silent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Absence {
    /// Its Pod, unless that was deleted before this process started.
    pub pod: Option<PodName>,
    /// Its shard.
    pub shard: Shard,
    /// Whether it was the primary then.
    pub was_primary: bool,
    /// The slots that it owned then. They may have moved to other shards since.
    pub slots: Slots,
    /// Its number of changes to keys then, if that is known.
    pub changes: Option<u64>,
    /// Its writes, if it has returned while no primary of its shard replied. It may end before one does.
    pub uncompared: Option<WriteHistory>,
    /// Whether it has returned, and its writes were compared with those of the primary.
    pub is_compared: bool,
    /// Whether another node was last seen as the shard's primary.
    pub was_replaced: bool,
}

impl Absence {
    /// Compares the writes that a former primary has returned with, until a loss is found. `slots`
    /// are those that the two nodes own now.
    pub fn compare(
        &mut self,
        own: &WriteHistory,
        successor: &WriteHistory,
        slots: &Slots,
        at: Moment,
    ) -> Option<LostWrites> {
        self.conclude(own.lost_for(successor, self.changes)?, slots, at)
    }

    /// Returns the loss of a former primary, unless one was found before.
    pub fn conclude(&mut self, extent: Extent, slots: &Slots, at: Moment) -> Option<LostWrites> {
        if self.is_compared {
            return None;
        }
        self.is_compared = true;
        Some(LostWrites {
            at,
            pod: self.pod.clone(),
            shard: self.shard,
            slots: slots.or(&self.slots),
            extent,
        })
    }
}

/// The writes that a former primary has returned with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostWrites {
    /// When they were found.
    pub at: Moment,
    /// The Pod of the former primary, if it is known.
    pub pod: Option<PodName>,
    /// Its shard.
    pub shard: Shard,
    /// The slots of the shard.
    pub slots: Slots,
    /// How much is lost.
    pub extent: Extent,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(end: (&str, u64), branch: Option<(&str, u64)>, changes: u64) -> WriteHistory {
        let position = |(id, offset): (&str, u64)| StreamPosition { id: id.to_owned(), offset };
        WriteHistory { end: position(end), branch: branch.map(position), changes }
    }

    #[test]
    fn a_former_primary_is_compared_with_its_successor() {
        let successor = history(("new", 9000), Some(("old", 5000)), 80);
        let lost = |former: WriteHistory| former.lost_for(&successor, Some(70));
        assert_eq!(lost(history(("old", 7000), None, 90)), Some(Extent::Bytes(2000)));
        assert_eq!(lost(history(("old", 5000), None, 75)), None, "the successor has all writes");
        assert_eq!(lost(history(("old", 5102), None, 70)), None, "only heartbeats");
        assert_eq!(lost(history(("old", 5102), None, 71)), Some(Extent::Unknown), "one small write");
        assert_eq!(lost(history(("new", 9000), Some(("old", 5000)), 80)), None, "after a partial sync");
        assert_eq!(lost(history(("new", 9000), None, 90)), Some(Extent::Unknown), "after a full sync");
        assert_eq!(lost(history(("new", 9000), None, 70)), None, "after a full sync of an idle shard");
    }

    #[test]
    fn a_replica_that_was_elected_behind_a_cut_is_compared_with_its_primary() {
        let (elected, primary) =
            (history(("new", 6000), Some(("old", 5000)), 9), history(("old", 9000), None, 9));
        assert!(elected.has_branched_from(&primary));
        assert_eq!(elected.lost_for(&primary, None), Some(Extent::Bytes(1000)));
    }
}
