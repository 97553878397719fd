//! The topology of a local test cluster.

/// A cluster's shard and replica counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClusterShape {
    /// Number of primaries, which are the first nodes.
    pub(crate) shards: usize,
    /// Replicas per primary. They are numbered after all the primaries, shard by shard.
    pub(crate) replicas: usize,
}

impl ClusterShape {
    /// Returns the number of nodes.
    pub(crate) fn nodes(self) -> usize {
        self.shards * (1 + self.replicas)
    }

    /// Returns the node number of replica `index` of a shard.
    pub(crate) fn replica(self, shard: usize, index: usize) -> usize {
        self.shards + shard * self.replicas + index
    }

    /// Returns the first and the last slot of a shard.
    pub(crate) fn slots(self, shard: usize) -> (u16, u16) {
        let start = |shard: usize| shard * usize::from(ledger::resp::SLOTS) / self.shards;
        let to_u16 = |slot: usize| u16::try_from(slot).unwrap_or(u16::MAX);
        (to_u16(start(shard)), to_u16(start(shard + 1) - 1))
    }
}
