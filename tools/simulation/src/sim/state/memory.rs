//! What a node holds in memory: its data, its replication stream, and its child process.

use std::collections::BTreeMap;
use std::net::IpAddr;

use valkey_cluster_operator::model::NodeId;

/// The memory that clients have made a node take.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Taken {
    /// Bytes of keys and values.
    pub data: u64,
    /// Bytes in the output buffers of subscribers that do not read.
    pub unread: u64,
    /// The tick until which these subscribers do not read.
    pub unread_until: i64,
}

/// A position in the writes of a shard.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct Position {
    /// The replication id: the epoch in which the primary was promoted.
    pub id: u64,
    /// The bytes written so far.
    pub offset: u64,
}

/// The primary's end of a replication link. It outlasts a replica that has fallen silent.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Feed {
    pub ip: IpAddr,
    /// The offset from which the primary keeps the writes for this replica.
    pub sent: u64,
    pub heard: i64,
}

/// The replication stream of a node.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Stream {
    pub at: Position,
    /// Where the stream of the previous primary ended on this node.
    pub branched: Position,
    pub feeds: BTreeMap<NodeId, Feed>,
    /// Names a write that is in the data and in no stream; 0 if there is none. Only a full sync
    /// removes it or passes it on.
    pub stray_write: i64,
    /// Number of full syncs that replicas have asked for (`sync_full`).
    pub full_syncs: u64,
    /// Number of forks (`total_forks`).
    pub forks: u64,
    /// Number of links that were closed because their buffer was full.
    pub overflows: u64,
}

impl Stream {
    /// Begins the stream of a new primary.
    pub(crate) fn branch(&mut self, epoch: u64) {
        self.branched = self.at;
        self.at.id = epoch;
    }

    /// Returns the bytes that wait for the slowest replica. All replicas share one buffer.
    pub(crate) fn unsent_bytes(&self) -> u64 {
        self.feeds.values().map(|feed| self.at.offset.saturating_sub(feed.sent)).max().unwrap_or(0)
    }
}

/// A running child process.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Fork {
    /// The tick at which it began.
    pub began: i64,
    /// Bytes of pages that were copied because the parent wrote to them.
    pub copied_on_write: u64,
    /// Bytes that it has to send.
    pub size: u64,
    /// Whether compression costs as much memory as the data that was sent.
    pub is_costly: bool,
    /// Bytes that it has sent.
    pub sent: u64,
    /// What it has reported last.
    pub report: ChildReport,
}

/// What a child tells its parent once a second.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct ChildReport {
    /// Bytes that it no longer shares with the parent.
    pub copied: u64,
    pub percent_done: u64,
}

impl Fork {
    /// Returns the memory that compression has taken, in bytes.
    pub(crate) fn compression_bytes(&self) -> u64 {
        if self.is_costly { self.sent } else { 0 }
    }
}
