//! Queries about replicas that are behind their primary.

use super::in_sync::recorded_set;
use super::members::is_leaving;
use crate::model::Shard;
use crate::model::follower::Standing;
use crate::view::{ClusterView, Member};

/// Returns how many connected replicas must remain if this replica of `shard` leaves, or `None` if it has to stay.
///
/// It may leave once the shard has all its replicas in sync without it, or if it [is superseded](is_superseded).
pub(crate) fn replicas_needed_without(
    v: &ClusterView<'_>,
    shard: Shard,
    replica: &Member<'_>,
) -> Option<u16> {
    let desired = v.snapshot.desired.replicas;
    let count_others = |members: &[Member<'_>]| {
        let others = members.iter().filter(|m| m.pod.uid != replica.pod.uid);
        u16::try_from(others.count()).unwrap_or(u16::MAX)
    };
    if count_others(v.synced_replicas(shard)) >= desired {
        return Some(desired);
    }
    is_superseded(v, replica).then(|| count_others(v.connected_replicas(shard)).min(desired))
}

/// Whether the replica cannot keep up, and its shard has enough other replicas with at least as much data. A member of
/// the in-sync set is never superseded, because it may be the only one that can be promoted.
pub(crate) fn is_superseded(v: &ClusterView<'_>, replica: &Member<'_>) -> bool {
    let shard = replica.pod.shard;
    let Some(own) = replica.progress().filter(|own| own.standing >= Standing::Lagging) else { return false };
    if recorded_set(v.snapshot, shard).is_some_and(|set| set.id_of(replica.pod).is_some()) {
        return false;
    }
    let others =
        v.staying(shard).filter(|m| m.pod.uid != replica.pod.uid && m.node().is_some() && !is_leaving(m));
    let as_good = others.filter(|m| m.progress().is_some_and(|other| other.offset >= own.offset));
    as_good.count() >= usize::from(v.snapshot.desired.replicas)
}

/// Whether the shard's replicas keep getting stuck, so that the next replacement has to wait.
pub(crate) fn is_replacement_delayed(v: &ClusterView<'_>, shard: Shard) -> bool {
    v.lag.shards.get(&shard).is_some_and(|lag| lag.stuck_replicas.is_recurring(v.snapshot.now))
}
