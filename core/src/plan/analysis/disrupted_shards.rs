//! Which shards count against `spec.maxDisruptedShards`: those that are missing a copy or are having
//! one replaced, whatever the cause.

use std::collections::BTreeSet;

use crate::model::Shard;
use crate::plan::analysis::{members, shards};
use crate::view::ClusterView;

/// Returns the shards that currently count against the budget.
pub(crate) fn disrupted_shards(v: &ClusterView<'_>) -> BTreeSet<Shard> {
    let in_spec = v.shards().map(|(shard, _)| shard).filter(|s| v.snapshot.desired.wants(*s));
    in_spec.filter(|s| shards::has_slots(v, *s) && is_disrupted(v, *s)).collect()
}

fn is_disrupted(v: &ClusterView<'_>, shard: Shard) -> bool {
    let desired = &v.snapshot.desired;
    // A stopping or retired member without slots does not count: its shard has all its copies
    // without it.
    let remaining = v.staying(shard).filter(|m| !members::is_retired(m));
    v.primary(shard).is_none_or(|(m, _)| !m.is_staying())
        || v.synced_replicas(shard).len() < usize::from(desired.replicas)
        || remaining.count() != desired.copies()
}

/// Returns the fully replicated shards that are waiting for an unschedulable replacement. They do not
/// hold up a worker drain for other shards.
pub(crate) fn shards_waiting_for_worker(v: &ClusterView<'_>) -> BTreeSet<Shard> {
    let desired = &v.snapshot.desired;
    let is_waiting = |shard: Shard| {
        v.primary(shard).is_some()
            && v.synced_replicas(shard).len() >= usize::from(desired.replicas)
            && v.staying(shard).count() == desired.copies() + 1
            && v.staying(shard).any(|m| m.pod.is_unschedulable())
    };
    v.shards().map(|(shard, _)| shard).filter(|s| is_waiting(*s)).collect()
}
