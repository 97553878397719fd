//! Lets a lagging replica catch up with a stopping primary, by pausing the primary's writes.
//!
//! The pause is short and has to be renewed, so writes resume by themselves if the operator stops.

use crate::model::follower::Standing;
use crate::model::{NodeStep, Proposal, Reason};
use crate::plan::analysis::members::expected_members;
use crate::view::{ClusterView, Member};

/// The lag from which a planned failover fails unless writes are paused, in milliseconds. The executor waits this
/// long for the replica.
const HAND_OVER_LAG_MS: i64 = 200;
/// The length of each pause, in milliseconds.
const PAUSE_MS: u64 = 1_000;
/// A pause is renewed once less than this many milliseconds of it are left.
const RENEW_BELOW_MS: u64 = 700;
/// Catching up is expected to take this many times the lag, as on a link with a third of the write rate.
const CATCH_UP_FACTOR: i64 = 3;

/// Whether this replica has to catch up now, because no better successor is expected within `spare_ms` milliseconds.
/// The lag only grows while the primary waits.
pub(crate) fn must_catch_up(v: &ClusterView<'_>, replica: &Member<'_>, spare_ms: i64) -> bool {
    if replica.is_caught_up() {
        return false;
    }
    let members = || expected_members(v, replica.pod.shard);
    let is_on_its_way = |m: &Member<'_>| {
        m.pod.uid != replica.pod.uid
            && m.standing() <= Standing::Joining
            && m.pod.start_problem(v.snapshot.now).is_none()
    };
    let is_rejected = v.snapshot.history.template_fallback.was_rejected;
    let expects_better =
        members().any(is_on_its_way) || (members().count() < v.snapshot.desired.copies() && !is_rejected);
    !expects_better || spare_ms <= CATCH_UP_FACTOR.saturating_mul(replica.lag().ms)
}

/// Returns the step that pauses the primary's writes, if its successor needs that.
pub(crate) fn pause_step(
    v: &ClusterView<'_>,
    primary: &Member<'_>,
    successor: &Member<'_>,
) -> Option<Proposal> {
    let is_paused = primary.node()?.writes.paused_ms >= RENEW_BELOW_MS;
    if successor.lag().ms < HAND_OVER_LAG_MS || is_paused || v.snapshot.desired.paused {
        return None;
    }
    let note = format!("the primary is terminating, and {} has to catch up", successor.pod.name);
    Some(Proposal::new(NodeStep::HoldWrites { on: primary.target()?, ms: PAUSE_MS }, Reason::Repair, note))
}
