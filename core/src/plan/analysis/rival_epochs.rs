//! The config epochs that nodes behind a cut may reach after their primaries were replaced.
//!
//! A majority that is cut off elects the replicas of the remaining primaries, and the target of an
//! atomic slot migration takes a new epoch without any vote. When the cut ends, such a node wins if its
//! epoch is higher, and discards all writes since the cut began. It also wins if any primary has the
//! same epoch, because Valkey resolves that by giving one of the two a new highest one (measured on
//! 9.1.2).

use super::missing_primaries::{election_quorum, may_hold_copy};
use crate::model::Shard;
use crate::view::{ClusterView, Member};

/// The epochs that the other side may use besides one for each primary, as for elections that fail.
const SPARE_EPOCHS: u64 = 4;

/// Returns the highest epoch that a node behind a cut may have, unless all primaries are above it.
pub(crate) fn epoch_to_exceed(v: &ClusterView<'_>) -> Option<u64> {
    let before = v.snapshot.history.epoch_before_loss?;
    let (lost, kept): (Vec<Shard>, Vec<Shard>) =
        v.shards().map(|(shard, _)| shard).partition(|shard| has_lost_primary(v, *shard));
    let was_replaced = lost.iter().any(|shard| v.primary(*shard).is_some());
    let has_cut_off_replica = kept.iter().flat_map(|shard| v.members(*shard)).any(|m| may_hold_copy(v, m));
    let may_elect = lost.len() >= election_quorum(v) && has_cut_off_replica;
    // A primary gets a higher epoch only by outbidding another one.
    let may_import = v.snapshot.history.was_migrating_at_loss && v.responding_owners().count() >= 2;
    let highest = before + v.peer_lists().voters() as u64 + SPARE_EPOCHS;
    let is_too_low =
        v.shards().filter_map(|(shard, _)| v.primary(shard)).any(|(_, node)| node.epoch <= highest);
    (was_replaced && (may_elect || may_import) && is_too_low).then_some(highest)
}

/// Whether the present or former primary of the shard is silent, and may still run.
fn has_lost_primary(v: &ClusterView<'_>, shard: Shard) -> bool {
    let has_led = |m: &Member<'_>| {
        let is_listed_at = |id| v.peer_lists().address(id).is_some_and(|ip| m.pod.ip == Some(ip));
        m.pod.role_label.is_some() || v.snapshot.history.copies.silent_owners.iter().any(is_listed_at)
    };
    v.members(shard).iter().any(|m| may_hold_copy(v, m) && has_led(m))
}
