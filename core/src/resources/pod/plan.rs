//! Input for building a Pod.

use super::ids::PodIds;
use crate::model::{PlacementConstraints, PodName, Shard, WorkerName};

/// Name of the container that runs Valkey, always the first one.
pub const SERVER: &str = "server";

/// The member for which a Pod is created, and where the Pod should run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodPlan {
    /// Name of the Pod.
    pub name: PodName,
    /// Shard of the member.
    pub shard: Shard,
    /// Index of the member within its shard.
    pub index: u16,
    /// The worker that the planner chose, if any.
    pub worker: Option<WorkerName>,
    /// The chosen worker's `kubernetes.io/hostname` label, if any.
    pub worker_hostname: Option<String>,
    /// Requirements for the scheduler.
    pub constraints: PlacementConstraints,
    /// User and group IDs, unless the spec overrides them.
    pub ids: PodIds,
    /// How many Pods in a row failed at startup before this one replaces them.
    pub failures: u16,
}

impl PodPlan {
    /// Returns the plan of a member that may run on any worker, with the default user and group.
    pub fn anywhere(name: PodName, shard: Shard, index: u16) -> Self {
        Self {
            name,
            shard,
            index,
            worker: None,
            worker_hostname: None,
            constraints: PlacementConstraints::default(),
            ids: PodIds::default(),
            failures: 0,
        }
    }
}
