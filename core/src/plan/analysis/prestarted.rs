//! Prestarted Pods are replacements created ahead of their turn in a rolling update. This module
//! decides which one joins next, and when they must free their resources.
//!
//! They hold no data and exist only to save time, so they are deleted as soon as a new Pod fails, a member is
//! missing or runs out of memory, or a worker drains. The rolling update then creates its replacements one at a time.

use crate::model::{Reason, Shard};
use crate::plan::analysis::members::expected_members;
use crate::plan::analysis::replacement_backoff::first_failing_shard;
use crate::view::{ClusterView, Member};

/// How long a prestarted Pod may wait for its turn, in milliseconds. This limits how long it reserves
/// capacity and delays other shards.
pub(crate) const MAX_PRESTART_WAIT_MS: i64 = 60_000;

/// How long prestarting is suspended after a prestarted Pod is rejected or discarded, in milliseconds.
const PRESTART_COOLDOWN_MS: i64 = 300_000;

/// Whether a prestarted Pod was recently rejected or discarded, so that replacements start one at a time.
pub(crate) fn is_prestart_suspended(v: &ClusterView<'_>) -> bool {
    v.snapshot.history.prestart_failed_at.is_some_and(|at| v.snapshot.now.since(at) < PRESTART_COOLDOWN_MS)
}

/// Returns a shard's prestarted Pods in the order in which they will join.
pub(crate) fn prestarted_in<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> Vec<&'v Member<'a>> {
    let mut prestarted: Vec<_> = v.members(shard).iter().filter(|m| m.is_prestarted()).collect();
    prestarted.sort_by_key(|m| (m.pod.created, m.pod.index));
    prestarted
}

/// Returns how many more replacements the shard needs to be fully up to date.
pub(crate) fn replacements_left(v: &ClusterView<'_>, shard: Shard) -> usize {
    let up_to_date = v.staying(shard).filter(|m| v.replacement_reason(m).is_none()).count();
    if v.snapshot.desired.wants(shard) { v.snapshot.desired.copies().saturating_sub(up_to_date) } else { 0 }
}

/// Returns the reason to discard all prestarted Pods, if any.
pub(crate) fn reason_to_discard_all(v: &ClusterView<'_>) -> Option<&'static str> {
    let desired = &v.snapshot.desired;
    let is_replaced_for =
        |reason| v.all_members().any(|m| m.is_staying() && v.replacement_reason(m) == Some(reason));
    if first_failing_shard(v).is_some() {
        Some("a Pod with the same spec has failed")
    } else if desired.shards().any(|shard| expected_members(v, shard).count() < desired.copies())
        || v.shards().any(|(shard, _)| v.staying(shard).any(|m| m.pod.is_unschedulable()))
    {
        Some("a missing member may need the capacity")
    } else if is_replaced_for(Reason::Evacuate) {
        Some("a worker is draining")
    } else if is_replaced_for(Reason::Compact) {
        Some("a member is running out of memory")
    } else {
        desired.purge.then_some("all shards are replaced at the same time")
    }
}

/// Returns the reason to discard this prestarted Pod, if any.
pub(crate) fn reason_to_discard(v: &ClusterView<'_>, m: &Member<'_>) -> Option<&'static str> {
    if m.pod.is_unschedulable() {
        return Some("no worker has capacity for it before its turn");
    }
    (v.snapshot.now.since(m.pod.created) > MAX_PRESTART_WAIT_MS)
        .then_some("it timed out waiting for its turn")
}

/// Whether this prestarted Pod can join now. As with any node, replication cannot be enabled while
/// peers list a previous node at its address.
pub(crate) fn can_join(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.node().is_some_and(|node| !node.loading)
        && v.replacement_reason(m).is_none()
        && v.peer_lists().lines().all(|(_, peer)| peer.handshake || peer.ip != m.pod.ip)
        && reason_to_discard(v, m).or_else(|| reason_to_discard_all(v)).is_none()
}
