//! Preconditions of a forced failover and of the deletion of a Pod. The guards check them again
//! immediately before the step is executed.

/// Why a failover may be forced. The guard checks it again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FailoverBasis {
    /// The primary's address refuses connections, and all its replicas and at least one other node
    /// have lost the connection to it. The other primaries vote.
    ConnectionRefused,
    /// The primary is unreachable, and the majority of the slot owners suspects that it failed.
    /// They vote.
    MajoritySuspects,
    /// The primary's host acknowledges nothing, and its replicas and the majority of the slot
    /// owners wait for its reply to a ping. They vote.
    HostUnreachable,
    /// The primary's worker or zone is lost, and too few slot owners are left to vote. The primary
    /// may still run, so only the holder of the Lease may replace it.
    WithoutMajority(StopEvidence),
    /// The primary is proven dead, and too few slot owners are left to vote, or they refuse their
    /// votes.
    WithoutVotes(DeathEvidence),
    /// The primary is proven dead, and no copy of its data is left: the replica never had the data.
    WithoutData(DeathEvidence),
}

impl FailoverBasis {
    /// Whether the other primaries vote.
    pub fn needs_votes(self) -> bool {
        matches!(self, Self::ConnectionRefused | Self::MajoritySuspects | Self::HostUnreachable)
    }
}

/// Why a primary that may still run does not go on accepting writes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum StopEvidence {
    /// Its fence was armed or recorded, and it has lost a replica that the fence needs.
    Fence,
    /// It has reached no majority of the slot owners for longer than the node timeout.
    Minority,
    /// Kubernetes has given up its worker, and has removed it from the Services. Clients on its
    /// side of a cut may still write to it.
    WorkerNotReady,
}

/// Proof that a process is dead. An unreachable node, a worker that is not Ready and a deleted Pod
/// object prove nothing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DeathEvidence {
    /// The kubelet reports that the container has ended.
    ContainerExited,
    /// The worker was removed from the Kubernetes cluster.
    WorkerRemoved,
    /// The worker is tainted as out of service.
    OutOfService,
    /// The address refuses connections of the operator, and another node has lost the connection as
    /// well.
    Refused,
    /// A user has declared the node dead by its id, and no node is connected to it.
    DeclaredByUser,
    /// No copy of its shard has been reachable for `spec.failoverPolicy.giveUpShardAfterSeconds`.
    GivenUp,
}

/// Why a Pod is safe to delete. The guard checks it again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DeletionPrecondition {
    /// Its node never started or has ended.
    NotRunning,
    /// Its node lists no other node, owns no slots and has no keys.
    Unused,
    /// Its node owns no slots and has no keys. It may list other nodes.
    Empty,
    /// Its node lists no other node and has no keys. Slots that it claims have another owner.
    Isolated,
    /// Its node owns no slots and replicates from no slot owner. Its keys belong to other nodes.
    Obsolete,
    /// Its worker has been unreachable for a long time or is tainted as out of service. Its node is
    /// unreachable and owns no slots according to all other nodes.
    Unreachable,
    /// Its node is unreachable, and its shard is complete without it or was given up. The Pod gets
    /// some seconds to terminate properly.
    Unresponsive,
    /// Its node is a retired replica, and its primary still sends every write to this number of
    /// others.
    Retired {
        /// Number of other replicas that must be online.
        others: u16,
    },
    /// Its node is a replica, and its primary still sends every write to this number of others.
    Replaced {
        /// Number of other replicas that must be online.
        others: u16,
    },
}
