//! Preconditions for forced failovers and Pod deletions. The executor rechecks them immediately before
//! the step runs.

/// Why a failover may be forced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FailoverBasis {
    /// The primary's address refuses connections, and all its replicas and at least one other node
    /// have lost the connection to it. The other primaries vote.
    ConnectionRefused,
    /// The primary is unreachable, and a majority of the slot owners suspect that it has failed. The
    /// other primaries vote.
    MajoritySuspects,
    /// The primary's host has stopped acknowledging TCP packets, and pings from its replicas and a
    /// majority of the slot owners are unanswered. The other primaries vote.
    HostUnreachable,
    /// The primary's worker or zone is lost, and too few slot owners are left to vote. The primary may
    /// still be running, so only the Lease holder may replace it.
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

/// Evidence that a primary has stopped taking writes, even though it may still be running.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum StopEvidence {
    /// Its fence (`min-replicas-to-write`) blocks writes, because it has lost a replica that the fence requires.
    /// The fence was either always in force, or armed to trip once the node lost contact with the operator.
    Fence,
    /// It has been unable to reach a majority of the slot owners for longer than the node timeout.
    Minority,
    /// Kubernetes considers its worker lost and has removed the Pod from Service endpoints. Clients on
    /// the same side of a partition may still write to it.
    WorkerNotReady,
}

/// Proof that a process is dead. An unreachable node, a worker that is not Ready and a deleted Pod
/// object prove nothing.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DeathEvidence {
    /// The kubelet reports that the container has exited.
    ContainerExited,
    /// The worker was removed from the Kubernetes cluster.
    WorkerRemoved,
    /// The worker is tainted as out of service.
    OutOfService,
    /// The address refuses the operator's connections, and another node has lost its connection too.
    Refused,
    /// A user has declared the node dead by its id, and no node is connected to it.
    DeclaredByUser,
    /// No copy of its shard has been reachable for `spec.failoverPolicy.giveUpShardAfterSeconds`.
    GivenUp,
}

/// Why a Pod is safe to delete.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DeletionPrecondition {
    /// The node never started or has exited.
    NotRunning,
    /// The node has no peers, slots or keys.
    Unused,
    /// The node has no slots or keys, but may have peers.
    Empty,
    /// The node has no peers or keys, and any slots that it claims have another owner.
    Isolated,
    /// The node neither owns slots nor replicates a slot owner. Any keys that it still has are in slots that it
    /// does not own.
    Obsolete,
    /// Its worker has been unreachable for a long time or is tainted as out of service. Its node is
    /// unreachable and owns no slots according to all other nodes.
    Unreachable,
    /// The node is unreachable, and its shard either has all its copies without it or was given up as lost. The Pod
    /// gets a grace period of a few seconds.
    Unresponsive,
    /// The node is a retired replica, and its primary still has enough other replicas online.
    Retired {
        /// Number of other replicas that must be online.
        others: u16,
    },
    /// The node is a replica, and its primary still has enough other replicas online.
    Replaced {
        /// Number of other replicas that must be online.
        others: u16,
    },
}
