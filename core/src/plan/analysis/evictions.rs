//! Evictions: how many Pods the `PodDisruptionBudget` lets go now.
//!
//! An evicted member serves for its grace period only, and a sync may take longer. So no further
//! member of its shard may be evicted until the shard is whole. One budget covers the whole
//! cluster, because Kubernetes refuses to evict a Pod that two budgets select.

use super::forks::sync_beyond_grace_s;
use super::shards::{has_slots, wanted_shards};
use crate::model::{Evictions, Reason, Shard};
use crate::view::{ClusterView, Member};

/// Returns the evictions that are safe now.
///
/// While a shard is exposed there are none, with one exception: a drain goes on if only members of
/// whole shards are left on the draining workers. Otherwise a copy that finds no worker would stop
/// every drain for good. The budget then protects no shard against evictions from other workers,
/// so even a drain waits for a second copy that can be made.
pub fn allowed_evictions(v: &ClusterView<'_>) -> Evictions {
    let wanted = wanted_shards(v);
    let served = v.shards().map(|(shard, _)| shard).filter(|shard| has_slots(v, *shard));
    let (exposed, whole): (Vec<Shard>, Vec<Shard>) = served.partition(|shard| is_exposed(v, *shard, wanted));
    let drain_goes_on = || {
        is_any_drained(v, &whole)
            && !is_any_drained(v, &exposed)
            && !exposed.iter().any(|shard| awaits_second_copy(v, *shard))
    };
    if !v.snapshot.recorded.formation_complete || exposed.is_empty() || drain_goes_on() {
        Evictions::OneOf(v.snapshot.serving())
    } else {
        Evictions::NoneOf(v.snapshot.kubernetes.pods.len())
    }
}

/// Whether one of these shards has a member on a draining worker.
fn is_any_drained(v: &ClusterView<'_>, shards: &[Shard]) -> bool {
    let mut members = shards.iter().flat_map(|shard| v.staying(*shard));
    members.any(|m| v.replacement_reason(m) == Some(Reason::Evacuate))
}

/// Whether the shard has no replica in sync, and not because one finds no worker.
fn awaits_second_copy(v: &ClusterView<'_>, shard: Shard) -> bool {
    let lacks_worker = v.staying(shard).any(|m| m.pod.is_unschedulable());
    v.synced_replicas(shard).is_empty() && !lacks_worker
}

/// Whether the eviction of a member could cost the shard its data: another one is stopping, a copy
/// is missing, or its only copy may not be copied in time or at all.
fn is_exposed(v: &ClusterView<'_>, shard: Shard, wanted_shards: u16) -> bool {
    let all = usize::from(v.snapshot.desired.replicas);
    // A shard that gives its slots away gets no new replicas, but its last copy still has data.
    let replicas = if shard.0 < wanted_shards { all } else { all.min(1) };
    let is_needed = |m: &Member<'_>| m.node().is_some_and(|node| !node.is_released(&m.pod.uid));
    v.primary(shard).is_none()
        || v.members(shard).iter().any(|m| m.is_stopping() && is_needed(m))
        || v.synced_replicas(shard).len() < replicas
        || (v.synced_replicas(shard).is_empty()
            && (sync_beyond_grace_s(v).is_some() || has_removed_module(v, shard)))
}

/// Whether the primary has a module that a new Pod would not get.
fn has_removed_module(v: &ClusterView<'_>, shard: Shard) -> bool {
    let is_wanted = |path: &String| v.snapshot.desired.template.modules.iter().any(|m| m.path == *path);
    v.primary(shard).is_some_and(|(primary, _)| !primary.pod.module_paths.iter().all(is_wanted))
}
