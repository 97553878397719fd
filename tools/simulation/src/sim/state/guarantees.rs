//! What the checks of the guarantees remember.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::model::lost_writes::StreamPosition;

/// What has been promised so far.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Guarantees {
    /// By slot, the last write that `WAITAOF` has confirmed.
    pub confirmed: BTreeMap<u16, ConfirmedWrite>,
    /// The slots that lack such a write because Valkey has elected a stale replica.
    pub missing: BTreeMap<u16, StaleBranch>,
    /// The tick in which the operator last forced each replica to take over.
    pub promoted_at: BTreeMap<NodeId, i64>,
    /// The replicas that took over from a primary behind a rejecting firewall, until they are recorded as primaries.
    pub unrecorded_successors: BTreeSet<NodeId>,
    /// Whether the status has ever listed a backup.
    pub knew_backup: bool,
    /// Whether the operator is stopped, and left a healthy cluster that the majority rule protects.
    pub needs_no_operator: bool,
    /// The ticks in which a leader could have acted on the current encryption key.
    pub ticks_with_key: i64,
}

/// A write that must survive.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ConfirmedWrite {
    /// The value of the counter.
    pub value: u64,
    /// Its place in the stream; `None` once a refill has loaded it.
    pub position: Option<StreamPosition>,
}

/// The history of a slot since a stale replica was elected.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct StaleBranch {
    /// The replication ids of that replica and its successors.
    pub streams: BTreeSet<String>,
    /// The tick of the election.
    pub since: i64,
    /// The last tick in which one of them accepted writes.
    pub served_until: i64,
}
