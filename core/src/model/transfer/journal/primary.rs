//! What the journal observes of a primary, and when its reader may speak to it.

use std::collections::BTreeMap;

use crate::model::fence::WriteCondition;
use crate::model::ids::{NodeId, Version};
use crate::model::lost_writes::StreamPosition;
use crate::model::slots::Slots;

/// The seconds since its last acknowledgement up to which a replica is alive. It sends one each second.
const LIVELY_LAG_S: u64 = 1;

/// A primary at one instant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Primary {
    /// Its node id.
    pub node: NodeId,
    /// Its version.
    pub version: Version,
    /// The end of its stream.
    pub end: StreamPosition,
    /// The stream that it followed as a replica, up to its promotion.
    pub branch: Option<StreamPosition>,
    /// The lowest offset from which it can continue a stream; `None` if it has no backlog.
    pub backlog_from: Option<u64>,
    /// Its config epoch.
    pub epoch: u64,
    /// The slots that it owns.
    pub slots: Slots,
    /// Those that it gives away key by key, by their targets.
    pub outgoing: BTreeMap<NodeId, Slots>,
    /// The slots that it gets key by key.
    pub incoming: Slots,
    /// Whether it has no keys and no slots, and gets none at the moment.
    pub is_empty: bool,
}

/// The real replicas of a primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replicas {
    /// Those that receive its writes.
    pub online: Vec<Replica>,
    /// Whether it lists any replica that has not failed. One that does not acknowledge may still be promoted:
    /// behind a network cut, or with the keys from before a full sync.
    pub has_any: bool,
    /// What the primary demands before it accepts a write, by `spec.config` or by its fence.
    pub condition: WriteCondition,
}

/// A replica as its primary lists it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replica {
    /// The offset that it has acknowledged; 0 while it loads its first snapshot.
    pub offset: u64,
    /// The seconds since its last acknowledgement.
    pub lag_s: u64,
}

impl Replicas {
    /// Whether the primary has to refuse writes. Valkey counts every connected reader as a replica, so the
    /// journal has to stay away meanwhile.
    pub fn are_too_few(&self) -> bool {
        let WriteCondition { replicas: needed, lag_s } = self.condition;
        let good = self.online.iter().filter(|replica| replica.lag_s <= lag_s).count();
        lag_s > 0 && (good as u64) < needed
    }

    /// Returns the offset to confirm for `WAITAOF`, given the one that is stored. It is not beyond any
    /// replica, so that no failover takes a confirmed write back.
    ///
    /// Returns `None` while the reader has to be silent. Its acknowledgements are then never newer than
    /// those of the replicas, and do not keep a fence open even if the Pod freezes.
    pub fn confirmable(&self, stored: u64) -> Option<u64> {
        if self.are_too_few() || self.online.iter().any(|replica| replica.lag_s > LIVELY_LAG_S) {
            return None;
        }
        let offsets = self.online.iter().map(|replica| replica.offset).filter(|offset| *offset > 0);
        match offsets.min() {
            Some(slowest) => Some(stored.min(slowest)),
            None if self.has_any => Some(0),
            None => Some(stored),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicas(online: &[(u64, u64)], needed: u64) -> Replicas {
        Replicas {
            online: online.iter().map(|&(offset, lag_s)| Replica { offset, lag_s }).collect(),
            has_any: false,
            condition: WriteCondition { replicas: needed, lag_s: 2 },
        }
    }

    #[test]
    fn only_what_every_replica_has_is_confirmed() {
        assert_eq!(replicas(&[], 0).confirmable(90), Some(90));
        assert_eq!(replicas(&[(100, 0), (70, 1), (0, 0)], 0).confirmable(90), Some(70));
        assert_eq!(Replicas { has_any: true, ..replicas(&[], 0) }.confirmable(90), Some(0));
    }

    #[test]
    fn the_reader_is_silent_before_it_could_stand_in_for_a_replica() {
        assert_eq!(replicas(&[(100, 2)], 0).confirmable(90), None);
        assert!(!replicas(&[(100, 2)], 1).are_too_few());
        assert!(replicas(&[(100, 3)], 1).are_too_few() && replicas(&[(100, 0)], 2).are_too_few());
    }
}
