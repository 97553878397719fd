//! Detects writes that a former primary accepted during a network partition and that never reached its
//! successor.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ids::{Moment, NodeId, PodName, Shard};
use super::offset_log::Lag;
use super::slots::Slots;

/// The maximum number of bytes that an idle, partitioned primary adds to its replication stream: a
/// 14-byte `PING` every 2 s until `repl-timeout`, and a 37-byte `REPLCONF GETACK` for each `WAIT` from
/// its fence.
const HEARTBEAT_BYTES: u64 = 11 * 14 + 8 * 37;

/// A position in a replication stream.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StreamPosition {
    /// The replication id. A replica gets a new one when it is promoted.
    pub id: String,
    /// The replication offset, in bytes.
    pub offset: u64,
}

/// What a node reports about the writes that it has applied.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WriteHistory {
    /// The current end of the node's replication stream.
    pub end: StreamPosition,
    /// The previous stream's ID and the offset at which a failover ended it. A full sync clears this.
    pub branch: Option<StreamPosition>,
    /// The node's key change counter.
    pub changes: u64,
}

/// What is known about lost writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LossExtent {
    /// The successor lacks this many bytes of the replication stream.
    Bytes(u64),
    /// The successor was this far behind when the primary failed.
    Lag(Lag),
    /// The node changed keys, but there is no way to tell whether its successor received all the
    /// changes.
    Unknown,
}

impl WriteHistory {
    /// Returns the extent of this former primary's writes that `successor` is missing. `changes_before`
    /// is its change counter when it became unresponsive, if known.
    pub fn missing_from(&self, successor: &Self, changes_before: Option<u64>) -> Option<LossExtent> {
        let has_written = self.changes != changes_before.unwrap_or(0);
        match self.bytes_beyond(successor) {
            Some(0) => None,
            Some(bytes) if bytes > HEARTBEAT_BYTES => Some(LossExtent::Bytes(bytes)),
            Some(_) | None => has_written.then_some(LossExtent::Unknown),
        }
    }

    /// Whether this node was promoted from a replica of `other`, and `other` is still on the replication stream
    /// that they shared.
    pub fn has_branched_from(&self, other: &Self) -> bool {
        self.branch.as_ref().is_some_and(|branch| branch.id == other.end.id)
    }

    /// Whether this replica's last full sync came from `primary`.
    ///
    /// A promotion starts a new stream, and a replica that joins it by partial sync keeps the old one in `branch`. Only
    /// a full sync clears that.
    pub fn was_copied_from(&self, primary: &Self) -> bool {
        self.branch.is_none() && self.end.id == primary.end.id
    }

    /// Returns how many bytes this stream has past the point where it diverged from `other`, or `None`
    /// if a full sync or another failover has erased that information.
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
        // If this node now follows `other`'s stream and both branched off the same earlier stream, it rejoined by
        // partial sync. Valkey only grants that to a node with no writes past the branch point, so nothing is
        // missing.
        let has_continued =
            self.end.id == other.end.id && self.branch.as_ref().is_some_and(|own| own.id == theirs.id);
        has_continued.then_some(0)
    }
}

/// Tracks nodes that may have accepted writes while unreachable.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LossHistory {
    /// Members that became unresponsive, kept until they rejoin their shards.
    pub absent: BTreeMap<NodeId, Absence>,
    /// Losses detected in the last few minutes.
    pub recent_losses: Vec<LostWrites>,
}

impl LossHistory {
    /// Whether a former primary has returned out of the operator's reach, and its possible loss is not reported yet.
    pub fn has_uncompared_return(&self) -> bool {
        self.absent.values().any(Absence::has_uncompared_return)
    }
}

/// A member that became unresponsive.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Absence {
    /// The member's Pod, unless it was deleted before this process started.
    pub pod: Option<PodName>,
    /// The member's shard.
    pub shard: Shard,
    /// Whether the member was the primary when it became unresponsive.
    pub was_primary: bool,
    /// The slots that the member owned when it became unresponsive. They may since have moved to other shards.
    pub slots: Slots,
    /// The member's key change counter when it became unresponsive, if known.
    pub changes: Option<u64>,
    /// The member's write history, saved if it returned while the shard had no responsive primary to compare
    /// with. The member may exit before a primary responds.
    pub uncompared: Option<WriteHistory>,
    /// Whether the member has returned and its writes have been compared with the primary's.
    pub is_compared: bool,
    /// Whether another node was last seen as the shard's primary.
    pub was_replaced: bool,
    /// Since when its peers have reached the former primary again, while the operator has not.
    pub rejoined_at: Option<Moment>,
}

impl Absence {
    /// Whether the member has returned out of the operator's reach, and its possible loss is not reported yet.
    pub fn has_uncompared_return(&self) -> bool {
        self.rejoined_at.is_some() && !self.is_compared
    }

    /// Compares a returning primary's writes with its successor's, reporting a loss at most once.
    /// `slots` are the slots that the two nodes currently own.
    pub fn compare(
        &mut self,
        own: &WriteHistory,
        successor: &WriteHistory,
        slots: &Slots,
        at: Moment,
    ) -> Option<LostWrites> {
        self.record_loss(own.missing_from(successor, self.changes)?, slots, at)
    }

    /// Records and returns the former primary's lost writes, unless they were already reported.
    pub fn record_loss(&mut self, extent: LossExtent, slots: &Slots, at: Moment) -> Option<LostWrites> {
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

/// Writes that a former primary did not replicate to its successor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostWrites {
    /// When the loss was detected.
    pub at: Moment,
    /// The former primary's Pod, if known.
    pub pod: Option<PodName>,
    /// The affected shard.
    pub shard: Shard,
    /// The slots of the shard.
    pub slots: Slots,
    /// How much is lost.
    pub extent: LossExtent,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(end: (&str, u64), branch: Option<(&str, u64)>, changes: u64) -> WriteHistory {
        let position = |(id, offset): (&str, u64)| StreamPosition { id: id.to_owned(), offset };
        WriteHistory { end: position(end), branch: branch.map(position), changes }
    }

    #[test]
    fn detects_writes_missing_from_successor() {
        let successor = history(("new", 9000), Some(("old", 5000)), 80);
        let lost = |former: WriteHistory| former.missing_from(&successor, Some(70));
        assert_eq!(lost(history(("old", 7000), None, 90)), Some(LossExtent::Bytes(2000)));
        assert_eq!(lost(history(("old", 5000), None, 75)), None, "the successor has all writes");
        assert_eq!(lost(history(("old", 5102), None, 70)), None, "only heartbeats");
        assert_eq!(lost(history(("old", 5102), None, 71)), Some(LossExtent::Unknown), "one small write");
        assert_eq!(lost(history(("new", 9000), Some(("old", 5000)), 80)), None, "after a partial sync");
        assert_eq!(lost(history(("new", 9000), None, 90)), Some(LossExtent::Unknown), "after a full sync");
        assert_eq!(lost(history(("new", 9000), None, 70)), None, "after a full sync of an idle shard");
    }

    #[test]
    fn detects_writes_on_replica_elected_during_partition() {
        let (elected, primary) =
            (history(("new", 6000), Some(("old", 5000)), 9), history(("old", 9000), None, 9));
        assert!(elected.has_branched_from(&primary));
        assert_eq!(elected.missing_from(&primary, None), Some(LossExtent::Bytes(1000)));
    }
}
