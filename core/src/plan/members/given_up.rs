//! Deletes the Pods of a shard that has been unreachable for
//! `spec.failoverPolicy.giveUpShardAfterSeconds`, so that new members are created and the old ones
//! terminate if their worker comes back.

use crate::model::step::DeletionPrecondition;
use crate::model::{ApiStep, Plan, Proposal, Reason};
use crate::plan::analysis::liveness::given_up::is_given_up;
use crate::view::ClusterView;

pub(crate) fn delete_given_up_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    for member in v.all_members().filter(|m| m.is_staying() && is_given_up(v, m)) {
        let step =
            ApiStep::DeletePod { pod: member.pod.reference(), only_if: DeletionPrecondition::Unresponsive };
        let note = "no copy of its shard was reachable for spec.failoverPolicy.giveUpShardAfterSeconds";
        plan.steps.push(Proposal::new(step, Reason::Repair, note));
    }
    plan
}
