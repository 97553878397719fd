//! The in-sync set of a shard: the members that may be promoted, as recorded in `status.inSync`.
//!
//! The nodes always demand at least what the record says. A change therefore tightens the nodes first, then
//! writes the record conditionally, and relaxes the nodes last. It is safe to stop after any of these. See
//! `docs/contribute/design/in-sync.md`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::ids::{Moment, NodeId, PodName, Shard};
use super::pod::Pod;

/// The sets of all shards. Only clusters with `Safe` or a continuous backup have any.
pub type InSyncSets = BTreeMap<Shard, InSyncSet>;

/// The members of a shard that have every confirmed write.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct InSyncSet {
    /// The primary that they follow.
    pub primary: NodeId,
    /// Its config epoch when it was recorded. The primaries that it replaced have lower ones.
    pub epoch: u64,
    /// When it was recorded, in whole seconds.
    pub since: Moment,
    /// The primary and its in-sync replicas.
    pub members: BTreeMap<NodeId, InSyncMember>,
    /// The replica that is taking over. No fence of the shard is lowered until its outcome is known.
    pub successor: Option<NodeId>,
    /// The last time that the shard's data lacked writes.
    pub loss: Option<MissingWrites>,
}

/// A member of an in-sync set.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct InSyncMember {
    /// Its Pod.
    pub pod: PodName,
    /// Its Pod IP.
    pub ip: IpAddr,
    /// The number of replicas without which it rejects writes (`min-replicas-to-write`); 0 if it has no fence.
    pub fence: u16,
}

/// Writes that a shard's primary, or its last copy, does not have.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MissingWrites {
    /// When this was noticed, in whole seconds.
    pub since: Moment,
    /// The replication id of the journal's branch that has them, if it is known.
    pub branch: Option<String>,
    /// What is done about them.
    pub recovery: Recovery,
}

/// What is done about missing writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Recovery {
    /// The user has to choose between the primary's data and the journal's.
    Undecided,
    /// The shard is being closed for a refill, although it has keys.
    Closing,
    /// The shard was closed, and opens only after its refill.
    Refill,
    /// The shard continues without them.
    Accepted,
}

impl InSyncSet {
    /// Returns the recorded fence of a node; 0 if it has none.
    pub fn fence_of(&self, node: &NodeId) -> u16 {
        self.members.get(node).map_or(0, |member| member.fence)
    }

    /// Returns the id of the member in this Pod, whether or not it responds.
    pub fn id_of(&self, pod: &Pod) -> Option<&NodeId> {
        let mut members = self.members.iter();
        members.find(|(_, member)| member.pod == pod.name && Some(member.ip) == pod.ip).map(|(id, _)| id)
    }

    /// Returns the state of the last loss.
    pub fn recovery(&self) -> Option<Recovery> {
        self.loss.as_ref().map(|loss| loss.recovery)
    }

    /// Whether the shard's present data may still be replaced by the journal's.
    pub fn is_in_doubt(&self) -> bool {
        matches!(self.recovery(), Some(Recovery::Undecided | Recovery::Closing))
    }

    /// Returns the confirmed branch that the shard's primary need not descend from.
    pub fn waived(&self) -> Option<&String> {
        if self.is_in_doubt() { None } else { self.loss.as_ref()?.branch.as_ref() }
    }
}
