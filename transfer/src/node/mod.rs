//! Talks to Valkey and Redis servers: connections, cluster topology and the replication handshake.

mod connection;
mod kept;
mod snapshot;
mod topology;

pub use connection::{Access, Connection, Login, Tls};
pub use valkey_cluster_core::protocol::resp::Value;

pub(crate) use connection::IO_TIMEOUT;
pub(crate) use kept::ReusableConnection;
pub(crate) use snapshot::{
    PSYNC, continue_stream, read_full_resync, read_snapshot, replica_handshake, request_snapshot,
};
pub(crate) use topology::{
    ShardNodes, find_shard_without_slots, find_shards, node_address, own_id, own_line, shards_listed_by,
};
pub(crate) use valkey_cluster_core::protocol::resp::{read_command, write_command};
