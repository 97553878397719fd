//! The leader election state, which determines whether this operator process may act.

/// Role of this process in the leader election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum LeadershipState {
    /// This process holds the Lease.
    #[default]
    Leader,
    /// This process held the Lease, and no other process is known to have acquired it. Usually the API
    /// server is unreachable.
    LeaseExpired,
    /// This process has never held the Lease.
    Standby,
}
