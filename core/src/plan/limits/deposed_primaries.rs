//! Leaves a shard alone if a replica may have taken over and is now unresponsive, while the deposed primary
//! still responds and claims the slots. The rules mistake the deposed node for the primary: they would delete
//! the real primary as an unreachable replica, and attach new replicas that satisfy the deposed primary's
//! fence.

use super::review::Review;
use crate::model::ids::short_id;
use crate::model::transfer::Work;
use crate::model::{Advice, ApiStep, BlockReason, NodeId, NodeStep, Shard, Step};
use crate::plan::analysis::in_sync::{awaits_journal, unseen_successor};
use crate::plan::analysis::liveness::declared_dead::{declare_dead_command, give_up_advice};
use crate::plan::analysis::missing_writes::stale_copy_problem;
use crate::view::ClusterView;

/// Postpones such a shard's steps, and reports its successor: the unresponsive replica that may have taken over.
pub(super) fn wait_for_successor(v: &ClusterView<'_>, review: &mut Review<'_>) {
    for (shard, set) in &v.snapshot.recorded.in_sync {
        let Some(successor) = unseen_successor(v, *shard) else {
            wait_for_journal(v, *shard, &set.primary, review);
            continue;
        };
        review.postpone_if(|proposal| must_wait_for_successor(&proposal.step, *shard, successor));
        let remedy = match v.members(*shard).iter().find(|member| set.id_of(member.pod) == Some(successor)) {
            Some(member) => give_up_advice(v, member, " and lose its writes"),
            None => format!("if it has stopped, confirm it: {}", declare_dead_command(v, &[successor])),
        };
        let problem =
            format!("Node {} has taken over shard {shard}, and is not responding", short_id(successor));
        review.plan.block(BlockReason::Unproven, Some(*shard), Advice::new(problem, remedy));
    }
}

/// Postpones the shard's steps if its successor has died, until the journal shows whether writes were confirmed on it.
fn wait_for_journal(v: &ClusterView<'_>, shard: Shard, successor: &NodeId, review: &mut Review<'_>) {
    let Some((_, primary)) = v.primary(shard).filter(|_| awaits_journal(v, shard)) else { return };
    review.postpone_if(|proposal| must_wait_for_successor(&proposal.step, shard, successor));
    let problem = format!(
        "The primary of shard {shard} had been replaced, and rejects writes until the journal Pod has checked it \
         for missing confirmed writes"
    );
    review.plan.blocked.push(stale_copy_problem(v.snapshot, shard, &primary.id, &problem));
}

fn must_wait_for_successor(step: &Step, shard: Shard, successor: &NodeId) -> bool {
    match step {
        Step::Node(NodeStep::Forget { id, .. }) => id == successor,
        Step::Node(NodeStep::MigrateSlots { to, .. } | NodeStep::MigrateSlotsByKey { to, .. })
            if to.shard == shard =>
        {
            true
        }
        Step::Node(NodeStep::RaiseEpochs { on, .. }) => on.iter().any(|target| target.shard == shard),
        // A backup taken now would lack the successor's writes, and a lost shard is reloaded from the newest
        // backup.
        Step::Api(ApiStep::StartTransfer(task)) => matches!(task.work, Work::Backup { .. }),
        _ => step.member().is_some_and(|(_, step_shard)| step_shard == shard),
    }
}
