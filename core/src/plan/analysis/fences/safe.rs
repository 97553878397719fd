//! Fencing with the `Safe` failover policy: which nodes need a [fence](crate::model::fence), and when a lost primary is
//! known to reject writes.
//!
//! A primary that is partitioned from the majority stops serving after the node timeout. Only nodes
//! without that protection get a fence, so a cluster that is spread widely enough can accept writes
//! without the operator.

use super::has_suspended_timeout;
use crate::model::failover_settings::FailoverMode;
use crate::model::fence::{FENCED_AFTER_MS, JOURNAL_DELAY_MS};
use crate::model::step::StopEvidence;
use crate::model::{NodeId, Shard, Snapshot, minority};
use crate::plan::analysis::failure_domains::FailureDomains;
use crate::plan::analysis::in_sync::recorded_set;
use crate::plan::analysis::liveness::{
    UnresponsiveNode, may_replicate_unseen, possibly_alive_replicas, proof_for_worker,
};
use crate::plan::analysis::quorum::{can_elect_after_failure, has_responding_majority};
use crate::view::{ClusterView, Member};

/// Returns how many replicas a member should require to accept writes. `others` are the members that count as its
/// replicas.
pub(crate) fn desired_fence<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    member: &Member<'a>,
    others: &[&Member<'a>],
) -> u16 {
    let spans_workers = others.iter().any(|other| other.pod.worker != member.pod.worker);
    if v.snapshot.desired.failover.mode != FailoverMode::Safe
        || v.snapshot.desired.replicas == 0
        || !spans_workers
        || !could_serve_in_isolation(v, domains, member)
    {
        return 0;
    }
    // Require one more replica than the member has in its own failure domain, so that every write needs a
    // replica outside it.
    let in_domain = others.iter().filter(|other| domains.of(other) == domains.of(member)).count();
    u16::try_from((in_domain + 1).min(others.len())).unwrap_or(u16::MAX)
}

/// Returns the fence of a replica. It only takes effect after an election, so it counts every member that could then
/// replicate from it, even one that has yet to sync.
pub(crate) fn desired_replica_fence<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    replica: &Member<'a>,
) -> u16 {
    let may_replicate = |other: &&Member<'_>| match other.node() {
        Some(node) => node.replication_enabled,
        None => may_replicate_unseen(v, other),
    };
    let members = v.members(replica.pod.shard).iter().filter(may_replicate);
    let others: Vec<&Member<'a>> = members.filter(|other| other.pod.uid != replica.pod.uid).collect();
    desired_fence(v, domains, replica, &others)
}

/// Whether the member could accept writes while cut off from the other failure domains, because the node
/// timeout would not stop it.
fn could_serve_in_isolation<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    member: &Member<'a>,
) -> bool {
    let Some(node) = member.node() else { return false };
    let is_in_majority_domain = domains.has_most_primaries(domains.of(member));
    if node.slots().is_empty() {
        // A replica can only accept writes if it is elected, which takes a majority on its side.
        return is_in_majority_domain && can_elect_after_failure(v);
    }
    let is_outnumbered = !domains.missing().is_empty() && !has_responding_majority(v);
    is_in_majority_domain || is_outnumbered || has_suspended_timeout(node)
}

/// Returns the member's recorded fence; 0 if it has none.
pub(crate) fn recorded_fence(s: &Snapshot, member: &Member<'_>) -> u16 {
    let Some(set) = s.recorded.in_sync.get(&member.pod.shard) else { return 0 };
    set.record_of(member.pod).map_or(0, |(_, recorded)| recorded.fence)
}

/// Whether this primary is protected from split brain even without the node timeout: it is fenced, or
/// has no replica that could be promoted.
pub(crate) fn is_safe_without_timeout(s: &Snapshot, primary: &Member<'_>) -> bool {
    recorded_fence(s, primary) > 0
        || recorded_set(s, primary.pod.shard).is_some_and(|set| set.members.len() == 1)
}

/// Returns why a lost primary rejects writes, and how many milliseconds after its loss that is certain.
pub(crate) fn certain_stop<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &UnresponsiveNode<'_, 'a>,
) -> Option<(StopEvidence, i64)> {
    let s = v.snapshot;
    let is_fenced = if domains.is_majority_missing() {
        is_lost_majority_fenced(v, domains)
    } else if fence_of(v, primary) == 0 {
        // This unfenced primary is in a minority, so it stops serving after the node timeout. The operator
        // suspends that timeout only on fenced nodes.
        return Some((StopEvidence::Minority, minority::stops_after_ms(s)));
    } else {
        is_fence_unsatisfiable(v, primary)
    };
    let delay_ms = if s.kubernetes.transfers.journals.iter().any(Option::is_some) || s.desired.has_journal() {
        JOURNAL_DELAY_MS
    } else {
        0
    };
    if is_fenced { Some((StopEvidence::Fence, FENCED_AFTER_MS + delay_ms)) } else { None }
}

/// Returns how much longer a primary that is partitioned from the majority may accept writes, in milliseconds. The
/// result is 0 or less once it has stopped, and `None` if it is not known to have lost the majority.
pub(crate) fn minority_write_window_ms(s: &Snapshot, primary: &NodeId) -> Option<i64> {
    Some(minority::stops_after_ms(s) - s.now.since(*s.history.outnumbered_since.get(primary)?))
}

/// Returns how many replicas the primary's recorded fence requires; 0 if it has no fence.
fn fence_of(v: &ClusterView<'_>, primary: &UnresponsiveNode<'_, '_>) -> u16 {
    let set = primary.shard().and_then(|shard| recorded_set(v.snapshot, shard));
    set.map_or(0, |set| set.fence_of(primary.id))
}

/// Whether the primary's fence requires more replicas than can be on its side of the partition.
pub(crate) fn is_fence_unsatisfiable<'a>(v: &ClusterView<'a>, primary: &UnresponsiveNode<'_, 'a>) -> bool {
    let Some(shard) = primary.shard() else { return false };
    let with_pods = v
        .members(shard)
        .iter()
        .filter(|other| other.pod.ip != primary.address && may_replicate_unseen(v, other));
    let podless = possibly_alive_replicas(v, primary).filter(|id| UnresponsiveNode::of(v, id).pod.is_none());
    with_pods.count() + podless.count() + count_forgotten_members(v, shard)
        < usize::from(fence_of(v, primary))
}

/// Counts the shard's former members that may still run on a lost worker. They replicate again as soon
/// as they reach a primary, although their Pods are deleted and no node lists them.
fn count_forgotten_members(v: &ClusterView<'_>, shard: Shard) -> usize {
    let history = &v.snapshot.history;
    let forgotten = history.safety.departed.iter().filter(|(id, node)| {
        let recorded_shard = v.snapshot.recorded.nodes.get(*id).map(|location| location.shard);
        recorded_shard.or_else(|| Some(history.losses.absent.get(*id)?.shard)) == Some(shard)
            && !v.listed_ids_without_reply().contains(id)
            && v.members_at(node.ip).is_empty()
            && proof_for_worker(v, &node.worker).is_none()
    });
    forgotten.count()
}

/// Whether an unreachable majority may still be serving. Replacing even a dead primary could then
/// create a second majority on the operator's side.
pub(crate) fn may_have_rival_majority<'a>(v: &ClusterView<'a>, domains: &FailureDomains<'_, 'a>) -> bool {
    v.snapshot.desired.failover.mode == FailoverMode::Safe
        && domains.can_elect_across_partition()
        && !is_lost_majority_fenced(v, domains)
}

/// Whether no node in an unreachable majority can accept writes concurrently with a reachable primary. All of them
/// must be checked, because a single takeover may restore the majority on the operator's side, after which Valkey
/// replaces the other lost primaries automatically.
fn is_lost_majority_fenced<'a>(v: &ClusterView<'a>, domains: &FailureDomains<'_, 'a>) -> bool {
    if domains
        .missing()
        .iter()
        .any(|primary| !primary.replicas.is_empty() && !is_fence_unsatisfiable(v, primary))
    {
        return false;
    }
    if !domains.can_elect_across_partition() {
        return true;
    }
    // That majority can also elect replicas. Each replica on its side needs a fence that the shard's other
    // copies on that side cannot satisfy.
    for (shard, members) in
        v.shards().filter(|(_, members)| members.iter().any(|member| member.node().is_some()))
    {
        let unseen: Vec<_> = members.iter().filter(|member| may_replicate_unseen(v, member)).collect();
        let copies = unseen.len() + count_forgotten_members(v, shard);
        if unseen.iter().any(|member| usize::from(recorded_fence(v.snapshot, member)) < copies) {
            return false;
        }
    }
    true
}
