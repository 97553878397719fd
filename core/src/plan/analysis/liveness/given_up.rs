//! Shards that are given up because none of their copies has been reachable for
//! `spec.failoverPolicy.giveUpShardAfterSeconds`.
//!
//! The operator itself may be partitioned, so it needs a second witness: the other primaries, or
//! Kubernetes if none of them responds.

use crate::model::{LeadershipState, Observed, ProbeFailure, Snapshot, Worker, minority};
use crate::view::{ClusterView, Member};

/// Whether the member is unresponsive and its shard has been given up.
pub(crate) fn is_given_up(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let Some(give_up_timeout_ms) = give_up_timeout_ms(v.snapshot) else { return false };
    if !probe_timed_out(member) || v.primary(member.pod.shard).is_some() {
        return false;
    }
    for other in v.members(member.pod.shard) {
        let has_copy = other.node().is_some_and(|node| node.keys > 0 || node.loading) && !other.is_stale();
        let may_return = probe_timed_out(other) && !is_lost_for(v, other, give_up_timeout_ms);
        if has_copy || may_return || other.replies_with_error() {
            return false;
        }
    }
    true
}

/// Whether a podless primary on this worker is given up because the worker has been unreachable long enough.
pub(crate) fn is_given_up_with_worker(s: &Snapshot, worker: &Worker) -> bool {
    let Some(give_up_timeout_ms) = give_up_timeout_ms(s) else { return false };
    worker.unreachable_since.is_some_and(|since| s.now.since(since) >= give_up_timeout_ms)
}

/// Returns the configured timeout, but at least the time for which the primary may be busy or accept writes.
/// Returns `None` if it is not set, or if this process is not the leader.
fn give_up_timeout_ms(s: &Snapshot) -> Option<i64> {
    if s.leadership != LeadershipState::Leader {
        return None;
    }
    let configured = s.desired.failover.give_up_after_ms?;
    Some(configured.max(minority::stops_after_ms(s)))
}

fn probe_timed_out(member: &Member<'_>) -> bool {
    *member.observed == Observed::Unreachable(ProbeFailure::Timeout)
}

/// Whether the member has been unreachable for this long, as confirmed by a second witness.
fn is_lost_for(v: &ClusterView<'_>, member: &Member<'_>, give_up_timeout_ms: i64) -> bool {
    let s = v.snapshot;
    let Some(since) = s.history.unreachable_since.get(&member.pod.uid) else { return false };
    let is_reached = v.peer_lists().reached().any(|(_, peer)| peer.ip == member.pod.ip);
    let is_lost_for_kubernetes =
        member.pod.unready || s.worker_of(member.pod).is_none_or(Worker::is_given_up);
    let has_witness = v.responding_owners().next().is_some() || is_lost_for_kubernetes;
    s.now.since(*since) >= give_up_timeout_ms && s.has_reached_api_since(*since) && has_witness && !is_reached
}
