//! What the task that guards the forks of a primary remembers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::model::full_sync::GuardState;
use valkey_cluster_operator::model::pacing::{ForkLimits, Pacer};

/// The guard of one primary. Times are in milliseconds.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ForkGuard {
    pub node: NodeId,
    /// What the passes see of it.
    pub state: GuardState,
    pub limits: ForkLimits,
    /// The replicas that must not get the full sync that it allows.
    pub sync_except: Option<BTreeSet<IpAddr>>,
    pub pacer: Pacer,
    /// Number of samples until the last order is in force; 0 once it is.
    pub unconfirmed: u8,
    /// When it lifts its pause.
    pub admits_at: Option<i64>,
    /// When it reads the state of the node again.
    pub samples_at: i64,
    /// Whether it pauses the writers before that.
    pub pauses: bool,
    /// Whether a child ran at the last sample.
    pub is_forked: bool,
    /// The time of the last order, or of the last sample with a copy under way.
    pub busy_at: i64,
}
