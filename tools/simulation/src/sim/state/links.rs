//! The state of slow, flapping and broken links between workers, and of their checks. Times are in ticks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use valkey_cluster_operator::model::{NodeId, PodUid, Shard, Slots, WorkerName};

use crate::sim::state::memory::{MemoryUsage, Position};

/// The faults of the network that leave every worker partly usable.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct BadLinks {
    /// The workers that receive replication streams more slowly than clients write.
    pub slow: BTreeSet<WorkerName>,
    pub flapping: BTreeMap<WorkerName, Flap>,
    /// The pairs of workers that cannot reach each other, in both orders.
    pub separated: BTreeSet<(WorkerName, WorkerName)>,
}

/// The rhythm of a flapping worker.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Flap {
    /// When the first dropout begins.
    pub since: i64,
    /// The time from one dropout to the next.
    pub period: i64,
    /// Whether the worker is partitioned only because of a dropout.
    pub is_down: bool,
}

impl BadLinks {
    pub(crate) fn is_empty(&self) -> bool {
        self.slow.is_empty() && self.flapping.is_empty() && self.separated.is_empty()
    }

    /// Whether a stream from the worker `from` reaches the worker `to` over a slow link.
    pub(crate) fn is_slow(&self, from: &WorkerName, to: &WorkerName) -> bool {
        self.slow.contains(to) && from != to
    }

    pub(crate) fn are_separated(&self, first: &WorkerName, second: &WorkerName) -> bool {
        self.separated.iter().any(|(a, b)| a == first && b == second)
    }
}

/// The writes that a replica has yet to receive over a slow link.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct InFlight {
    /// The oldest first.
    pub batches: VecDeque<Batch>,
    /// The milliseconds that the link has spent on the oldest batch.
    pub progress_ms: u64,
    /// When the link last made progress.
    pub advanced_at: i64,
}

impl InFlight {
    /// Returns the age of the oldest write that has not arrived.
    pub(crate) fn lag(&self, now: i64) -> i64 {
        self.batches.front().map_or(0, |batch| now - batch.written_at)
    }

    /// Returns the milliseconds that the link needs to deliver everything.
    pub(crate) fn remaining_ms(&self) -> u64 {
        self.batches.iter().map(|batch| batch.transfer_ms).sum::<u64>().saturating_sub(self.progress_ms)
    }
}

/// Some consecutive writes, as the state of the primary after them.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Batch {
    /// When the first of them was acknowledged.
    pub written_at: i64,
    /// The milliseconds that the link needs for them.
    pub transfer_ms: u64,
    /// The offset in the write history.
    pub offset: u64,
    pub data: BTreeMap<u16, u64>,
    /// The position in the stream of the load's bulk writes.
    pub position: Position,
    pub memory: MemoryUsage,
}

/// State for the checks of bad links.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct LinkChecks {
    /// For each replica, the latest lag that the leader has had the chance to see.
    pub visible_lags: BTreeMap<NodeId, VisibleLag>,
    /// The promoted replicas whose missing writes the status has yet to report.
    pub unreported_losses: BTreeMap<NodeId, UnreportedLoss>,
    /// Since when each replica has lacked writes while the leader could see it.
    pub behind_since: BTreeMap<NodeId, i64>,
    /// Since when each shard has lacked a replica that a better worker could provide.
    pub repairable_since: BTreeMap<Shard, i64>,
    /// Since when a bad path that the operator could avoid has made `WAITAOF` time out in each shard.
    pub unconfirmed_since: BTreeMap<Shard, i64>,
    /// The offset up to which `WAITAOF` has confirmed writes, by replication ID.
    pub confirmed_offsets: BTreeMap<String, u64>,
    /// Since when the status has counted a serving shard as lost.
    pub wrongly_lost_since: Option<i64>,
    /// When the last event of the script occurred.
    pub last_event_at: i64,
    /// The Pods created since then, by shard. The journal's are under `None`.
    pub new_pods: BTreeMap<Option<Shard>, BTreeSet<PodUid>>,
}

/// Writes that a replica lacked while the leader could query it and its primary.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct VisibleLag {
    /// A promotion below this offset loses enough writes to need a report.
    pub offset: u64,
    pub seen_at: i64,
}

/// Writes that a promotion has lost.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct UnreportedLoss {
    pub slots: Slots,
    /// When the leader last saw the lag.
    pub seen_at: i64,
    /// Since when the leader has been able to report the loss.
    pub reportable_since: i64,
}
