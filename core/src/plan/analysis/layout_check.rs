//! Runs the [`Headroom`] capacity check with the cluster's measured sizes, and builds its rejection messages.

use crate::model::advice::{Advice, Remedy};
use crate::model::balance::Layout;
use crate::model::{BlockReason, Blocked, Memory, Shard, Slots};
use crate::plan::algorithms::fitted_layout::fitted_layout;
use crate::plan::algorithms::headroom::{Headroom, Shortage};
use crate::plan::algorithms::slot_moves::{SlotMove, balancing_moves, layout_after, moves_between};
use crate::plan::analysis::shards::{
    awaits_layout_for, balance_record, count_shards_with_slots, has_slots, moves_for_shards,
    primary_or_designated,
};
use crate::plan::analysis::slot_sizes::{estimated_slot_sizes, max_bytes_in};
use crate::view::ClusterView;

/// Returns the memory available for a layout with the given shard count.
pub(crate) fn headroom_for(v: &ClusterView<'_>, shards: u16) -> Headroom {
    let s = v.snapshot;
    let current_shards = count_shards_with_slots(v);
    let is_scale_in = shards < current_shards && !s.desired.purge;
    // A scale-in deletes Pods, so a shard with unknown memory usage is assumed to be full.
    let assumed_full = Memory { limit: 1, used: 1, ..Memory::default() };
    let memory = |shard: Shard| match primary_or_designated(v, shard) {
        Some((_, node)) => node.memory,
        None => (is_scale_in && has_slots(v, shard)).then_some(assumed_full),
    };
    let former_layout = s.recorded.balance.as_ref().filter(|_| s.desired.balance.is_none());
    Headroom {
        memory: v.shards().filter_map(|(shard, _)| Some((shard, memory(shard)?))).collect(),
        shards,
        is_scale_in,
        is_disabling_balance: former_layout.is_some_and(|record| record.layout.len() == usize::from(shards)),
        is_finishing_scale_out: s.desired.balance.is_none()
            && current_shards <= shards
            && !balancing_moves(&current_owners(v), current_shards).is_empty(),
    }
}

/// Returns the memory shortage of the first shard that cannot hold its incoming slots.
pub(crate) fn shortage(v: &ClusterView<'_>, headroom: &Headroom, moves: &[SlotMove]) -> Option<Shortage> {
    headroom.shortage(moves, |m| v.primary(m.from).map_or(0, |(_, node)| max_bytes_in(v, node, &m.slots)))
}

/// Returns a layout for `headroom.shards` shards, based on data sizes rather than load. Slot counts are equal if
/// that fits in memory, and otherwise as close to equal as possible.
pub(crate) fn layout_by_sizes(v: &ClusterView<'_>, headroom: &Headroom, owners: &Layout) -> Layout {
    let even = balancing_moves(owners, headroom.shards);
    if shortage(v, headroom, &even).is_none() {
        return layout_after(owners, &even);
    }
    let bytes = estimated_slot_sizes(v);
    fitted_layout(owners, headroom, |slot| bytes.of(slot))
}

/// Returns the target shard count: `spec.shards`, or the current count while the data would not fit in
/// fewer shards.
pub(crate) fn target_shard_count(v: &ClusterView<'_>) -> u16 {
    match scale_in_shortage(v) {
        Some(_) => count_shards_with_slots(v).max(v.snapshot.desired.shards),
        None => v.snapshot.desired.shards,
    }
}

/// Returns the shortage that blocks a scale-in: a remaining shard has too little free memory for its share of
/// the data.
pub(crate) fn scale_in_shortage(v: &ClusterView<'_>) -> Option<Shortage> {
    let desired = v.snapshot.desired.shards;
    if v.snapshot.desired.purge || count_shards_with_slots(v) <= desired {
        return None;
    }
    let (headroom, owners) = (headroom_for(v, desired), current_owners(v));
    let moves = if awaits_layout_for(v, desired) {
        moves_between(&owners, &layout_by_sizes(v, &headroom, &owners))
    } else {
        moves_for_shards(v, &owners, desired)
    };
    shortage(v, &headroom, &moves)
}

/// Returns the slots of each responsive primary.
fn current_owners(v: &ClusterView<'_>) -> Layout {
    let (mut owners, mut assigned) = (Layout::new(), Slots::none());
    for (shard, (_, node)) in v.shards().filter_map(|(shard, _)| Some((shard, v.primary(shard)?))) {
        // Right after a migration, both source and target may report its slots.
        owners.insert(shard, node.slots().minus(&assigned));
        assigned = assigned.or(node.slots());
    }
    owners
}

/// Returns the problem to report when a scale-in does not fit in memory.
pub(crate) fn scale_in_refusal(v: &ClusterView<'_>, shortage: Shortage) -> Blocked {
    let (desired, current_shards) = (v.snapshot.desired.shards, count_shards_with_slots(v));
    if primary_or_designated(v, shortage.shard).is_none() {
        let message = format!(
            "spec.shards {desired}: the free memory of shard {} is unknown until it has a primary again",
            shortage.shard
        );
        return Blocked::new(BlockReason::WouldNotFit, None, message);
    }
    let remedy = format!("raise the memory limits, delete keys, or set spec.shards back to {current_shards}");
    would_not_fit_problem(v, &format!("spec.shards {desired}"), shortage, &remedy)
        .with_remedies([Remedy::RevertShardsTo(current_shards)])
}

/// Returns the problem to report when any other layout change does not fit in memory.
pub(crate) fn layout_refusal(v: &ClusterView<'_>, shortage: Shortage) -> Blocked {
    let (subject, remedy) = match (balance_record(v), &v.snapshot.recorded.balance) {
        (Some(_), _) => {
            ("The layout in status.balance does not fit", "raise the memory limits, or delete keys")
        }
        (None, Some(_)) => (
            "Without spec.balance, slots are distributed evenly, and that layout does not fit",
            "set spec.balance again, raise the memory limits, or delete keys",
        ),
        (None, None) => (
            "An even slot distribution does not fit",
            "set spec.balance to {by: Memory, mode: Automatic}, raise the memory limits, or delete keys",
        ),
    };
    would_not_fit_problem(v, subject, shortage, remedy)
}

/// Builds the `WouldNotFit` problem for a shortage. Its message starts with `subject`.
fn would_not_fit_problem(
    v: &ClusterView<'_>,
    subject: &str,
    Shortage { shard, needed, free }: Shortage,
    remedy: &str,
) -> Blocked {
    let sizes = &v.snapshot.valkey.sizes;
    let estimate_note = match sizes.incomplete_since {
        Some(_) => " (worst case, because measuring the slots failed; see the operator's log)",
        None if v.responding().all(|(_, node)| sizes.latest.covers(node)) => "",
        None => " (worst case, because the slots have not been measured)",
    };
    let problem = format!(
        "{subject}: shard {shard} needs {needed} bytes of free memory for the keys that would move to \
         it{estimate_note}, but has {free} bytes under maxmemory"
    );
    Blocked::new(BlockReason::WouldNotFit, None, Advice::new(problem, remedy))
        .with_remedies([Remedy::RaiseMemoryLimit])
}
