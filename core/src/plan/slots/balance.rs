//! Records the target slot layout under `spec.balance`: when the shard count changes, when a balancing round starts,
//! and when the layout is reached. This rule does not move slots.

use crate::model::balance::{BalanceRecord, Layout, LayoutPurpose, covers_all_slots_once};
use crate::model::{Plan, Shard, Stage};
use crate::plan::algorithms::balance::{BalanceRemedy, imbalance, scaled_layout};
use crate::plan::algorithms::slot_moves::moves_between;
use crate::plan::analysis::layout_check::{headroom_for, layout_by_sizes, shortage, target_shard_count};
use crate::plan::analysis::load::load_facts;
use crate::plan::analysis::slot_ownership::{awaits_layout, checked_moves, owners_after_migration};
use crate::plan::analysis::slot_sizes::awaits_sizes;
use crate::plan::analysis::statistics::awaits_first_measurements;
use crate::plan::analysis::{formation, purge, shards};
use crate::view::ClusterView;

pub(crate) fn record_layout(v: &ClusterView<'_>) -> Plan {
    let (s, mut plan) = (v.snapshot, Plan::default());
    if s.desired.balance.is_none() || !s.recorded.formation_complete || purge::is_purge_pending(v) {
        return plan;
    }
    let new_record = |layout, purpose| BalanceRecord { layout, purpose, planned_at: s.now, reached_at: None };
    plan.balance_record = if awaits_layout(v) && are_owners_guessed(v) {
        plan.wait(
            None,
            Stage::MovingSlots,
            "Slot migration is on hold while several primaries are not responding".to_owned(),
        );
        None
    } else if awaits_layout(v) {
        plan.wait(None, Stage::MovingSlots, "Measuring slot load before migrating".to_owned());
        layout_for_scaling(v).map(|layout| new_record(layout, LayoutPurpose::Scaling))
    } else if let Some(record) = shards::balance_record(v).filter(|record| record.reached_at.is_none()) {
        let reached_layout = settled_owners(v).filter(|owners| owners.keys().eq(record.layout.keys()));
        reached_layout.map(|layout| BalanceRecord { layout, reached_at: Some(s.now), ..record.clone() })
    } else {
        layout_for_due_round(v).map(|layout| new_record(layout, LayoutPurpose::Load))
    };
    plan
}

/// Whether several shards are unresponsive, so their slot ownership can only be guessed.
fn are_owners_guessed(v: &ClusterView<'_>) -> bool {
    let shards = (0..shards::count_shards_with_slots(v)).map(Shard);
    shards.filter(|shard| shards::has_slots(v, *shard) && v.primary(*shard).is_none()).count() > 1
}

/// Returns the layout for the desired shard count. It is based on load if that is known and the result
/// fits, and otherwise on data size alone.
fn layout_for_scaling(v: &ClusterView<'_>) -> Option<Layout> {
    let facts = load_facts(v);
    if awaits_sizes(v) || (facts.is_none() && awaits_first_measurements(v)) {
        return None;
    }
    let (owners, headroom) = (owners_after_migration(v)?, headroom_for(v, target_shard_count(v)));
    let fits = |layout: &Layout| shortage(v, &headroom, &moves_between(&owners, layout)).is_none();
    let weighted = facts.map(|facts| scaled_layout(&facts, headroom.shards)).filter(fits);
    Some(weighted.unwrap_or_else(|| layout_by_sizes(v, &headroom, &owners))).filter(covers_all_slots_once)
}

/// Returns the owners if no slot is left to move, and all nodes agree on them.
fn settled_owners(v: &ClusterView<'_>) -> Option<Layout> {
    let has_duplicate_owners =
        v.shards().any(|(shard, _)| shards::duplicate_owners(v, shard).next().is_some());
    let is_moving = v.responding().any(|(_, node)| node.is_moving_slots());
    owners_after_migration(v).filter(|_| {
        !has_duplicate_owners
            && !is_moving
            && checked_moves(v).is_ok_and(|moves| moves.is_empty())
            && formation::is_complete(v)
    })
}

/// Returns the target layout of a balancing round that is due. The planner's limits still postpone the round
/// while there is any other work.
fn layout_for_due_round(v: &ClusterView<'_>) -> Option<Layout> {
    let s = v.snapshot;
    let settings = s.desired.balance.filter(|settings| settings.is_automatic)?;
    let last_move = shards::balance_record(v).and_then(|record| record.reached_at);
    // Moving slots would abort a running backup.
    if last_move.is_some_and(|at| s.now.since(at) < settings.pause_ms())
        || s.kubernetes.transfers.is_backing_up()
    {
        return None;
    }
    match imbalance(&load_facts(v)?)?.remedy {
        BalanceRemedy::Round(layout) => settled_owners(v).map(|_| layout),
        BalanceRemedy::NoRoom | BalanceRemedy::HotSlot => None,
    }
}
