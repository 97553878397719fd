//! Builds the planned failover step.

use crate::model::{NodeStep, Proposal, Reason, Target};
use crate::plan::analysis::members::is_leaving;
use crate::plan::analysis::shard_memory::is_too_fragmented_to_follow;
use crate::view::{ClusterView, Member};

/// Returns the step that hands over a shard, with its reason.
pub(crate) fn hand_over_step(
    v: &ClusterView<'_>,
    from: &Member<'_>,
    to: &Member<'_>,
    reason: Reason,
    note: impl Into<String>,
) -> Option<Proposal> {
    let step =
        NodeStep::HandOver { on: to.target()?, from: from.target()?, detach: members_to_detach(v, from) };
    Some(Proposal::new(step, reason, note))
}

/// Returns the departing members that the new primary's writes could get `OOMKilled` before they exit. Returns none
/// if the shard still needs the old primary's copy.
fn members_to_detach(v: &ClusterView<'_>, primary: &Member<'_>) -> Vec<Target> {
    let shard = primary.pod.shard;
    let has_spare_copy = v.synced_replicas(shard).len() > usize::from(v.snapshot.desired.replicas);
    if !has_spare_copy {
        return Vec::new();
    }
    let is_departing = |m: &&Member<'_>| m.pod.uid == primary.pod.uid || m.is_stopping() || is_leaving(m);
    let departing = v.members(shard).iter().filter(is_departing);
    departing.filter(|m| is_too_fragmented_to_follow(v, m)).filter_map(Member::target).collect()
}
