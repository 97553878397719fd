//! The slot layout of closed shards. The Pod that loads them chooses it, since it knows the sizes
//! of the data. The status records it, and the slots move while the shards are empty.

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
    /// The slots of each closed shard that has some.
    pub(crate) owners: Layout,
    /// The shards that are to be loaded.
    pub(crate) receivers: BTreeSet<Shard>,
}

impl ClosedLayout {
    /// Returns `None` while a closed shard with slots has no primary that replies.
    pub(crate) fn new(v: &ClusterView<'_>) -> Option<Self> {
        let (desired, closed) = (&v.snapshot.desired, closed_shards(v));
        let with_slots = closed.iter().copied().filter(|shard| has_slots(v, *shard));
        let owners = with_slots.map(|shard| Some((shard, v.primary(shard)?.1.slots().clone())));
        let owners: Layout = owners.collect::<Option<_>>()?;
        let receivers = match v.snapshot.recorded.restore.as_ref()?.reason {
            RestoreReason::Create => desired.shards().collect(),
            // A shard that a scale-in removes is refilled first, and gives its slots away afterwards.
            RestoreReason::ShardLost => {
                let new =
                    closed.into_iter().filter(|shard| desired.wants(*shard) && !owners.contains_key(shard));
                owners.keys().copied().chain(new).take(all_slots(&owners).len().into()).collect()
            }
        };
        Some(Self { owners, receivers })
    }

    /// Returns the number of shards that are to be loaded, unless exactly these have slots.
    pub(crate) fn reshard_to(&self) -> Option<u16> {
        u16::try_from(self.receivers.len()).ok().filter(|_| !self.owners.keys().eq(&self.receivers))
    }

    /// Whether the layout is for these shards and their slots. It is not after a change of
    /// `spec.shards`, or after the loss of another shard.
    pub(crate) fn can_reach(&self, layout: &Layout) -> bool {
        layout.keys().eq(&self.receivers) && all_slots(layout) == all_slots(&self.owners)
    }

    /// Gives each part to the shard that has most of its slots already. So two shards never wait for
    /// each other's last slot. Returns an empty layout if there is not one part for each shard.
    pub(crate) fn assign(&self, parts: &[Slots]) -> Layout {
        let mut layout = Layout::new();
        if parts.len() != self.receivers.len() {
            return layout;
        }
        let mut pairs = Vec::new();
        for (shard, own) in self.owners.iter().filter(|(shard, _)| self.receivers.contains(shard)) {
            let shared = parts.iter().filter(|part| part.overlaps(own));
            pairs.extend(shared.map(|part| (Reverse(part.and(own).len()), *shard, part)));
        }
        pairs.sort();
        let mut left: BTreeSet<&Slots> = parts.iter().collect();
        for (_, shard, part) in pairs {
            if !layout.contains_key(&shard) && left.remove(part) {
                layout.insert(shard, part.clone());
            }
        }
        let others: Vec<Shard> = self.receivers.iter().copied().filter(|s| !layout.contains_key(s)).collect();
        layout.extend(others.into_iter().zip(left.into_iter().cloned()));
        layout
    }
}

/// Returns the slots of all shards of a layout.
pub(crate) fn all_slots(layout: &Layout) -> Slots {
    Slots::from_ranges(layout.values().flat_map(Slots::ranges).copied())
}

/// Returns the new shards that join a refill after it has failed, so that raising `spec.shards` gives
/// it more memory. They need no members yet.
pub(crate) fn shards_joining_refill(v: &ClusterView<'_>) -> BTreeSet<Shard> {
    let s = v.snapshot;
    let failed = s.recorded.restore.as_ref().filter(|record| {
        record.reason == RestoreReason::ShardLost
            && record.error.is_some()
            && s.kubernetes.transfers.restore.is_none()
    });
    let Some(record) = failed else { return BTreeSet::new() };
    let is_idle =
        |shard: Shard| !v.members(shard).iter().any(|m| m.node().is_some_and(NodeReport::is_moving_slots));
    let is_new = |shard: &Shard| !has_slots(v, *shard) && is_unused_shard(v, *shard) && is_idle(*shard);
    s.desired.shards().filter(|shard| !record.shards.contains(shard)).filter(is_new).collect()
}
