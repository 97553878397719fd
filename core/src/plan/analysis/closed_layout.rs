//! The slot layout of [closed shards](super::closed_shards). The loading Pod chooses the layout, since it knows the
//! data sizes. The status records it, and the slots move while the shards are empty.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::closed_shards::{closed_shards, is_unused_shard};
use super::shards::has_slots;
use crate::model::balance::Layout;
use crate::model::transfer::RestoreReason;
use crate::model::{NodeReport, Shard, Slots};
use crate::view::ClusterView;

/// The closed shards with their current and desired slots.
pub(crate) struct ClosedLayout {
    /// The current slots of each closed shard that owns any.
    pub(crate) owners: Layout,
    /// The shards that will receive data.
    pub(crate) receivers: BTreeSet<Shard>,
}

impl ClosedLayout {
    /// Returns `None` while any closed shard with slots has no responsive primary.
    pub(crate) fn new(v: &ClusterView<'_>) -> Option<Self> {
        let (desired, closed) = (&v.snapshot.desired, closed_shards(v));
        let with_slots = closed.iter().copied().filter(|shard| has_slots(v, *shard));
        let owners = with_slots.map(|shard| Some((shard, v.primary(shard)?.1.slots().clone())));
        let owners: Layout = owners.collect::<Option<_>>()?;
        let receivers = match v.snapshot.recorded.restore.as_ref()?.reason {
            RestoreReason::Create => desired.shards().collect(),
            // A shard that a scale-in removes is refilled first, and gives its slots away afterwards.
            RestoreReason::ShardLost => {
                let new_shards =
                    closed.into_iter().filter(|shard| desired.wants(*shard) && !owners.contains_key(shard));
                owners.keys().copied().chain(new_shards).take(all_slots(&owners).len().into()).collect()
            }
        };
        Some(Self { owners, receivers })
    }

    /// Returns the number of shards to spread the slots over, or `None` if the receivers are exactly the
    /// shards that own slots now.
    pub(crate) fn reshard_to(&self) -> Option<u16> {
        u16::try_from(self.receivers.len()).ok().filter(|_| !self.owners.keys().eq(&self.receivers))
    }

    /// Whether the layout covers exactly these shards and slots. Changing `spec.shards` or losing
    /// another shard invalidates it.
    pub(crate) fn has_same_shards_and_slots(&self, layout: &Layout) -> bool {
        layout.keys().eq(&self.receivers) && all_slots(layout) == all_slots(&self.owners)
    }

    /// Assigns each slot set in `parts` to a receiver, preferring the one that already owns most of its slots. This
    /// avoids a deadlock in which two shards each need the other's last slot. Returns an empty layout unless there
    /// is exactly one part per receiver.
    pub(crate) fn assign(&self, parts: &[Slots]) -> Layout {
        let mut layout = Layout::new();
        if parts.len() != self.receivers.len() {
            return layout;
        }
        let mut overlaps = Vec::new();
        for (shard, owned) in self.owners.iter().filter(|(shard, _)| self.receivers.contains(shard)) {
            let overlapping = parts.iter().filter(|part| part.overlaps(owned));
            overlaps.extend(overlapping.map(|part| (Reverse(part.and(owned).len()), *shard, part)));
        }
        overlaps.sort();
        let mut unassigned: BTreeSet<&Slots> = parts.iter().collect();
        for (_, shard, part) in overlaps {
            if !layout.contains_key(&shard) && unassigned.remove(part) {
                layout.insert(shard, part.clone());
            }
        }
        let unassigned_shards: Vec<Shard> =
            self.receivers.iter().copied().filter(|s| !layout.contains_key(s)).collect();
        layout.extend(unassigned_shards.into_iter().zip(unassigned.into_iter().cloned()));
        layout
    }
}

/// Returns all slots in a layout.
pub(crate) fn all_slots(layout: &Layout) -> Slots {
    Slots::from_ranges(layout.values().flat_map(Slots::ranges).copied())
}

/// Returns the new shards to add to a failed refill, so that raising `spec.shards` gives the retry more
/// memory. Their members need not exist yet.
pub(crate) fn shards_joining_refill(v: &ClusterView<'_>) -> BTreeSet<Shard> {
    let s = v.snapshot;
    let failed_refill = s.recorded.restore.as_ref().filter(|record| {
        record.reason == RestoreReason::ShardLost
            && record.error.is_some()
            && s.kubernetes.transfers.restore.is_none()
    });
    let Some(record) = failed_refill else { return BTreeSet::new() };
    let is_idle =
        |shard: Shard| !v.members(shard).iter().any(|m| m.node().is_some_and(NodeReport::is_moving_slots));
    let is_new = |shard: &Shard| !has_slots(v, *shard) && is_unused_shard(v, *shard) && is_idle(*shard);
    s.desired.shards().filter(|shard| !record.shards.contains(shard)).filter(is_new).collect()
}
