//! Handles the open slots that a key-by-key migration leaves behind when it is interrupted.
//!
//! A slot is *open* while a node marks it as `MIGRATING` (outgoing) or `IMPORTING` (incoming). Its keys may then
//! be split between the source and the target. The operator finishes the migration, or rolls it back by moving
//! the keys back to the source. If the migration is already over, it only clears the leftover marks.

use std::collections::BTreeMap;

use super::next_migration::waiting_for_newer_target;
use crate::model::{BlockReason, NodeId, NodeReport, NodeStep, Plan, Proposal, Reason, Slots, Target};
use crate::plan::analysis::forks::running_guard;
use crate::plan::analysis::slot_ownership::{can_import_from, can_read_all_keys};
use crate::view::{ClusterView, Member};

/// The maximum bytes per slot that are rolled back to the source. The operator holds them in memory, and the
/// source is blocked while it loads them.
const MAX_ROLLBACK_BYTES: u64 = 64 << 20;

/// A rollback is also capped at the source's memory limit divided by this number, because the source briefly
/// holds the data twice.
const ROLLBACK_LIMIT_DIVISOR: u64 = 8;

/// Finishes partly migrated slots, even if the desired layout has changed. If the target has failed
/// over, they go to its new primary. Migrations that cannot finish are rolled back.
pub(crate) fn resume_key_migration(v: &ClusterView<'_>, plan: &mut Plan) {
    for ((on, to), slots) in open_slots_by_pair(v) {
        // `on` is the source and `to` the target. `stall` is the latest error, if the migration keeps failing.
        let stall = v.snapshot.history.stalls.stalled_failure(on.shard, to.shard);
        // A backup may run while a migration is stalled. It reads the slots' keys from both nodes, so they must
        // not move until it ends.
        if let Some(failure) = stall.filter(|_| v.snapshot.kubernetes.transfers.is_backing_up()) {
            plan.block(BlockReason::SlotsStuck, Some(on.shard), failure.to_string());
            continue;
        }
        let (source, target) = (v.by_id(&on.node), v.by_id(&to.node));
        let nodes = source.and_then(Member::node).zip(target.and_then(Member::node));
        let can_finish = nodes.is_none_or(|(source, target)| can_import_from(target, source));
        if can_finish {
            let step = NodeStep::MigrateSlotsByKey { on: on.clone(), to: to.clone(), slots: slots.clone() };
            plan.steps.push(Proposal::new(
                step,
                Reason::Scale,
                "partially migrated slots are completed first",
            ));
        } else {
            plan.waiting.push(waiting_for_newer_target(v, &on, &to));
        }
        let has_stalled = !can_finish || stall.is_some();
        // A rollback ends by unpausing writes on the target. It must not run while the target has a fork guard, which
        // also pauses writes.
        let can_roll_back = nodes.is_some_and(|(source, target)| can_read_all_keys(source, target))
            && target.is_some_and(|target| running_guard(v, target).is_none());
        if has_stalled && can_roll_back {
            let limit = source.and_then(|source| source.pod.memory_limit).unwrap_or(u64::MAX);
            let max_bytes = MAX_ROLLBACK_BYTES.min(limit / ROLLBACK_LIMIT_DIVISOR);
            let step = NodeStep::RollBackSlots { on, to, slots, max_bytes };
            plan.steps.push(Proposal::new(step, Reason::Scale, "their migration has stalled"));
        }
    }
}

/// Returns the partly migrated slots by their source and their target.
fn open_slots_by_pair(v: &ClusterView<'_>) -> BTreeMap<(Target, Target), Slots> {
    let mut migrations = Vec::new();
    // Skip replicas (members with a replication link), which mirror their primary's migration state.
    for (m, n) in v.responding().filter(|(m, _)| m.link().is_none()) {
        for (id, slots) in &n.open_slots.outgoing {
            migrations.push((m.target(), current_target(v, id), slots.and(n.slots())));
        }
        // The source may no longer mark a slot that `m` is importing. So `m` is taken as the target, and
        // whichever node owns the slot as the source.
        for slots in n.open_slots.incoming.values().filter(|_| may_be_primary(v, m)) {
            let owned = v.responding().map(|(owner, node)| (owner, slots.and(node.slots())));
            migrations.extend(owned.map(|(owner, slots)| (owner.target(), m.target(), slots)));
        }
    }
    let mut pairs: BTreeMap<(Target, Target), Slots> = BTreeMap::new();
    for (on, to, slots) in migrations {
        if let (Some(on), Some(to)) = (on, to)
            && !slots.is_empty()
            && on.node != to.node
        {
            let all = pairs.entry((on, to)).or_default();
            *all = all.or(&slots);
        }
    }
    pairs
}

/// Returns the current target for slots that were migrating to `id`: that node, or the primary that
/// replaced it.
fn current_target(v: &ClusterView<'_>, id: &NodeId) -> Option<Target> {
    let member = v.by_id(id)?;
    v.primary(member.pod.shard).map_or(member, |(primary, _)| primary).target()
}

/// Whether this member is its shard's primary, or the shard has no known primary.
fn may_be_primary(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    v.primary(m.pod.shard).is_none_or(|(primary, _)| primary.pod.uid == m.pod.uid)
}

/// Clears leftover migration state for slots that are no longer migrating. It can remain on replicas,
/// or on a newly elected primary that missed the end of the migration.
pub(crate) fn clear_stale_migration_state(v: &ClusterView<'_>, plan: &mut Plan) {
    for (on, slots) in slots_with_stale_state(v) {
        let note = "these slots are no longer being migrated";
        plan.steps.push(Proposal::new(NodeStep::ClearMigrationState { on, slots }, Reason::Repair, note));
    }
}

/// Returns the slots that nodes still mark as migrating although their migration is over. Slots reported by a
/// replica are listed under its primary.
pub(super) fn slots_with_stale_state(v: &ClusterView<'_>) -> BTreeMap<Target, Slots> {
    let primaries = v.responding().filter(|(m, _)| m.link().is_none());
    let in_progress = primaries.fold(Slots::none(), |all, (_, n)| all.or(&unfinished_open_slots(v, n)));
    let mut by_primary = BTreeMap::new();
    for (m, n) in v.responding().filter(|(_, n)| !n.open_slots.is_empty()) {
        // `m` itself if it is a primary. Otherwise the node that it replicates, unless that is a replica too.
        let primary = m.link().map_or(Some(m), |(of, _)| v.by_id(of)).filter(|p| p.link().is_none());
        let slots = n.open_slots.all().minus(&in_progress);
        if let Some(on) = primary.and_then(Member::target).filter(|_| !slots.is_empty()) {
            let all: &mut Slots = by_primary.entry(on).or_insert_with(Slots::none);
            *all = all.or(&slots);
        }
    }
    by_primary
}

/// Returns a primary's partly migrated slots, excluding outgoing slots that another node already owns.
fn unfinished_open_slots(v: &ClusterView<'_>, primary: &NodeReport) -> Slots {
    let mut moving = primary.open_slots.all();
    for outgoing in primary.open_slots.outgoing.values() {
        moving = moving.minus(&outgoing.minus(primary.slots()).and(v.owned_slots()));
    }
    moving
}
