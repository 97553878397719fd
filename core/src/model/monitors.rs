//! What the operator's background tasks know at the start of a pass. Unlike the history, it is not one pass old.

use std::collections::{BTreeMap, BTreeSet};

use super::fence::LastContact;
use super::full_sync::GuardState;
use super::ids::{Moment, PodUid, WorkerName};
use super::offset_log::OffsetSample;
use super::writes::ClientSymptoms;

/// The current state of the node monitors and fork guards.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MonitorState {
    /// Pods whose nodes reply slowly while most others do not.
    pub slow: BTreeSet<PodUid>,
    /// Pods whose hosts have stopped acknowledging the operator's TCP packets. The kernel acknowledges
    /// them even if Valkey is busy, so these workers are down or partitioned from the operator.
    pub unacknowledged: BTreeSet<PodUid>,
    /// When a node last kept its monitor waiting for a reply.
    pub late_reply_at: Option<Moment>,
    /// The last reading from each Pod to which the operator has lost its monitoring connection.
    pub last_contacts: BTreeMap<PodUid, LastContact>,
    /// The last few readings that showed new writes on each primary, oldest first. They outlast a lost connection.
    pub offsets: BTreeMap<PodUid, Vec<OffsetSample>>,
    /// Since when each Pod's node has owed its monitor a reply.
    pub unanswered_since: BTreeMap<PodUid, Moment>,
    /// What each node's counters show about its clients.
    pub symptoms: BTreeMap<PodUid, ClientSymptoms>,
    /// The worker that this operator process runs on, if known.
    pub own_worker: Option<WorkerName>,
    /// Each Pod's running or recently finished fork guard.
    pub guards: BTreeMap<PodUid, GuardState>,
}
