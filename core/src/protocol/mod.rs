//! Pure parsers for Valkey replies, which never panic. Unknown parts are ignored, but malformed parts
//! are errors, because a skipped line would look like a missing node.

mod acl;
pub mod client_list;
mod cluster_info;
mod cluster_nodes;
pub mod crash_report;
pub mod error;
pub mod fence_commands;
pub mod guard_commands;
mod info;
mod info_replication;
mod modules;
pub mod node_metrics;
pub mod rdb;
pub mod replication_stream;
pub mod reply;
pub mod resp;
pub mod segment;
mod slot_migrations;
mod slot_stats;
pub mod tls_verifier;
pub mod writes;

pub use acl::{AclUser, parse_acl_list};
pub use cluster_info::ClusterInfo;
pub use cluster_nodes::{Direction, Flag, NodeLine, OpenSlot, parse_cluster_nodes, parse_own_line};
pub use info::Info;
pub use info_replication::{ReplicaLine, Replication, parse_replica_line};
pub use slot_migrations::parse_slot_migrations;
pub use slot_stats::{SLOT_STATS, parse_owned_slots, parse_slot_stats};

#[cfg(test)]
pub(crate) mod testdata {
    //! Replies recorded from real servers, as described in `testdata/README.md`.

    /// The Valkey versions of the recorded replies.
    pub(crate) const VERSIONS: [&str; 3] = ["8.0", "8.1", "9.1"];

    /// Returns a recorded reply, `testdata/<version>-<reply_name>.txt`.
    pub(crate) fn recorded(version: &str, reply_name: &str) -> String {
        let path = format!("{}/src/protocol/testdata/{version}-{reply_name}.txt", env!("CARGO_MANIFEST_DIR"));
        std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{path}: {e}"))
    }
}
