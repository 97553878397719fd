//! The in-sync set of a shard: the members that may be promoted, as recorded in `status.inSync`.
//!
//! The nodes' actual [fences](super::fence) must always be at least as strict as the recorded ones. A change therefore
//! first raises fences, then updates the status (unless someone else has written it since it was read), and finally
//! lowers fences. The change can safely be interrupted after any step. See `docs/contribute/design/in-sync.md`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ids::{Moment, NodeId, PodName, Shard};
use super::pod::Pod;

/// The in-sync set of each shard. Empty unless the cluster uses `Safe` or continuous backup.
pub type InSyncSets = BTreeMap<Shard, InSyncSet>;

/// The members of a shard that have every confirmed write.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct InSyncSet {
    /// The shard's primary.
    pub primary: NodeId,
    /// The primary's config epoch when it was recorded. Its predecessors have lower epochs.
    pub epoch: u64,
    /// When the primary was recorded, in whole seconds.
    pub since: Moment,
    /// The primary and its in-sync replicas.
    pub members: BTreeMap<NodeId, InSyncMember>,
    /// The other members that have a fence. The operator does not promote them, but Valkey may.
    pub excluded: BTreeMap<NodeId, InSyncMember>,
    /// The replica that is taking over as primary. No fence in the shard is lowered until it is known whether that
    /// failover succeeded.
    pub successor: Option<NodeId>,
    /// The most recent case of missing writes in this shard.
    pub loss: Option<MissingWrites>,
}

/// A member of an in-sync set.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct InSyncMember {
    /// The Pod name.
    pub pod: PodName,
    /// The Pod IP.
    pub ip: IpAddr,
    /// How many replicas the member needs to accept writes (`min-replicas-to-write`); 0 if it has no
    /// fence.
    pub fence: u16,
}

/// A case of writes that are missing from a shard's primary or from its last remaining copy.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct MissingWrites {
    /// When this was noticed, in whole seconds.
    pub since: Moment,
    /// The replication ID of the journal branch that contains the writes, if known.
    pub branch: Option<String>,
    /// The recovery state.
    pub recovery: Recovery,
}

/// What is done about missing writes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[schemars(inline)]
pub enum Recovery {
    /// The user has to choose.
    Undecided,
    /// The shard is being closed for a refill.
    Closing,
    /// The shard was closed for a refill.
    Refill,
    /// The shard continues without them.
    Accepted,
}

impl InSyncSet {
    /// Returns the recorded fence of a node; 0 if it has none.
    pub fn fence_of(&self, node: &NodeId) -> u16 {
        self.members.get(node).or_else(|| self.excluded.get(node)).map_or(0, |member| member.fence)
    }

    /// Returns the record of the node in this Pod, whether it is a member or excluded.
    pub fn record_of(&self, pod: &Pod) -> Option<(&NodeId, &InSyncMember)> {
        let mut records = self.members.iter().chain(&self.excluded);
        records.find(|(_, member)| member.pod == pod.name && Some(member.ip) == pod.ip)
    }

    /// Returns the id of the member in this Pod, whether or not it responds.
    pub fn id_of(&self, pod: &Pod) -> Option<&NodeId> {
        self.record_of(pod).map(|(id, _)| id).filter(|id| self.members.contains_key(*id))
    }

    /// Returns the recovery state of the most recent loss.
    pub fn recovery(&self) -> Option<Recovery> {
        self.loss.as_ref().map(|loss| loss.recovery)
    }

    /// Whether the shard's current data may still be replaced from the journal.
    pub fn may_be_reloaded(&self) -> bool {
        matches!(self.recovery(), Some(Recovery::Undecided | Recovery::Closing))
    }

    /// Returns the replication ID of the backup journal branch with the missing writes, once the shard is being
    /// reloaded or the loss is accepted. From then on, the primary is no longer expected to have those writes.
    pub fn resolved_loss_branch(&self) -> Option<&String> {
        if self.may_be_reloaded() { None } else { self.loss.as_ref()?.branch.as_ref() }
    }
}
