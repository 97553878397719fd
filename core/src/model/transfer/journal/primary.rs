//! The journal's view of a primary, and the rules for when its *reader* may connect and acknowledge writes. The
//! reader is the journal Pod's connection to the primary, which receives the replication stream like a replica.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::capabilities::Capabilities;
use super::confirmation_policy::ConfirmationPolicy;
use crate::model::fence::WriteCondition;
use crate::model::ids::{Fingerprint, NodeId, Version};
use crate::model::key_counts::KeyCounts;
use crate::model::lost_writes::StreamPosition;
use crate::model::slots::Slots;

/// A replica counts as responsive if it acknowledged within this many seconds. Replicas acknowledge
/// once per second.
const RESPONSIVE_LAG_S: u64 = 1;

/// A point-in-time observation of a primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Primary {
    /// The node ID.
    pub node: NodeId,
    /// The Valkey version.
    pub version: Version,
    /// The current end of the replication stream.
    pub end: StreamPosition,
    /// The stream that the node replicated before its promotion, and the offset of the promotion.
    pub branch: Option<StreamPosition>,
    /// The lowest offset available for a partial sync; `None` if the node has no backlog.
    pub backlog_from: Option<u64>,
    /// The config epoch.
    pub epoch: u64,
    /// The primary's slots.
    pub slots: Slots,
    /// Slots being migrated away key by key, by target node.
    pub outgoing: BTreeMap<NodeId, Slots>,
    /// Slots being imported key by key.
    pub incoming: Slots,
    /// The node's keys at `end`. It does not report those of an unfinished atomic slot import.
    pub keys: KeyCounts,
    /// What the node accepts.
    pub capabilities: Capabilities,
    /// The usual `maxmemory` in bytes, even while it is lowered because of memory pressure; 0 means no limit.
    pub maxmemory: u64,
    /// The bytes that count against `maxmemory`.
    pub used_memory: u64,
    /// The highest offset that may be reported to clients as durable. See [`Replicas::confirmable`].
    pub confirmable: u64,
    /// The replication ID of a stream whose confirmed writes this node is allowed to lack. See
    /// [`ConfirmationPolicy::waived`].
    pub waived: Option<String>,
}

impl Primary {
    /// Whether the node reports no keys and no slots. It may still be [importing](super::Mark::ImportBegan).
    pub(super) fn looks_empty(&self) -> bool {
        self.keys.is_empty() && self.slots.is_empty() && self.incoming.is_empty()
    }

    /// Returns the number of keys in the node's own slots; `None` while it shares a slot with another node.
    pub(super) fn own_keys(&self) -> Option<KeyCounts> {
        (self.incoming.is_empty() && self.outgoing.is_empty()).then(|| self.keys.clone())
    }
}

/// A primary's Valkey replicas, excluding journal readers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Replicas {
    /// The replicas that are receiving writes.
    pub online: Vec<Replica>,
    /// The operator's confirmation policy, which names the replicas that may be promoted.
    pub confirm_policy: Option<ConfirmationPolicy>,
    /// How many replicas the primary needs to accept writes, and their maximum lag, as set by `spec.config` or its
    /// fence.
    pub condition: WriteCondition,
}

/// A replica as its primary lists it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replica {
    /// The replica's Pod IP.
    pub ip: IpAddr,
    /// The acknowledged offset; 0 while the replica loads its first snapshot.
    pub offset: u64,
    /// Seconds since the last acknowledgement.
    pub lag_s: u64,
}

impl Replicas {
    /// Whether the primary has too few replicas to accept writes. Valkey counts every connected reader
    /// as a replica, so the journal must stay disconnected while this is true.
    pub fn are_too_few(&self) -> bool {
        let WriteCondition { replicas: needed, lag_s } = self.condition;
        let good = self.online.iter().filter(|replica| replica.lag_s <= lag_s).count();
        lag_s > 0 && (good as u64) < needed
    }

    /// Whether the reader may acknowledge the primary's stream, which it does only while the real replicas are
    /// responsive. Valkey counts an acknowledging reader towards `min-replicas-to-write` (the fence). With this
    /// rule, the reader keeps an isolated primary writable for at most 2 s longer, even if the journal Pod freezes.
    pub fn allow_acknowledgement(&self) -> bool {
        let is_responsive = |replica: &&Replica| replica.lag_s <= RESPONSIVE_LAG_S;
        let responsive = self.online.iter().filter(is_responsive).count();
        if self.condition.lag_s > 0 && (responsive as u64) < self.condition.replicas {
            return false;
        }
        self.promotable().all(|replica| is_responsive(&replica))
    }

    /// Returns the highest offset that a journal Pod writing to `storage` may report to clients as durable: the
    /// lowest offset among the promotable replicas, or 0 if one is offline or the policy names another storage.
    ///
    /// A primary without a policy confirms nothing. Valkey may have elected it before it joined the in-sync set, and
    /// the recorded primary can still win the slots back.
    pub fn confirmable(&self, storage: &Fingerprint) -> u64 {
        let is_online = |ip: &IpAddr| self.online.iter().any(|replica| replica.ip == *ip);
        let is_met =
            |policy: &ConfirmationPolicy| policy.storage == *storage && policy.in_sync.iter().all(is_online);
        if !self.confirm_policy.as_ref().is_some_and(is_met) {
            return 0;
        }
        self.promotable().map(|replica| replica.offset).min().unwrap_or(u64::MAX)
    }

    /// Returns the online replicas that the policy allows to be promoted, or all of them if there is no policy.
    fn promotable(&self) -> impl Iterator<Item = &Replica> {
        let policy = self.confirm_policy.as_ref();
        self.online
            .iter()
            .filter(move |replica| policy.is_none_or(|policy| policy.in_sync.contains(&replica.ip)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(number: u8) -> IpAddr {
        [10, 0, 0, number].into()
    }

    /// Builds replicas from `(offset, lag)` pairs. `in_sync` refers to them by position, starting at 1.
    fn replicas(online: &[(u64, u64)], in_sync: &[u8], needed: u64) -> Replicas {
        Replicas {
            online: (1..)
                .zip(online)
                .map(|(n, &(offset, lag_s))| Replica { ip: ip(n), offset, lag_s })
                .collect(),
            confirm_policy: Some(ConfirmationPolicy {
                in_sync: in_sync.iter().copied().map(ip).collect(),
                ..ConfirmationPolicy::default()
            }),
            condition: WriteCondition { replicas: needed, lag_s: 2 },
        }
    }

    #[test]
    fn confirms_lowest_promotable_offset() {
        let storage = &Fingerprint::default();
        assert_eq!(replicas(&[], &[], 0).confirmable(storage), u64::MAX);
        assert_eq!(replicas(&[(100, 0), (70, 1), (0, 0)], &[1, 2], 0).confirmable(storage), 70);
        assert_eq!(
            replicas(&[(100, 0)], &[1, 2], 0).confirmable(storage),
            0,
            "a disconnected in-sync replica should block confirmation"
        );
    }

    #[test]
    fn primary_without_policy_confirms_nothing() {
        let elected = Replicas { confirm_policy: None, ..replicas(&[(100, 0)], &[], 0) };
        assert_eq!(elected.confirmable(&Fingerprint::default()), 0);
    }

    #[test]
    fn mismatched_storage_confirms_nothing() {
        assert_eq!(replicas(&[], &[], 0).confirmable(&"other".into()), 0);
    }

    #[test]
    fn withholds_acknowledgement_when_replicas_lag() {
        assert!(!replicas(&[(100, 2)], &[1], 0).allow_acknowledgement());
        assert!(!replicas(&[(100, 2)], &[], 1).allow_acknowledgement());
        assert!(replicas(&[(100, 0), (50, 9)], &[1], 1).allow_acknowledgement());
        assert!(!replicas(&[(100, 2)], &[1], 1).are_too_few());
        assert!(replicas(&[(100, 3)], &[1], 1).are_too_few() && replicas(&[(100, 0)], &[1], 2).are_too_few());
    }
}
