//! Full syncs: what a primary reports about them, the state of the guard of its forks, and what
//! earlier passes have seen of them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::backoff::doubled_delay;
use super::ids::{Moment, NodeId, Shard};
use super::pacing::GuardFailure;

/// What a primary reports about the full syncs that it serves.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FullSyncs {
    /// Addresses of the connections that wait for a fork, or receive from the running one; `None`
    /// stands for a client on the Unix socket.
    pub receivers: BTreeSet<Option<IpAddr>>,
    /// Whether a child process runs, for any purpose.
    pub is_forked: bool,
    /// Number of forks since the start (`total_forks`).
    pub forks: u64,
    /// Number of full syncs that were requested since the start (`sync_full`).
    pub requested: u64,
    /// Number of connections that were closed because their output exceeded its limit.
    pub overflows: u64,
}

impl FullSyncs {
    /// Whether the node at this address waits for a fork that has not begun.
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
    /// Allows no sync, and only guards a fork that is started by other means. An earlier order's
    /// unused permission remains, with its exclusions.
    GuardOnly,
    /// Allows one full sync.
    AllowOne {
        /// Replicas that must not receive it. One fork serves all waiting replicas, so the permission
        /// is withdrawn if one of these is waiting.
        excluded: BTreeSet<IpAddr>,
    },
}

impl SyncPermission {
    /// Whether this is [`Self::AllowOne`].
    pub fn allows_one(&self) -> bool {
        matches!(self, Self::AllowOne { .. })
    }
}

/// The state of the guard that paces the writers of a primary while it forks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GuardState {
    /// The shard of the primary.
    pub shard: Shard,
    /// Whether the guard still runs.
    pub is_running: bool,
    /// Whether the next full sync may fork.
    pub allows_sync: bool,
    /// Whether it has delayed writers.
    pub slows_writers: bool,
    /// Why its fork did not complete.
    pub failure: Option<GuardFailure>,
}

/// What earlier passes have seen of the copies of the data.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CopyHistory {
    /// Primary → the full syncs that were requested from it.
    pub attempts: BTreeMap<NodeId, SyncAttempts>,
    /// Slot owners that did not reply. One that comes back as a replica was deposed while it ran.
    pub silent_owners: BTreeSet<NodeId>,
    /// The slot owners that did reply, as they were last seen.
    pub leading: BTreeMap<NodeId, LeadingNode>,
    /// Replicas that were last seen outside of `silent_owners`. A role label that still calls one
    /// of them deposed is outdated.
    pub sound_replicas: BTreeSet<NodeId>,
    /// Replica that was in sync → since when its primary runs without it.
    pub unlinked_since: BTreeMap<NodeId, Moment>,
    /// Replicas that are known to lack writes of their primary.
    pub behind: BTreeSet<NodeId>,
    /// Replica → when its primary was first seen forked for it.
    pub copying_since: BTreeMap<NodeId, Moment>,
    /// The last full sync that completed, or a running one that is slower already.
    pub measured: Option<MeasuredSync>,
}

/// What tells a failover from a hand-over, when a slot owner is next seen as a replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeadingNode {
    /// The id of its replication stream.
    pub stream: String,
    /// How often it has been asked to hand over.
    pub hand_overs: u64,
    /// When that number last changed, as long as that hand-over may still be running.
    pub asked_at: Option<Moment>,
}

/// The full syncs that were requested from one primary.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SyncAttempts {
    /// [`FullSyncs::requested`] at the last observation.
    pub requested: u64,
    /// [`FullSyncs::overflows`] before the first failure.
    pub overflows: u64,
    /// The other nodes that were seen in its shard.
    pub members: BTreeSet<NodeId>,
    /// Number of first syncs that new members have yet to request.
    pub expected: u64,
    /// How often further syncs were requested: after one that failed, or by replicas that fell
    /// behind. Requests without a fork between them count once.
    pub failures: u32,
    /// Time of the last of them.
    pub failed_at: Moment,
    /// [`FullSyncs::forks`] at that time.
    pub forks: u64,
}

impl SyncAttempts {
    /// Number of failures from which syncs are delayed and reported.
    pub const REPEATED: u32 = 2;
    /// First delay, in seconds. It doubles with each further failure.
    const FIRST_DELAY_S: u32 = 2;
    /// Longest delay, in seconds.
    const LONGEST_DELAY_S: u32 = 60;

    /// Returns how many seconds the next sync waits after the last failure: 2, 4 … 60.
    pub fn delay_s(&self) -> u32 {
        if self.failures < Self::REPEATED {
            return 0;
        }
        doubled_delay(Self::FIRST_DELAY_S, self.failures - Self::REPEATED, Self::LONGEST_DELAY_S)
    }
}

/// Size and duration of a full sync.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MeasuredSync {
    /// Size of the data, in bytes.
    pub bytes: u64,
    /// Its duration, in milliseconds.
    pub ms: u64,
}

impl MeasuredSync {
    /// Returns how many milliseconds a sync of this many bytes takes at the same rate. `None` for
    /// more than four times the measured size: the time of a small sync is mostly its start.
    pub fn ms_for(self, bytes: u64) -> Option<u64> {
        if bytes / 4 > self.bytes {
            return None;
        }
        let ms = (u128::from(self.ms) * u128::from(bytes)).checked_div(u128::from(self.bytes))?;
        u64::try_from(ms).ok()
    }
}
