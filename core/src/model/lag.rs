//! The replication lag of every shard's replicas and of the journal Pod, tracked across passes.

use std::collections::BTreeMap;

use super::follower::{Follower, Standing};
use super::ids::{Moment, PodName, PodUid, Shard, WorkerName};
use super::incidents::Incidents;
use super::offset_log::{Lag, OffsetLog};

/// The lag in one cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LagHistory {
    /// The shards that have had a responsive primary.
    pub shards: BTreeMap<Shard, ShardLag>,
    /// The journal Pod that [`ShardLag::journal`] describes, and its worker.
    pub journal_pod: Option<(PodUid, WorkerName)>,
    /// How many journal Pods have got stuck.
    pub stuck_journals: Incidents,
    /// The last of them.
    pub last_stuck_journal: Option<PodUid>,
}

/// The lag in one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardLag {
    /// The Pod of the last responsive primary.
    pub primary: (PodUid, PodName),
    /// Its replication ID.
    pub stream: String,
    /// When it stopped responding, if it has.
    pub silent_since: Option<Moment>,
    /// The shard's offsets, which continue across a failover.
    pub log: OffsetLog,
    /// The other members. One that does not respond keeps its last record.
    pub replicas: BTreeMap<PodUid, Follower>,
    /// How often a replica has got stuck.
    pub stuck_replicas: Incidents,
    /// The journal Pod's progress in this shard.
    pub journal: Option<Follower>,
    /// The offset up to which the journal has confirmed all writes, in bytes, if it has reported one.
    pub confirmed: Option<u64>,
    /// What the primary lacked of its predecessor's writes, in the pass that first sees it.
    pub lost: Option<LostInFailover>,
}

/// Writes that a primary had not replicated to its successor when it failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LostInFailover {
    /// The failed primary's Pod.
    pub pod: PodName,
    /// When it stopped responding.
    pub at: Moment,
    /// The successor's lag at that time.
    pub lag: Lag,
}

impl LagHistory {
    /// Returns the record of a member other than the primary.
    pub fn replica(&self, shard: Shard, pod: &PodUid) -> Option<&Follower> {
        self.shards.get(&shard)?.replicas.get(pod)
    }

    /// Returns the shards in which the journal Pod is stuck.
    pub fn shards_with_stuck_journal(&self) -> impl Iterator<Item = Shard> {
        let is_stuck =
            |lag: &ShardLag| lag.journal.is_some_and(|journal| journal.standing == Standing::Stuck);
        self.shards.iter().filter(move |(_, lag)| is_stuck(lag)).map(|(shard, _)| *shard)
    }

    /// Whether the journal Pod is stuck in any shard.
    pub fn is_journal_stuck(&self) -> bool {
        self.shards_with_stuck_journal().next().is_some()
    }

    /// Whether a follower is behind. Only frequent readings can then tell whether it is catching up.
    pub fn has_follower_behind(&self) -> bool {
        let mut followers = self.shards.values().flat_map(|lag| lag.replicas.values().chain(&lag.journal));
        followers.any(|follower| !follower.is_caught_up())
    }
}
