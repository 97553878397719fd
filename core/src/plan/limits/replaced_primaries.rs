//! With `Safe`, keeps a shard's slots on its new primary while the isolated old one may still accept writes.
//!
//! Valkey can elect a replica before that primary stops. The replica's writes are paused until then, but those of a
//! node that got its slots would not be.

use super::review::Review;
use crate::model::failover_settings::FailoverMode;
use crate::model::{Shard, minority};
use crate::plan::analysis::liveness::Liveness;
use crate::view::{ClusterView, Member};

pub(super) fn keep_slots_until_stopped(v: &ClusterView<'_>, review: &mut Review<'_>) {
    if v.snapshot.desired.failover.mode == FailoverMode::Safe {
        review.postpone_if(|proposal| {
            proposal.step.migration_ends().is_some_and(|[source, _]| may_have_second_writer(v, source.shard))
        });
    }
}

/// Whether a former primary has not been silent for long enough to have stopped, or an operator process has paused its
/// successor. Valkey 8.0 does not report a pause.
fn may_have_second_writer(v: &ClusterView<'_>, shard: Shard) -> bool {
    let s = v.snapshot;
    let is_paused = v.primary(shard).is_some_and(|(_, node)| node.writes.paused_ms > 0);
    let is_recently_lost = |member: &Member<'_>| {
        let lost_at = s.history.unreachable_since.get(&member.pod.uid);
        lost_at.is_none_or(|since| s.now.since(*since) < minority::stops_after_ms(s))
    };
    let mut former_primaries = v.members(shard).iter().filter(|member| member.pod.role_label.is_some());
    former_primaries
        .any(|member| Liveness::of(v, member).may_be_running() && (is_paused || is_recently_lost(member)))
}
