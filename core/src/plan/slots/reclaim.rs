//! Returns slots to a primary that dropped them without a new owner taking over.
//!
//! After `CLUSTER DELSLOTS` or `CLUSTER RESET`, the other nodes still list it as the owner, so the slots
//! never become free, while it rejects requests for them with `CLUSTERDOWN`. It still holds any keys that
//! were not deleted, and serves them again after `CLUSTER ADDSLOTS` (measured on Valkey 8.0.1 and 9.1.2).

use crate::model::{NodeReport, NodeStep, Plan, Proposal, Reason, Stage};
use crate::view::ClusterView;

/// How long slots must be unowned while all nodes respond, in milliseconds. A migration's source and
/// target can briefly report inconsistent ownership.
const UNOWNED_TIMEOUT_MS: i64 = 2_000;

pub(crate) fn reclaim_given_up_slots(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete
        || v.owned_slots().is_all()
        || !v.missing_slot_owners().is_empty()
    {
        return plan;
    }
    for (member, node) in v.responding().filter(|(member, _)| member.link().is_none()) {
        let slots = v.listed_slots(&node.id).minus(v.owned_slots());
        if slots.is_empty() {
            continue;
        }
        if let Some(on) = member.target().filter(|_| is_only_possible_owner(v, node)) {
            let note = "it has given them up, and no other node owns them";
            plan.steps.push(Proposal::new(NodeStep::RestoreSlots { on, slots }, Reason::Repair, note));
        } else {
            let message = format!("{} has given up slots that no other node owns", member.pod.name);
            plan.wait(Some(member.pod.shard), Stage::AssigningSlots, message);
        }
    }
    plan
}

/// Whether no other node can own the slots without this node knowing.
fn is_only_possible_owner(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let s = v.snapshot;
    s.history.slots_unowned_since.is_some_and(|since| s.now.since(since) >= UNOWNED_TIMEOUT_MS)
        && !v.responding().any(|(_, other)| other.is_moving_slots())
        && v.responding_owners().all(|owner| owner.id == node.id || ClusterView::know_each_other(owner, node))
}
