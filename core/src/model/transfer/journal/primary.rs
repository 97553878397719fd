//! What the journal observes of a primary, and when its reader may speak to it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::terms::Terms;
use crate::model::fence::WriteCondition;
use crate::model::ids::{Fingerprint, NodeId, Version};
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
    /// Its `maxmemory` in bytes; 0 means no limit.
    pub maxmemory: u64,
    /// The bytes that count against that limit.
    pub used_memory: u64,
    /// See [`Replicas::confirmable`].
    pub confirmable: u64,
    /// See [`Terms::waived`].
    pub waived: Option<String>,
}

/// The real replicas of a primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replicas {
    /// Those that receive its writes.
    pub online: Vec<Replica>,
    /// The number of replicas in its `CLUSTER NODES`, including failed ones.
    pub listed: usize,
    /// The operator's terms, which name the replicas that may be promoted.
    pub terms: Option<Terms>,
    /// What the primary demands before it accepts a write, by `spec.config` or by its fence.
    pub condition: WriteCondition,
}

/// A replica as its primary lists it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replica {
    /// Its Pod IP.
    pub ip: IpAddr,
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

    /// Whether the reader may send an acknowledgement. Its last one is then at most 2 s newer than those of the
    /// replicas that a fence needs, so it does not keep the fence open even if the Pod freezes.
    pub fn allow_acknowledgement(&self) -> bool {
        let is_lively = |replica: &&Replica| replica.lag_s <= LIVELY_LAG_S;
        let lively = self.online.iter().filter(is_lively).count();
        if self.condition.lag_s > 0 && (lively as u64) < self.condition.replicas {
            return false;
        }
        self.awaited().all(|replica| is_lively(&replica))
    }

    /// Returns the highest offset that a Pod writing to `storage` may confirm: the one that every replica has
    /// which may be promoted. Until the operator has set its terms, that is every listed replica.
    pub fn confirmable(&self, storage: &Fingerprint) -> u64 {
        let are_all_online = match &self.terms {
            Some(terms) if terms.storage != *storage => return 0,
            Some(terms) => terms.in_sync.iter().all(|ip| self.online.iter().any(|replica| replica.ip == *ip)),
            None => self.online.len() >= self.listed,
        };
        if !are_all_online {
            return 0;
        }
        self.awaited().map(|replica| replica.offset).min().unwrap_or(u64::MAX)
    }

    fn awaited(&self) -> impl Iterator<Item = &Replica> {
        let terms = self.terms.as_ref();
        self.online
            .iter()
            .filter(move |replica| terms.is_none_or(|terms| terms.in_sync.contains(&replica.ip)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(number: u8) -> IpAddr {
        [10, 0, 0, number].into()
    }

    /// Numbers the online replicas from 1.
    fn replicas(online: &[(u64, u64)], in_sync: &[u8], needed: u64) -> Replicas {
        Replicas {
            online: (1..)
                .zip(online)
                .map(|(n, &(offset, lag_s))| Replica { ip: ip(n), offset, lag_s })
                .collect(),
            listed: 2,
            terms: Some(Terms { in_sync: in_sync.iter().copied().map(ip).collect(), ..Terms::default() }),
            condition: WriteCondition { replicas: needed, lag_s: 2 },
        }
    }

    #[test]
    fn only_what_every_promotable_replica_has_is_confirmed() {
        let own = &Fingerprint::default();
        assert_eq!(replicas(&[], &[], 0).confirmable(own), u64::MAX);
        assert_eq!(replicas(&[(100, 0), (70, 1), (0, 0)], &[1, 2], 0).confirmable(own), 70);
        assert_eq!(replicas(&[(100, 0)], &[1, 2], 0).confirmable(own), 0, "one has disconnected");
        assert_eq!(Replicas { terms: None, ..replicas(&[(100, 0)], &[], 0) }.confirmable(own), 0);
    }

    #[test]
    fn a_pod_with_another_storage_confirms_nothing() {
        assert_eq!(replicas(&[], &[], 0).confirmable(&"other".into()), 0);
    }

    #[test]
    fn the_reader_is_silent_before_it_could_stand_in_for_a_replica() {
        assert!(!replicas(&[(100, 2)], &[1], 0).allow_acknowledgement());
        assert!(!replicas(&[(100, 2)], &[], 1).allow_acknowledgement());
        assert!(replicas(&[(100, 0), (50, 9)], &[1], 1).allow_acknowledgement());
        assert!(!replicas(&[(100, 2)], &[1], 1).are_too_few());
        assert!(replicas(&[(100, 3)], &[1], 1).are_too_few() && replicas(&[(100, 0)], &[1], 2).are_too_few());
    }
}
