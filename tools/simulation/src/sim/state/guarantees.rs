//! State for the checks of the `Safe`, `WAITAOF` and `Refill` guarantees.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::model::lost_writes::StreamPosition;

/// The guarantees given so far in a run.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Guarantees {
    /// The last write that `WAITAOF` has confirmed in each slot.
    pub confirmed: BTreeMap<u16, ConfirmedWrite>,
    /// The slots that lack a confirmed write because Valkey elected a stale replica.
    pub missing: BTreeMap<u16, StaleBranch>,
    /// The tick in which the operator last forced each replica to take over.
    pub promoted_at: BTreeMap<NodeId, i64>,
    /// The tick in which the operator last forced a replica to take over from each primary.
    pub replaced_at: BTreeMap<NodeId, i64>,
    /// The replicas that were promoted because a firewall made their running primary look crashed. Each is
    /// listed until the status records it as a primary.
    pub unrecorded_successors: BTreeSet<NodeId>,
    /// The tick at which a standby last became the leader.
    pub leader_changed_at: i64,
    /// Whether a fault that never heals came within a second of a failover.
    pub had_new_primary_at_fault: bool,
    /// Whether the status has ever listed a backup.
    pub has_listed_backup: bool,
    /// Whether the cluster must keep accepting writes while the operator is stopped. Set if, when it
    /// stopped, the cluster was healthy and had at least three primaries, all on different workers.
    pub must_serve_without_operator: bool,
    /// The number of ticks that a healthy leader has had to react to the current encryption key.
    pub key_reaction_ticks: i64,
}

/// A write that must survive.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ConfirmedWrite {
    /// The value of the counter.
    pub value: u64,
    /// The write's position in the replication stream, or `None` once a refill has loaded it.
    pub position: Option<StreamPosition>,
}

/// The history of a slot since a stale replica was elected.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct StaleBranch {
    /// The replication IDs of the stale replica and its successors.
    pub streams: BTreeSet<String>,
    /// The tick of the election.
    pub since: i64,
    /// The last tick in which a primary on this branch accepted writes.
    pub served_until: i64,
}
