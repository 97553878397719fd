//! Removes surplus members, one at a time, from a shard that has more copies than desired.
//!
//! Removal has two observable steps: the replica is retired so that it can no longer be elected, and then its
//! Pod is deleted. Retirement is cancelled as soon as the copy is needed again. If some members need
//! replacing, the surplus member is their replacement, and one of them is removed instead.

use super::removal_order::{Removal, is_replacing, never_started, next_removal};
use crate::model::quantity::format_count;
use crate::model::step::DeletionPrecondition;
use crate::model::{
    ApiStep, BlockReason, Blocked, NodeReport, NodeStep, Plan, Proposal, Reason, Shard, Stage,
};
use crate::plan::analysis::members::{self, has_migrating_slots};
use crate::plan::analysis::shards::has_slots;
use crate::view::{ClusterView, Member};

pub(crate) fn remove_surplus_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for (shard, _) in v.shards() {
        if !has_slots(v, shard) && !v.snapshot.desired.wants(shard) {
            remove_empty_shard(v, shard, &mut plan);
            continue;
        }
        remove_stray_replicas(v, shard, &mut plan);
        let current_count = members::expected_members(v, shard).count();
        if current_count <= v.snapshot.desired.copies() {
            plan.steps.extend(v.staying(shard).filter_map(|m| cancel_retirement(v, m)));
        } else {
            reduce_shard(v, shard, current_count - v.snapshot.desired.copies(), &mut plan);
        }
    }
    plan
}

/// Deletes the empty members of a shard that the spec no longer has and that has no slots left. An empty replica
/// may be about to receive data if its primary owns slots or is unresponsive, so it is kept until responsive
/// nodes own all slots.
fn remove_empty_shard(v: &ClusterView<'_>, shard: Shard, plan: &mut Plan) {
    let remaining_pods = v.staying(shard).count();
    if remaining_pods > 0 {
        let message = format!("Removing {} from empty shard {shard}", format_count(remaining_pods, "Pod"));
        plan.wait(Some(shard), Stage::RemovingPods, message);
    }
    for member in v.staying(shard).filter(|m| holds_nothing(v, m)) {
        // Do not use the `Retired` precondition even for a retired replica: its primary may be missing,
        // and there is no copy to preserve.
        plan.steps.push(delete_step(member, deletion_precondition(member), "its shard is being removed"));
    }
    remove_stray_replicas(v, shard, plan);
}

/// Whether a member of a removed shard has no data and is not about to receive any.
fn holds_nothing(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    if member.is_unused() || never_started(member) {
        return true;
    }
    if !is_empty(member) || has_migrating_slots(v, member) {
        return false;
    }
    v.owned_slots().is_all() || replicates_no_data(v, member)
}

/// Whether the member responds, and is either not a replica or replicates a primary without slots.
fn replicates_no_data(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Some((primary_id, _)) = m.link() else { return m.node().is_some() };
    v.by_id(primary_id).and_then(Member::node).is_some_and(|primary| primary.slots().is_empty())
}

/// Whether the member holds a copy of another shard's data.
///
/// A primary whose last slots move to a node without slots becomes that node's replica, because Valkey treats
/// this as a failover. The same happens to a primary that returns after its slots have moved. Such a replica may
/// be the last copy of that data, so it is removed like any other copy instead of being attached to another
/// primary.
fn replicates_other_shard(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Some((primary_id, _)) = m.link() else { return false };
    let Some(primary) = v.by_id(primary_id) else { return false };
    let has_keys = m.node().is_some_and(|node| node.keys > 0);
    let primary_has_slots = primary.node().is_some_and(|node| !node.slots().is_empty());
    has_keys && primary_has_slots && primary.pod.shard != m.pod.shard
}

/// Retires the members that replicate another shard, and then deletes them, provided that the other
/// shard has all its copies without them.
fn remove_stray_replicas(v: &ClusterView<'_>, shard: Shard, plan: &mut Plan) {
    for member in v.staying(shard).filter(|m| replicates_other_shard(v, m)) {
        if member.node().is_some_and(NodeReport::is_retiring) {
            let note = "it replicates another shard, and it is retired";
            plan.steps.extend(delete_if_safe(member, v.snapshot.desired.replicas, note));
        } else {
            plan.steps.extend(retire_step(member, "it replicates another shard"));
        }
    }
}

/// Whether the node owns no slots and holds no key.
fn is_empty(m: &Member<'_>) -> bool {
    m.node().is_some_and(|n| n.slots().is_empty() && n.keys == 0)
}

/// Cancels the member's retirement, unless it is stale or replicates another shard.
fn cancel_retirement(v: &ClusterView<'_>, member: &Member<'_>) -> Option<Proposal> {
    if !member.node()?.is_retiring() || member.is_stale() || replicates_other_shard(v, member) {
        return None;
    }
    let step = NodeStep::CancelRetirement { on: member.target()? };
    Some(Proposal::new(step, Reason::Repair, "its shard needs all its copies"))
}

fn reduce_shard(v: &ClusterView<'_>, shard: Shard, surplus_count: usize, plan: &mut Plan) {
    let members = if surplus_count == 1 { "member" } else { "members" };
    plan.wait(
        Some(shard),
        Stage::RemovingPods,
        format!("Shard {shard} has {surplus_count} surplus {members}"),
    );
    if is_replacing(v, shard) {
        // Only members that need replacing are removed. Any other may have been retired for a spec change or
        // drain that was since reverted.
        for member in v.staying(shard).filter(|m| v.replacement_reason(m).is_none()) {
            plan.steps.extend(cancel_retirement(v, member));
        }
    }
    if let Some(removal) = next_removal(v, shard) {
        remove_surplus(v, shard, &removal, plan);
    }
}

/// Translates the decision into steps, or into the reason why the member stays.
fn remove_surplus(v: &ClusterView<'_>, shard: Shard, removal: &Removal<'_, '_>, plan: &mut Plan) {
    let replicas = v.snapshot.desired.replicas;

    match removal {
        Removal::DeleteNeverJoined(m) => {
            plan.steps.extend(delete_if_safe(m, 0, "surplus member that never joined"));
        }
        // The rule for outdated members runs the planned failover.
        Removal::HandOverFirst => {}
        Removal::WaitForReplacement(replica) => {
            plan.wait(
                Some(shard),
                Stage::Syncing,
                format!("Keeping {} until its replacement is in sync", replica.pod.name),
            );
        }
        Removal::WouldLoseCopy { replica, others_in_sync: left } => {
            let message = format!(
                "Keeping {}: without it, shard {shard} would have only {left} of {replicas} replicas in sync",
                replica.pod.name
            );
            let blocked = Blocked::new(BlockReason::WouldLoseCopy, Some(shard), message);
            plan.blocked.push(Blocked { kept_pod: Some(replica.pod.name.clone()), ..blocked });
        }
        Removal::WaitForSpread { replica, pending } => plan.wait(
            Some(shard),
            Stage::Syncing,
            format!(
                "Keeping {} until {pending} is in sync; otherwise all copies would be on one worker",
                replica.pod.name
            ),
        ),
        Removal::Delete { replica, others } => {
            plan.steps.extend(delete_if_safe(replica, *others, "surplus member, and it is retired"));
        }
        Removal::Retire(replica) => plan.steps.extend(retire_step(replica, "surplus member")),
    }
}

fn retire_step(m: &Member<'_>, note: &str) -> Option<Proposal> {
    Some(Proposal::new(NodeStep::Retire { on: m.target()? }, Reason::Surplus, note))
}

/// Returns the precondition for deleting a member that holds no data.
fn deletion_precondition(m: &Member<'_>) -> DeletionPrecondition {
    if never_started(m) {
        DeletionPrecondition::NotRunning
    } else if m.is_unused() {
        DeletionPrecondition::Unused
    } else {
        DeletionPrecondition::Empty
    }
}

/// Returns the step that deletes the member, or `None` if it may hold data and is not a retired replica. For a
/// retired replica, `required_replicas` is the number of replicas that must remain in sync.
fn delete_if_safe(m: &Member<'_>, required_replicas: u16, note: &str) -> Option<Proposal> {
    let retired = m.node().is_some_and(NodeReport::is_retiring) && m.link().is_some();
    // A terminating primary can hand over to a retired replica. The member is then no longer a replica, so
    // `retired` is false, and it must not be deleted while it holds data.
    let only_if = match deletion_precondition(m) {
        DeletionPrecondition::Empty if retired => DeletionPrecondition::Retired { others: required_replicas },
        DeletionPrecondition::Empty if !is_empty(m) => return None,
        only_if => only_if,
    };
    Some(delete_step(m, only_if, note))
}

fn delete_step(m: &Member<'_>, only_if: DeletionPrecondition, note: &str) -> Proposal {
    Proposal::new(ApiStep::DeletePod { pod: m.pod.reference(), only_if }, Reason::Surplus, note)
}
