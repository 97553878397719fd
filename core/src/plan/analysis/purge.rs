//! Determines whether the `spec.purgeKeysOnRebalance` purge is due or done, based on the data layout recorded
//! in the status.

use super::shards::has_slots;
use crate::model::{DataLayout, Phase};
use crate::view::{ClusterView, Member};

/// Whether the keys still have to be purged. Before that, nothing is moved or replaced for the
/// change.
pub fn is_purge_pending(v: &ClusterView<'_>) -> bool {
    let desired = &v.snapshot.desired;
    let differs = v.snapshot.recorded.shape.as_ref().is_some_and(|was| {
        was.shards != desired.shards
            || (was.revision != v.snapshot.revision && v.all_members().any(|m| needs_purge(v, m)))
    });
    desired.purge
        && v.snapshot.recorded.formation_complete
        && !desired.deleting
        // A restore waits for the wanted layout, and begins with empty shards itself.
        && v.snapshot.recorded.restore.is_none()
        && differs
        && !has_wanted_layout(v)
}

/// Whether the keys were purged for the present spec, so that replacing one shard after another
/// would protect nothing.
///
/// If no member has an older revision, no purge was made for new Pods: the recorded layout belongs to a
/// settled cluster, whose Pods can be outdated for other reasons.
pub(crate) fn was_purged(v: &ClusterView<'_>) -> bool {
    let has_earlier_revision = |m: &Member<'_>| needs_purge(v, m) && m.pod.revision != v.snapshot.revision;
    v.snapshot.desired.purge
        && v.snapshot.recorded.shape.as_ref() == Some(&wanted_layout(v))
        && v.all_members().any(has_earlier_revision)
}

/// Returns the layout to record after this pass, meaning the one that the data is distributed for.
pub fn layout_to_record(v: &ClusterView<'_>) -> Option<DataLayout> {
    if v.snapshot.recorded.formation_complete && has_wanted_layout(v) {
        Some(wanted_layout(v))
    } else {
        v.snapshot.recorded.shape.clone()
    }
}

pub(crate) fn wanted_layout(v: &ClusterView<'_>) -> DataLayout {
    DataLayout { shards: v.snapshot.desired.shards, revision: v.snapshot.revision.clone() }
}

/// Whether exactly the wanted shards have slots, and no rolling update is left to do.
pub(crate) fn has_wanted_layout(v: &ClusterView<'_>) -> bool {
    v.shards().all(|(shard, _)| has_slots(v, shard) == v.snapshot.desired.wants(shard))
        && v.snapshot.recorded.shards_with_slots.iter().all(|shard| v.snapshot.desired.wants(*shard))
        && v.snapshot.rollout.held.is_empty()
        && !v.all_members().any(|m| needs_purge(v, m))
}

/// Whether the spec requires a new Pod for this member's data. A change that can be made in place never deletes
/// keys, even if Kubernetes then refuses the resize.
fn needs_purge(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.is_staying()
        && m.pod.phase == Phase::Running
        && v.snapshot.is_outdated(m.pod)
        && !v.snapshot.rollout.resizes.contains_key(&m.pod.uid)
}
