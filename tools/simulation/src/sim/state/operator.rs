//! The state that an operator process keeps between reconcile passes.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use valkey_cluster_operator::model::balance::{BalanceSettings, LoadWindow, SizeSurvey};
use valkey_cluster_operator::model::monitors::MonitorState;
use valkey_cluster_operator::model::{Moment, Pod, PodName, Shard, Snapshot, Waiting, Worker, WorkerName};
use valkey_cluster_operator::state::history::PassHistory;

/// An operator process's in-memory state for the cluster, which is lost when the process exits.
#[derive(Clone, Debug, Default)]
pub(crate) struct Operator {
    pub history: PassHistory,
    pub monitors: MonitorState,
    pub applied: AppliedSettings,
    /// The tick at which the next reconcile pass is due.
    pub next_pass: i64,
    /// With the real schedule: what the last plan waited for, and for how many passes that has been unchanged.
    pub repeated_waits: (Vec<Waiting>, u32),
    /// With the real schedule: a hash of what the watches and node monitors last showed.
    pub triggers: u64,
    /// The tick until which a failed step may still be backing off.
    pub backoff_until: Option<i64>,
    /// Whether the process started during an API server outage, and so has empty caches.
    pub has_empty_caches: bool,
    /// The last tick at which a pass found each worker unreachable.
    pub saw_unreachable: BTreeMap<WorkerName, i64>,
    /// Earlier snapshots, which a stale cache may still return.
    pub old_snapshots: VecDeque<Arc<Snapshot>>,
    /// The load sampler, if `spec.balance` is set.
    pub load: Option<LoadSampler>,
    /// The slot size survey, while a slot migration may be needed.
    pub sizes: Option<SizeSurvey>,
}

/// The state of an operator's load sampling.
#[derive(Clone, Debug)]
pub(crate) struct LoadSampler {
    pub since: Moment,
    pub settings: BalanceSettings,
    /// The addresses of the primaries, as of the last pass.
    pub primaries: BTreeMap<Shard, IpAddr>,
    pub window: LoadWindow,
    pub next_sample_at: i64,
}

/// The requested and the reported value of each setting, by node and key.
pub(crate) type AppliedSettings = valkey_cluster_operator::model::acl::AppliedValues;

/// The contents of the watch caches when the API server became unreachable.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct WatchCaches {
    pub since: i64,
    pub pods: BTreeMap<PodName, Pod>,
    pub workers: BTreeMap<WorkerName, Worker>,
}
