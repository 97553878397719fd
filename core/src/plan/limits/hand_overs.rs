//! Allows one planned failover at a time in the whole cluster.
//!
//! Concurrent candidates split the vote, and the loser's shard blocks writes for the whole timeout
//! (measured on Valkey 8.0.1: 6 of 8 succeed in parallel, all 8 sequentially).

use super::review::{Review, Verdict};
use crate::model::history::RoleChange;
use crate::model::{NodeStep, Observed, Shard, Stage, Step, Waiting};
use crate::view::ClusterView;
use crate::view::history::shards_in_vote_cooldown;

pub(super) fn allow_one_at_a_time(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let mut in_progress = shard_handing_over(v);
    let was_just_forced = v.snapshot.history.recently_forced(v.snapshot.now).next().is_some();
    // Valkey 8.0 does not vote again for a shard whose primary has just changed.
    let in_cooldown = shards_in_vote_cooldown(v);
    review.judge_steps(|proposal| {
        let Step::Node(NodeStep::HandOver { on, .. }) = &proposal.step else { return Verdict::Allow };
        let shard = on.shard;
        if let Some(other) = in_progress {
            return wait(shard, format!("Failover of shard {shard} is waiting for shard {other}"));
        }
        if was_just_forced {
            return wait(shard, format!("Failover of shard {shard} is waiting for the current failover"));
        }
        if in_cooldown.contains(&shard) {
            return wait(
                shard,
                format!("Failover of shard {shard} is delayed: its primary has just changed"),
            );
        }
        in_progress = Some(shard);
        Verdict::Allow
    });
}

fn wait(shard: Shard, message: String) -> Verdict {
    Verdict::Wait(Waiting { shard: Some(shard), stage: Stage::HandingOver, message })
}

/// Returns a shard whose planned failover was started by an earlier pass and has not completed.
fn shard_handing_over(v: &ClusterView<'_>) -> Option<Shard> {
    let started = v.snapshot.history.recent_planned_failovers(v.snapshot.now);
    started.filter(|change| !has_completed(v, change)).map(|change| change.shard).min()
}

/// Whether the planned failover's new primary has taken over the slots.
fn has_completed(v: &ClusterView<'_>, change: &RoleChange) -> bool {
    if v.primary(change.shard).is_some_and(|(_, node)| node.id == change.new_primary) {
        return true;
    }
    // The new primary's Pod may have been deleted right after it took over.
    match v.snapshot.valkey.podless_nodes.get(&change.new_primary) {
        Some(Observed::Reported(node)) => !node.slots().is_empty(),
        _ => false,
    }
}
