//! With `spec.purgeKeysOnRebalance`, all keys are deleted (purged) before the shard count changes or Pods are
//! replaced. This module determines whether a purge is due or done. It compares the spec with the data layout in
//! the status (`recorded.shape`): the shard count and Pod revision that the current keys belong to.

use super::shards::has_slots;
use crate::model::{DataLayout, Phase};
use crate::view::{ClusterView, Member};

/// Whether the keys still have to be purged. Until they are, the spec change moves no slots and
/// replaces no Pods.
pub fn is_purge_pending(v: &ClusterView<'_>) -> bool {
    let desired = &v.snapshot.desired;
    let has_layout_changed = v.snapshot.recorded.shape.as_ref().is_some_and(|recorded| {
        recorded.shards != desired.shards
            || (recorded.revision != v.snapshot.revision && v.all_members().any(|m| must_be_replaced(v, m)))
    });
    desired.purge
        && v.snapshot.recorded.formation_complete
        && !desired.deleting
        // A restore needs no purge: it waits for the desired layout and starts with empty shards.
        && v.snapshot.recorded.restore.is_none()
        && has_layout_changed
        && !has_desired_layout(v)
}

/// Whether the keys were purged for the current spec, so that there is no need to update one shard at a
/// time.
///
/// A matching recorded layout does not prove a purge, because it also matches in the steady state, in which
/// Pods can be outdated for other reasons. So also require a member on an older revision.
pub(crate) fn was_purged(v: &ClusterView<'_>) -> bool {
    let has_earlier_revision =
        |m: &Member<'_>| must_be_replaced(v, m) && m.pod.revision != v.snapshot.revision;
    v.snapshot.desired.purge
        && v.snapshot.recorded.shape.as_ref() == Some(&desired_layout(v))
        && v.all_members().any(has_earlier_revision)
}

/// Returns the layout to record after this pass: the desired one if the cluster has reached it, and otherwise the
/// one already recorded.
pub fn layout_to_record(v: &ClusterView<'_>) -> Option<DataLayout> {
    if v.snapshot.recorded.formation_complete && has_desired_layout(v) {
        Some(desired_layout(v))
    } else {
        v.snapshot.recorded.shape.clone()
    }
}

pub(crate) fn desired_layout(v: &ClusterView<'_>) -> DataLayout {
    DataLayout { shards: v.snapshot.desired.shards, revision: v.snapshot.revision.clone() }
}

/// Whether exactly the desired shards have slots and no rolling update is pending.
pub(crate) fn has_desired_layout(v: &ClusterView<'_>) -> bool {
    v.shards().all(|(shard, _)| has_slots(v, shard) == v.snapshot.desired.wants(shard))
        && v.snapshot.recorded.shards_with_slots.iter().all(|shard| v.snapshot.desired.wants(*shard))
        // `spec.canaryShards` keeps no shard on an earlier image.
        && v.snapshot.rollout.held.is_empty()
        && !v.all_members().any(|m| must_be_replaced(v, m))
}

/// Whether this running member is outdated and must be replaced rather than resized in place. A change that
/// can be made in place never deletes keys, even if Kubernetes then refuses the resize.
fn must_be_replaced(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.is_staying()
        && m.pod.phase == Phase::Running
        && v.snapshot.is_outdated(m.pod)
        && !v.snapshot.rollout.resizes.contains_key(&m.pod.uid)
}
