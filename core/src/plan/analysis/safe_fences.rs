//! The fences of `Safe`: which nodes need a standing `min-replicas-to-write`, and when a lost primary is known to
//! reject writes.
//!
//! A primary that is cut off from the majority stops by itself after the node timeout. Only nodes for which that
//! rule fails get a fence, so a cluster that is spread widely enough never needs the operator to accept writes.

use super::failure_domains::FailureDomains;
use super::fences::has_suspended_timeout;
use super::in_sync::recorded_set;
use super::missing_primaries::{
    MissingPrimary, election_quorum, evidence_about, is_listed, may_hold_copy, may_run_unseen,
    possibly_alive_replicas, proof_for_worker,
};
use crate::model::fence::{FENCED_AFTER_MS, JOURNAL_DELAY_MS};
use crate::model::step::StopEvidence;
use crate::model::{NodeId, Shard, Slots, Snapshot};
use crate::view::{ClusterView, Member};

/// Returns how many replicas an in-sync member should need to accept writes. `others` are the rest of its set.
pub(crate) fn wanted_fence<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    member: &Member<'a>,
    others: &[&Member<'a>],
) -> u16 {
    let is_apart = others.iter().any(|other| other.pod.worker != member.pod.worker);
    if !v.snapshot.desired.failover.is_safe || !is_apart || !could_serve_in_isolation(v, domains, member) {
        return 0;
    }
    // One more than would be cut off together with it. Extra members of a rolling update are about to leave.
    let in_domain = others.iter().filter(|other| domains.of(other) == domains.of(member)).count();
    let needed = u16::try_from((in_domain + 1).min(others.len())).unwrap_or(u16::MAX);
    needed.min(v.snapshot.desired.replicas)
}

fn could_serve_in_isolation<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    member: &Member<'a>,
) -> bool {
    let Some(node) = member.node() else { return false };
    let is_with_majority = domains.has_most_primaries(domains.of(member));
    if node.slots().is_empty() {
        // An isolated majority holds its own elections.
        return is_with_majority && v.peer_lists().voters() >= 3;
    }
    let is_outnumbered = !domains.missing().is_empty() && v.responding_owners().count() < election_quorum(v);
    is_with_majority || is_outnumbered || has_suspended_timeout(node)
}

/// Returns the member's recorded fence; 0 if it has none.
pub(crate) fn recorded_fence(s: &Snapshot, member: &Member<'_>) -> u16 {
    let Some(set) = s.recorded.in_sync.get(&member.pod.shard) else { return 0 };
    set.id_of(member.pod).map_or(0, |id| set.fence_of(id))
}

/// Whether the node timeout is not what keeps this primary from serving beside a promoted replica.
pub(crate) fn is_safe_without_timeout(s: &Snapshot, primary: &Member<'_>) -> bool {
    recorded_fence(s, primary) > 0
        || recorded_set(s, primary.pod.shard).is_some_and(|set| set.members.len() == 1)
}

/// Returns why a lost primary rejects writes, and how many milliseconds after its loss that is certain.
pub(crate) fn how_it_stops<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &MissingPrimary<'_, 'a>,
) -> Option<(StopEvidence, i64)> {
    let s = v.snapshot;
    let is_fenced = if domains.is_majority_missing() {
        is_lost_majority_fenced(v, domains)
    } else if fence_of(v, primary) == 0 {
        // A node timeout is only suspended behind a fence.
        return Some((StopEvidence::Minority, s.desired.minority_stops_after_ms()));
    } else {
        lacks_replicas(v, primary)
    };
    let delay_ms = if s.kubernetes.transfers.journals.iter().any(Option::is_some) || s.desired.has_journal() {
        JOURNAL_DELAY_MS
    } else {
        0
    };
    if is_fenced { Some((StopEvidence::Fence, FENCED_AFTER_MS + delay_ms)) } else { None }
}

/// Returns for how many more milliseconds a primary that the majority cannot reach may accept writes.
pub(crate) fn remaining_in_minority_ms(s: &Snapshot, primary: &NodeId) -> Option<i64> {
    Some(s.desired.minority_stops_after_ms() - s.now.since(*s.history.outnumbered_since.get(primary)?))
}

fn fence_of(v: &ClusterView<'_>, primary: &MissingPrimary<'_, '_>) -> u16 {
    let set = primary.shard().and_then(|shard| recorded_set(v.snapshot, shard));
    set.map_or(0, |set| set.fence_of(primary.id))
}

/// Whether the primary's fence needs more replicas than can be with it.
pub(crate) fn lacks_replicas<'a>(v: &ClusterView<'a>, primary: &MissingPrimary<'_, 'a>) -> bool {
    let Some(shard) = primary.shard() else { return false };
    let with_pods = v
        .members(shard)
        .iter()
        .filter(|other| other.pod.ip != primary.address && may_follow_unseen(v, other));
    let podless =
        possibly_alive_replicas(v, primary).filter(|id| evidence_about(v, id, Slots::none()).pod.is_none());
    with_pods.count() + podless.count() + count_forgotten(v, shard) < usize::from(fence_of(v, primary))
}

/// Counts the shard's former members that may still run on a lost worker. They replicate again as soon as they reach
/// a primary, although their Pods are deleted and no node lists them.
fn count_forgotten(v: &ClusterView<'_>, shard: Shard) -> usize {
    let history = &v.snapshot.history;
    let forgotten = history.departed.iter().filter(|(id, node)| {
        history.losses.absent.get(*id).is_some_and(|absence| absence.shard == shard)
            && !v.listed_ids_without_reply().contains(id)
            && v.members_at(node.ip).is_empty()
            && proof_for_worker(v, &node.worker).is_none()
    });
    forgotten.count()
}

/// A member that has joined the cluster may have synced without this side knowing.
fn may_follow_unseen(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    may_hold_copy(v, member) || (may_run_unseen(v, member) && is_listed(v, member))
}

/// Whether an unreachable majority may still be serving. Replacing even a dead primary could then give this side a
/// majority of its own.
pub(crate) fn may_have_rival_majority<'a>(v: &ClusterView<'a>, domains: &FailureDomains<'_, 'a>) -> bool {
    v.snapshot.desired.failover.is_safe
        && domains.can_elect_behind_cut()
        && !is_lost_majority_fenced(v, domains)
}

/// Whether no node of a lost majority can serve beside a primary on this side. One takeover may restore the
/// majority here, after which Valkey replaces the other lost primaries by itself.
fn is_lost_majority_fenced<'a>(v: &ClusterView<'a>, domains: &FailureDomains<'_, 'a>) -> bool {
    if domains.missing().iter().any(|primary| !primary.replicas.is_empty() && !lacks_replicas(v, primary)) {
        return false;
    }
    if !domains.can_elect_behind_cut() {
        return true;
    }
    for (shard, members) in
        v.shards().filter(|(_, members)| members.iter().any(|member| member.node().is_some()))
    {
        let unseen: Vec<_> = members.iter().filter(|member| may_follow_unseen(v, member)).collect();
        let copies = unseen.len() + count_forgotten(v, shard);
        if unseen.iter().any(|member| usize::from(recorded_fence(v.snapshot, member)) < copies) {
            return false;
        }
    }
    true
}
