//! The initial state of a run.

use valkey_cluster_operator::model::Version;

use crate::sim::state::load::Load;

/// The initial state of a run.
#[derive(Clone, PartialEq, Debug)]
pub struct Start {
    /// The number of shards.
    pub shards: u16,
    /// The number of replicas per shard.
    pub replicas: u16,
    /// The number of workers.
    pub workers: usize,
    /// The number of zones, or 0 for none. Workers are assigned to zones round-robin.
    pub zones: usize,
    /// Whether copies of a shard must be on different workers.
    pub strict_workers: bool,
    /// Whether copies of a shard must be spread evenly over the zones.
    pub strict_zones: bool,
    /// The Valkey version.
    pub version: Version,
    /// The seed for all random choices.
    pub seed: u64,
    /// Whether new Pods reuse the most recently released IP address.
    pub reuse_addresses: bool,
    /// Whether the spec asks for Pod addresses instead of the default.
    pub pod_addresses: bool,
    /// Whether the operator uses sampled observations, as in large clusters.
    pub sampled_observations: bool,
    /// The memory limit and client load. With `None`, the nodes are nearly empty and have no limit.
    pub load: Option<Load>,
}

impl Start {
    /// Returns a start with nearly empty Valkey 9.1 nodes, no zones, and reused Pod addresses.
    pub fn new(shards: u16, replicas: u16, workers: usize, seed: u64) -> Self {
        Self {
            shards,
            replicas,
            workers,
            zones: 0,
            strict_workers: false,
            strict_zones: false,
            version: Version::new(9, 1, 2),
            seed,
            reuse_addresses: true,
            pod_addresses: false,
            sampled_observations: false,
            load: None,
        }
    }
}
