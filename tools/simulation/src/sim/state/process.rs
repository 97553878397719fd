//! A simulated operator process: where it runs, and the state of its background tasks.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::fence::{Fence, FenceOrder, LastContact};
use valkey_cluster_operator::model::offset_log::OffsetSample;
use valkey_cluster_operator::model::{Moment, NodeId, PodUid, WorkerName};

use crate::sim::state::operator::WatchCaches;

/// The state of the tasks that run independently of reconciliation: leader election, fences and
/// monitors. A monitor keeps a connection to one node open and polls it. Times are in simulation ticks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Process {
    /// The worker that the process runs on, or `None` for the control plane.
    pub worker: Option<WorkerName>,
    /// Whether the process is still waiting to acquire the Lease.
    pub is_standby: bool,
    /// The tick at which the process last reached the API server.
    pub api_contact_at: i64,
    /// While the process's worker is partitioned, the Kubernetes objects as its watches last saw them.
    pub frozen_caches: Option<WatchCaches>,
    /// The tick until which the process does nothing, because it is suspended or restarting. Being suspended does
    /// not close its connections.
    pub frozen_until: i64,
    /// Whether the operator is scaled to zero.
    pub is_stopped: bool,
    /// The earliest tick at which the process tries to acquire the Lease.
    pub lease_retry_at: i64,
    /// What the latest plan requested for each Pod's fence.
    pub fence_orders: BTreeMap<PodUid, FenceOrder>,
    /// The tick of the latest plan, if it was made without holding the Lease.
    pub planned_without_lease_at: Option<i64>,
    /// The Pods that were known to be on lost workers when the latest plan was made.
    pub pods_known_lost: BTreeSet<PodUid>,
    /// The fences armed on this process's connections.
    pub fences: BTreeMap<NodeId, ArmedFence>,
    /// The Pods to whose nodes the process's monitors currently have an open connection.
    pub links: BTreeSet<PodUid>,
    /// What the monitor last saw on each Pod's node: whether its fence was armed, and its count of key changes.
    /// An entry remains after the connection is lost.
    pub contacts: BTreeMap<PodUid, LastContact>,
    /// The last polls that showed new writes on each Pod's primary, oldest first.
    pub offsets: BTreeMap<PodUid, Vec<OffsetSample>>,
    /// The ping interval that the monitors set when a node replies late, in milliseconds.
    pub short_ping_interval_ms: Option<u32>,
    /// When a node last replied late.
    pub late_reply_at: Option<Moment>,
    /// When the monitors last shortened the ping interval.
    pub pings_shortened_at: Option<Moment>,
}

/// An armed fence.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ArmedFence {
    pub fence: Fence,
    /// The tick of the last renewal.
    pub renewed_at: i64,
}
