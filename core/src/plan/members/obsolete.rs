//! Deletes members with obsolete data, so that new members take their place.
//!
//! Such a member neither owns slots nor replicates from a slot owner, although every slot has an owner.
//! Its keys now belong to other nodes: either it was promoted before it learned of its slots, or its
//! primary is missing and its shard is being removed. It cannot become a replica, because Valkey
//! rejects that for a primary with keys.
//!
//! An empty replica is also deleted if its primary goes missing before the shard gets slots, because it can
//! neither be elected nor made a primary.

use crate::model::history::UNREACHABLE;
use crate::model::step::DeletionPrecondition;
use crate::model::{ApiStep, Plan, Proposal, Reason};
use crate::plan::analysis::members::{has_migrating_slots, holds_obsolete_data, replicates_no_slot_owner};
use crate::plan::analysis::shards::{self, has_slots, orphaned_slots};
use crate::view::{ClusterView, Member};

pub(crate) fn delete_obsolete_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for (shard, _) in v.shards() {
        for m in v.staying(shard) {
            let (only_if, note) = if holds_obsolete_data(v, m) {
                (
                    DeletionPrecondition::Obsolete,
                    "it owns no slots and does not replicate a slot owner, and every slot has an owner",
                )
            } else if is_empty_orphaned_replica(v, m) {
                (DeletionPrecondition::Empty, "its primary is missing, and its shard has no slots yet")
            } else {
                continue;
            };
            plan.steps.push(Proposal::new(
                ApiStep::DeletePod { pod: m.pod.reference(), only_if },
                Reason::Repair,
                note,
            ));
        }
    }
    plan
}

/// Whether the member is an empty replica without a primary, in a new or lost shard that needs slots
/// and has no other member to take them.
fn is_empty_orphaned_replica(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let shard = m.pod.shard;
    let Some(node) = m.node() else { return false };
    let idle = node.keys == 0 && !node.loading && !node.is_isolated() && !has_migrating_slots(v, m);
    if !idle || !replicates_no_slot_owner(v, &node.role) {
        return false;
    }
    if !v.snapshot.recorded.formation_complete || !v.snapshot.desired.wants(shard) {
        return false;
    }
    let gets_first_slots = v.owned_slots().is_all() && !has_slots(v, shard);
    let awaits_slots = gets_first_slots || !orphaned_slots(v).is_empty();
    awaits_slots
        && shards::primary_or_designated(v, shard).is_none()
        && !v.staying(shard).any(|other| may_be_back_soon(v, other))
}

/// Whether the member has only been timing out for a short while, as on a flapping link.
fn may_be_back_soon(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    v.snapshot.timed_out_for(m.pod).is_some_and(|time| time < UNREACHABLE)
}
