//! What the task that guards the forks of a primary remembers, and what waits on its connections.

use std::collections::VecDeque;

use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::model::fork_guard::{Action, ForkGuard};
use valkey_cluster_operator::model::full_sync::GuardState;

/// The task for one primary. Times are in milliseconds.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct GuardTask {
    pub node: NodeId,
    /// What the passes see of it.
    pub state: GuardState,
    pub guard: ForkGuard,
    /// What it has decided and not done yet.
    pub actions: VecDeque<Action>,
    /// When it continues.
    pub acts_at: i64,
    /// The end of the time in which its process does not run.
    pub frozen_until: i64,
    /// When the node ends the running admission, and the pause that then begins.
    pub admission: Option<(i64, u64)>,
    /// When the node runs the dead man's switch.
    pub switch_at: Option<i64>,
}
