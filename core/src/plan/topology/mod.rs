//! Rules that join the nodes into one cluster: formation, new nodes, replication and removed nodes.

pub(crate) mod bump_epoch;
pub(crate) mod enable_replication;
pub(crate) mod forget;
pub mod formation;
pub(crate) mod meet;
pub(crate) mod outrank_replicas;
pub(crate) mod replicate;
