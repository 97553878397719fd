//! The state of a fork guard task, including the commands queued on its connections.

use std::collections::VecDeque;

use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::model::fork_guard::{Action, ForkGuard};
use valkey_cluster_operator::model::full_sync::GuardState;

/// The fork guard task for one primary. Times are in milliseconds.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct GuardTask {
    pub node: NodeId,
    /// The state that reconcile passes observe.
    pub state: GuardState,
    pub guard: ForkGuard,
    /// Actions that the guard has decided on but not yet executed.
    pub actions: VecDeque<Action>,
    /// When the task next wakes up.
    pub acts_at: i64,
    /// When the task resumes after being frozen.
    pub frozen_until: i64,
    /// While the guard briefly lets writes through: when that ends, and the duration of the write pause
    /// that follows.
    pub write_window: Option<(i64, u64)>,
    /// When the node runs the commands that the guard has queued in case it stops responding. They abort
    /// the fork.
    pub dead_man_switch_at: Option<i64>,
}
