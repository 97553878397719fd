//! What an operator process knows between passes.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use valkey_cluster_operator::model::balance::{BalanceSettings, LoadWindow, SizeSurvey};
use valkey_cluster_operator::model::{Moment, NodeId, Pod, PodName, Shard, Snapshot, Worker, WorkerName};
use valkey_cluster_operator::state::history::PassHistory;

/// The cluster memory of one operator process, which is lost when it ends.
#[derive(Clone, Debug, Default)]
pub(crate) struct Operator {
    pub history: PassHistory,
    pub applied: Applied,
    pub next_pass: i64,
    /// Until this tick a failed step may still be delayed.
    pub failures_until: Option<i64>,
    /// It started while the API server was unreachable, and has no state.
    pub blind: bool,
    /// Earlier observations, which an outdated cache may still return.
    pub past: VecDeque<Arc<Snapshot>>,
    /// The measurement of the load, with `spec.balance`.
    pub load: Option<LoadWatch>,
    /// The measurement of the sizes of the slots, while slots may have to move.
    pub sizes: Option<SizeSurvey>,
}

/// The looks of an operator at the load.
#[derive(Clone, Debug)]
pub(crate) struct LoadWatch {
    pub since: Moment,
    pub settings: BalanceSettings,
    /// The addresses of the primaries, as of the last pass.
    pub primaries: BTreeMap<Shard, IpAddr>,
    pub window: LoadWindow,
    pub next_look: i64,
}

/// The requested and the reported value of each setting, by node and key.
pub(crate) type Applied = BTreeMap<(NodeId, String), (String, String)>;

/// The last state of the watches before the API server became unreachable.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Away {
    pub since: i64,
    pub pods: BTreeMap<PodName, Pod>,
    pub workers: BTreeMap<WorkerName, Worker>,
}
