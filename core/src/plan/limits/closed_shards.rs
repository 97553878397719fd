//! Holds back the steps that would let users reach a shard before it is loaded, or that would bring
//! keys into a shard that a refill empties.

use crate::model::step::FailoverBasis;
use crate::model::transfer::RestoreReason;
use crate::model::{ApiStep, NodeReport, NodeStep, Plan, Shard, Stage, Step, Target};
use crate::plan::analysis::closed_layout::shards_joining_refill;
use crate::plan::analysis::closed_shards::{
    admits_restore, closed_shards, has_lost_its_status, is_unused_shard,
};
use crate::plan::analysis::journal::admits_journal;
use crate::plan::analysis::users::UserRules;
use crate::view::{ClusterView, Member};

/// Removes these steps from the plan, and notes the shards that have to be closed first.
pub(super) fn wait_until_closed(v: &ClusterView<'_>, plan: &mut Plan) {
    let s = v.snapshot;
    let refills = s.desired.backup.as_ref().is_some_and(|backup| backup.refills);
    if !refills && s.desired.restore.is_none() && s.recorded.restore.is_none() {
        return;
    }
    // A layout for the load would be made from shards that lack their keys.
    plan.balance_record.take_if(|_| s.recorded.restore.is_some());
    let (closed, users) = (closed_shards(v), UserRules::new(v));
    // The journal must not record a lost shard while it is empty.
    let is_closed = |node: &NodeReport| {
        admits_restore(node) == Some(true) && !admits_journal(node) && users.has_all_users(node)
    };
    let is_refill =
        s.recorded.restore.as_ref().is_some_and(|record| record.reason == RestoreReason::ShardLost);
    let mut to_close = shards_joining_refill(v);
    plan.steps.retain(|proposal| match &proposal.step {
        Step::Api(ApiStep::MarkFormed) if has_lost_its_status(v) => s.recorded.restore.is_none(),
        Step::Api(ApiStep::MarkFormed) if s.desired.restore.is_some() => {
            !closed.is_empty() && v.responding().all(|(_, node)| is_closed(node))
        }
        Step::Node(NodeStep::MigrateSlots { on, to, .. } | NodeStep::MigrateSlotsByKey { on, to, .. }) => {
            match (closed.contains(&on.shard), closed.contains(&to.shard)) {
                // A second owner in a lost shard may have keys that are in no backup.
                (true, true) if is_refill && on.shard == to.shard => false,
                (true, true) => v.by_id(&to.node).and_then(Member::node).is_some_and(is_closed),
                (source, target) => source == target,
            }
        }
        step => {
            let Some((shard, node)) = receiver_without_data(v, step) else { return true };
            if closed.contains(&shard) {
                return is_closed(node);
            }
            let is_refilled = refills && s.recorded.formation_complete && is_unused_shard(v, shard);
            to_close.extend(is_refilled.then_some(shard));
            !is_refilled
        }
    });
    for shard in &to_close {
        plan.wait(Some(*shard), Stage::Restoring, format!("Closing shard {shard} for its refill"));
    }
    plan.shards_to_close = to_close;
}

/// Returns the node that this step makes the owner of slots whose keys it lacks.
fn receiver_without_data<'a>(v: &ClusterView<'a>, step: &Step) -> Option<(Shard, &'a NodeReport)> {
    let Step::Node(
        NodeStep::AssignSlots { on, .. }
        | NodeStep::ReassignLostSlots { on, .. }
        | NodeStep::ForceFailover { on, by: FailoverBasis::WithoutData(_), .. },
    ) = step
    else {
        return None;
    };
    let Target { shard, node, .. } = on;
    Some((*shard, v.by_id(node).and_then(Member::node)?))
}
