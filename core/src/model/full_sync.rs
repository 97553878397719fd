//! Full syncs: what a primary reports about them, their history across reconciliations, and the state of their fork
//! guard.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::backoff::{Attempts, Backoff};
use super::ids::{Moment, NodeId, Shard};
use super::pacing::GuardFailure;

/// What a primary reports about the full syncs that it serves.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FullSyncs {
    /// Addresses of the connections that are waiting for a fork or receiving data from the current
    /// fork. `None` is a client on the Unix socket.
    pub receivers: BTreeSet<Option<IpAddr>>,
    /// Whether a child process is running, for any purpose.
    pub is_forked: bool,
    /// Number of forks since startup (`total_forks`).
    pub forks: u64,
    /// Number of full syncs requested since startup (`sync_full`).
    pub requested: u64,
    /// Number of connections closed for exceeding their output buffer limit.
    pub overflows: u64,
    /// Number of replication clients that are not replicas, such as the journal Pod.
    pub readers: u64,
}

impl FullSyncs {
    /// Whether the node at this address is waiting for a full sync, and the primary has not forked yet.
    pub fn is_due_for(&self, ip: IpAddr) -> bool {
        !self.is_forked && self.receivers.contains(&Some(ip))
    }

    /// Whether a child is running and there is a receiver. Valkey does not report whether that
    /// receiver is served by this child or waits for the next one.
    pub fn has_started(&self) -> bool {
        self.is_forked && !self.receivers.is_empty()
    }
}

/// Whether a fork guard lets a full sync start.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SyncPermission {
    /// Grants no sync, and only guards a fork that is started by other means. Does not revoke an earlier, unused
    /// `AllowOne` or its `excluded` list.
    GuardOnly,
    /// Allows one full sync.
    AllowOne {
        /// Replicas that must not receive the sync. One fork serves all waiting replicas, so the
        /// permission is withdrawn if an excluded replica is waiting.
        excluded: BTreeSet<IpAddr>,
    },
}

impl SyncPermission {
    /// Whether this is [`Self::AllowOne`].
    pub fn allows_one(&self) -> bool {
        matches!(self, Self::AllowOne { .. })
    }
}

/// The state of a primary's fork guard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct GuardState {
    /// The primary's shard.
    pub shard: Shard,
    /// Whether the guard is still running.
    pub is_running: bool,
    /// Whether the next full sync may fork.
    pub allows_sync: bool,
    /// The memory limit for the fork that is running or expected, in bytes; `None` if there is no such fork.
    pub fork_limit: Option<u64>,
    /// Whether the guard has delayed any writes.
    pub slows_writers: bool,
    /// Whether writes have recently waited for a second or more.
    pub stalls_writers: bool,
    /// Why the fork did not complete.
    pub failure: Option<GuardFailure>,
}

/// Replication state observed in earlier reconciliations.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CopyHistory {
    /// The full syncs requested from each primary.
    pub attempts: BTreeMap<NodeId, SyncAttempts>,
    /// Unresponsive slot owners. If such a node returns as a replica, it was deposed by a failover
    /// while still running.
    pub unresponsive_owners: BTreeSet<NodeId>,
    /// The primaries that were deposed since the previous pass, although they responded in both.
    pub just_deposed: BTreeSet<NodeId>,
    /// The last observed state of each responsive slot owner.
    pub last_seen_primaries: BTreeMap<NodeId, LastSeenPrimary>,
    /// Nodes last seen as ordinary replicas, meaning not in `unresponsive_owners`. A "deposed" role label on one of
    /// them is outdated.
    pub trusted_replicas: BTreeSet<NodeId>,
    /// When each previously in-sync replica lost its link to a primary that kept running.
    pub unlinked_since: BTreeMap<NodeId, Moment>,
    /// Replicas that are known to be missing writes from their primary.
    pub behind: BTreeSet<NodeId>,
    /// When the fork for each replica's full sync was first seen.
    pub copying_since: BTreeMap<NodeId, Moment>,
    /// The sample for estimating sync times: the last completed full sync, or a running one that is already slower.
    pub measured: Option<MeasuredSync>,
}

/// The state needed to tell a planned failover from an unplanned one when a slot owner reappears as a
/// replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LastSeenPrimary {
    /// The replication ID.
    pub replication_id: String,
    /// The number of planned failover requests that the node has received.
    pub hand_overs: u64,
    /// When `hand_overs` last changed, if that planned failover may still be in progress.
    pub requested_at: Option<Moment>,
}

/// The full syncs that were requested from one primary.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SyncAttempts {
    /// [`FullSyncs::requested`] at the last observation.
    pub requested: u64,
    /// [`FullSyncs::overflows`] before the first failure.
    pub overflows: u64,
    /// The other nodes seen in the primary's shard.
    pub members: BTreeSet<NodeId>,
    /// Number of initial syncs that new members have yet to request.
    pub expected: u64,
    /// Repeat syncs, requested after a failed sync or by replicas that fell behind. Requests
    /// with no fork in between count once.
    pub failures: Attempts,
    /// [`FullSyncs::forks`] at the time of the last failure.
    pub forks: u64,
}

impl SyncAttempts {
    /// The delay of the next sync.
    pub const BACKOFF: Backoff =
        Backoff { threshold: 2, initial: Duration::from_secs(2), max: Duration::from_mins(1) };

    /// Whether enough syncs have failed to delay the next one and to report them.
    pub fn keep_failing(&self) -> bool {
        self.failures.count >= Self::BACKOFF.threshold
    }
}

/// Size and duration of a full sync.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MeasuredSync {
    /// Size of the data, in bytes.
    pub bytes: u64,
    /// The duration, in milliseconds.
    pub ms: u64,
}

impl MeasuredSync {
    /// Estimates how many milliseconds it takes to sync `bytes` at the same rate. Returns `None` beyond
    /// four times the measured size, because startup overhead dominates a small sync.
    pub fn ms_for(self, bytes: u64) -> Option<u64> {
        if bytes / 4 > self.bytes {
            return None;
        }
        let ms = (u128::from(self.ms) * u128::from(bytes)).checked_div(u128::from(self.bytes))?;
        u64::try_from(ms).ok()
    }
}
