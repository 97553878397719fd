//! Where an operator process runs, and what it does beside its passes.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::fence::{Fence, FenceOrder, LastContact};
use valkey_cluster_operator::model::{NodeId, PodUid, WorkerName};

use crate::sim::state::operator::Away;

/// The part of an operator that goes on while a pass runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Process {
    /// Its worker; `None` if it runs beside the API server.
    pub worker: Option<WorkerName>,
    /// Whether it has not held the Lease yet.
    pub is_standby: bool,
    /// The tick at which it last reached the API server.
    pub api_at: i64,
    /// The last state of its watches, while its worker is cut off.
    pub cut_off: Option<Away>,
    /// Until this tick it does nothing, and its connections stay open.
    pub frozen_until: i64,
    /// Whether it is scaled to zero.
    pub is_stopped: bool,
    /// Before this tick, it does not try to take the Lease.
    pub asks_from: i64,
    /// The orders of its last plan.
    pub orders: BTreeMap<PodUid, FenceOrder>,
    /// The tick of that plan, if it was made without the Lease.
    pub planned_without_lease_at: Option<i64>,
    /// The Pods on lost workers that this plan knew of.
    pub known_lost: BTreeSet<PodUid>,
    /// The fences that wait on its connections.
    pub fences: BTreeMap<NodeId, ArmedFence>,
    /// The Pods to which its monitors are connected.
    pub links: BTreeSet<PodUid>,
    /// What its monitors have last read.
    pub contacts: BTreeMap<PodUid, LastContact>,
}

/// The commands of a fence on a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ArmedFence {
    pub fence: Fence,
    /// The tick of the last renewal.
    pub renewed_at: i64,
}
