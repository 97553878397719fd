//! While a quota rejects Pods, the share that a crashed member has freed goes to its replacement, and not to a
//! change that was waiting for room.

use std::collections::BTreeMap;

use super::review::Review;
use crate::model::{ApiStep, Phase, Shard, Step};
use crate::plan::analysis::{members, replacement_backoff, shards};
use crate::view::ClusterView;

pub(super) fn leave_quota_to_repairs(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let s = v.snapshot;
    if !s.history.quota_refusals.is_some_and(|refusals| refusals.is_ongoing(s.now)) {
        return;
    }
    let waiting: BTreeMap<Shard, usize> =
        s.desired.shards().filter_map(|shard| Some((shard, copies_left(v, shard)?))).collect();
    let Some(fewest) = waiting.values().min() else { return };
    review.postpone_if(|proposal| {
        matches!(&proposal.step, Step::Api(ApiStep::CreatePod { shard, .. }) if waiting.get(shard) != Some(fewest))
    });
}

/// Returns how many members the shard has left, if it has data and one of its Pods is due to be replaced after an exit.
fn copies_left(v: &ClusterView<'_>, shard: Shard) -> Option<usize> {
    let count = members::expected_members(v, shard).count();
    let mut exited =
        v.members(shard).iter().filter(|m| matches!(m.pod.phase, Phase::Finished { .. })).peekable();
    let is_due = exited.peek().is_some() && exited.all(|m| !replacement_backoff::delays_next_pod(v, m));
    (is_due && count < v.snapshot.desired.copies() && shards::has_slots(v, shard)).then_some(count)
}
