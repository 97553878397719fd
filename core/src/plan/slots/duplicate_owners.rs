//! Merges two slot owners in the same shard, left by an earlier failure, into one.
//!
//! The node with the newest epoch remains the primary. The other node's slots and keys are migrated to it
//! before the shards are rebalanced.

use super::next_migration::{self, MemberSlotMove};
use super::open_slots;
use crate::model::{Plan, Reason, Slots, Stage, Waiting};
use crate::plan::analysis::shards::{duplicate_owners, has_disputed_slots};
use crate::view::ClusterView;

pub(crate) fn merge_duplicate_owners(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    open_slots::resume_key_migration(v, &mut plan);
    open_slots::clear_stale_migration_state(v, &mut plan);
    let disputed = slots_claimed_twice(v);
    plan.waiting.extend((!disputed.is_empty()).then(|| Waiting {
        shard: None,
        stage: Stage::Agreeing,
        message: format!("Slots {disputed} are claimed by two nodes; waiting until the newer claim wins"),
    }));
    for (shard, _) in v.shards() {
        let Some((primary, primary_node)) = v.primary(shard) else { continue };
        for (member, node) in duplicate_owners(v, shard) {
            plan.wait(
                Some(shard),
                Stage::MovingSlots,
                format!("{} and {} both own slots of shard {shard}", primary.pod.name, member.pod.name),
            );
            let idle = !node.is_moving_slots() && !primary_node.is_moving_slots();
            // During a failover, both nodes briefly report being the primary. If another node also claims some of
            // a node's slots, that node's claim may be outdated. It must then neither receive more slots nor send
            // keys, which would overwrite the real owner's.
            let settled = !has_disputed_slots(v, node) && !primary_node.slots().overlaps(&disputed);
            if idle && settled && primary_node.state_ok && ClusterView::know_each_other(node, primary_node) {
                let note = &format!("shard {shard} has two slot owners");
                let merge = MemberSlotMove {
                    source: member,
                    target: primary,
                    slots: node.slots(),
                    is_only_source: false,
                    why: Reason::Repair,
                    note,
                };
                next_migration::propose_migrations(v, &merge, 1, &mut plan);
            }
        }
    }
    plan
}

/// Returns the slots that two nodes claim. Gossip quickly settles them in favour of the higher epoch,
/// so the planner waits.
fn slots_claimed_twice(v: &ClusterView<'_>) -> Slots {
    let claimed_count: u32 = v.responding().map(|(_, n)| u32::from(n.slots().len())).sum();
    if claimed_count == u32::from(v.owned_slots().len()) {
        return Slots::none();
    }
    let mut seen = Slots::none();
    let mut disputed = Slots::none();
    for (_, n) in v.responding() {
        disputed = disputed.or(&seen.and(n.slots()));
        seen = seen.or(n.slots());
    }
    disputed
}
