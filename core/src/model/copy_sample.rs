//! A node's key counts at a position in the replication stream, and how two nodes' counts differ.

use std::fmt;

use super::ids::NodeId;
use super::key_counts::KeyCounts;
use super::lost_writes::WriteHistory;

/// A node's key counts and replication history, from a single `INFO` reply.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CopySample {
    /// The writes that the node had applied.
    pub history: WriteHistory,
    /// The number of keys in each database that has any.
    pub keys: KeyCounts,
}

/// The first database in which a replica's key count differs from its primary's.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct KeyDifference {
    /// The replica.
    pub replica: NodeId,
    /// The database's index.
    pub database: u32,
    /// The number of keys on the primary.
    pub primary_keys: u64,
    /// The number of keys on the replica.
    pub replica_keys: u64,
    /// Whether the replica's last full sync came from this primary, whose data is then the original.
    pub is_primary_original: bool,
}

impl fmt::Display for KeyDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { database, primary_keys, replica_keys, .. } = self;
        write!(f, "keys in database {database}: {replica_keys} on the replica, {primary_keys} on the primary")
    }
}
