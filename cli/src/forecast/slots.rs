//! Forecasts which slots a change moves and whether their data fits, using the operator's own check. With
//! `spec.balance`, slots are assigned by load, and the operator has measured the size of each slot. Does no I/O.

use std::collections::BTreeMap;

use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::model::atomic_migration::{allows_evictions, allows_several_databases};
use valkey_cluster_core::model::balance::{Layout, LoadFacts, PerSlot, mul_div};
use valkey_cluster_core::model::valkey_config::SLOT_MIGRATION_SINCE;
use valkey_cluster_core::model::{Desired, Memory, Shard, Version};
use valkey_cluster_core::plan::algorithms::balance::scaled_layout;
use valkey_cluster_core::plan::algorithms::fitted_layout::fitted_layout;
use valkey_cluster_core::plan::algorithms::headroom::{Headroom, Shortage, bytes_in_slots};
use valkey_cluster_core::plan::algorithms::slot_moves::{SlotMove, balancing_moves, moves_between};

use crate::layouts::{recorded_layout, slots_by_shard};

/// Caveat for when the data fits only if slots are similar in size.
const UNEVEN_SLOTS_CAVEAT: &str =
    "whether slots of very different sizes fit; the operator measures them before it moves any";

/// Memory usage of each shard's primary, where known.
pub type MemoryByShard = BTreeMap<Shard, Memory>;

/// Measurements from the nodes and the operator.
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    /// The primaries' memory usage.
    pub sizes: MemoryByShard,
    /// The load, or why it is unknown; `None` if it was not queried.
    pub load: Option<Result<LoadFacts, String>>,
    /// The number of Pods with an unfinished resize.
    pub resizing_pods: usize,
    /// The image that each shard runs; empty unless `spec.canaryShards` is set.
    pub images: BTreeMap<Shard, String>,
}

/// The slot-related part of a forecast.
#[derive(Default)]
pub(super) struct SlotForecast {
    /// Number of slots to move.
    pub(super) count: u16,
    /// Bytes to move and total bytes, if known.
    pub(super) bytes: Option<(u64, u64)>,
    /// A shard that could not hold its part of the data.
    pub(super) shortage: Option<Shortage>,
    /// Notes on how the slots were chosen, and on side effects.
    pub(super) notes: Vec<String>,
    /// What the forecast could not take into account: the load, or the sizes of individual slots.
    pub(super) unchecked: Option<String>,
}

/// Whether the change may move slots.
pub fn may_move_slots(old: &ValkeyCluster, new: &ValkeyCluster) -> bool {
    old.spec.shards != new.spec.shards || (old.spec.balance.is_some() && new.spec.balance.is_none())
}

/// Whether per-slot load and sizes would improve the forecast.
pub fn needs_load(old: &ValkeyCluster, new: &ValkeyCluster) -> bool {
    old.spec.balance.is_some() && may_move_slots(old, new)
}

/// Names the setting that makes slots move key by key although the nodes' version could move them atomically.
pub(super) fn key_by_key_note(desired: &Desired, running_version: Option<Version>) -> Option<String> {
    if running_version? < SLOT_MIGRATION_SINCE {
        return None;
    }
    let cause = if allows_several_databases(&desired.config) {
        "cluster-databases is above 1"
    } else if allows_evictions(&desired.config) {
        "maxmemory-policy allows evictions"
    } else {
        return None;
    };
    Some(format!("slots move key by key, which is slower, because {cause}"))
}

/// Forecasts the slot moves when the spec of `old` changes from `before` to `after`.
pub(super) fn forecast_slots(
    old: &ValkeyCluster,
    (before, after): (&Desired, &Desired),
    measured: &Measurements,
    drops_keys: bool,
) -> SlotForecast {
    let is_disabling_balance = before.balance.is_some() && after.balance.is_none();
    let (owners, sizes) = (slots_by_shard(old), &measured.sizes);
    let recorded = after.balance.and_then(|_| recorded_layout(old)).filter(|_| !drops_keys);
    let matches_shard_count = |layout: &&Layout| layout.len() == usize::from(after.shards);
    let default_moves = match recorded.as_ref().filter(matches_shard_count) {
        _ if before.shards == after.shards && !is_disabling_balance => Vec::new(),
        Some(layout) => moves_between(&owners, layout),
        None => balancing_moves(&owners, after.shards),
    };
    // Whether the operator computes a layout from its measurements for the new shard count. If the status records a
    // layout, it does so only if that one is for a different count. Otherwise, it does so unless `spec.balance` is in
    // `Report` mode.
    let computes_layout = after.balance.is_some_and(|settings| match &recorded {
        Some(layout) => !matches_shard_count(&layout),
        None => settings.is_automatic,
    }) && before.shards != after.shards
        && !drops_keys;
    let facts = usable_load(after, measured);
    let layout_load = facts.ok().filter(|_| computes_layout);
    let slot_bytes = measured.load.as_ref().and_then(|load| Some(&load.as_ref().ok()?.load.bytes));
    let bytes_of = |m: &SlotMove| {
        let (Some(size), Some(owned_slots)) = (sizes.get(&m.from), owners.get(&m.from)) else { return 0 };
        measured_bytes(slot_bytes, m, &owners, size)
            .unwrap_or_else(|| bytes_in_slots(size.data, &m.slots, owned_slots))
    };
    let capacity = capacity_after(old, (before, after), sizes);
    let shortage_of = |moves: &[SlotMove]| capacity.shortage(moves, bytes_of).filter(|_| !drops_keys);
    // The operator uses the first layout that fits: balanced by load, by slot count, or by data size.
    let load_based_moves =
        layout_load.map(|facts| moves_between(&facts.owners, &scaled_layout(facts, after.shards)));
    let load_based_moves = load_based_moves.filter(|moves| shortage_of(moves).is_none());
    let size_based_moves = slot_bytes.filter(|_| computes_layout && shortage_of(&default_moves).is_some());
    let size_based_moves = size_based_moves
        .map(|bytes| moves_between(&owners, &fitted_layout(&owners, &capacity, |slot| bytes.of(slot))));
    let moves = load_based_moves.as_ref().or(size_based_moves.as_ref()).unwrap_or(&default_moves);
    let shortage = shortage_of(moves);
    let note = match layout_load.filter(|_| load_based_moves.is_some()) {
        Some(facts) => {
            Some(format!("slots are chosen by their {}, which may change before they move", facts.load.by))
        }
        None => (is_disabling_balance && before.shards == after.shards && !moves.is_empty())
            .then(|| "without spec.balance, slots are spread evenly across the shards again".to_owned()),
    };
    let evicts = capacity.may_evict() && shortage.is_none() && !moves.is_empty() && !drops_keys;
    let eviction = evicts.then(|| "with this many shards, the cache will be full and evict keys".to_owned());
    // Without slot sizes, test the worst case, in which each move carries all of its source shard's data.
    let source_shard_bytes = |m: &SlotMove| sizes.get(&m.from).map_or(0, |source| source.data);
    let depends_on_sizes =
        slot_bytes.is_none() && !drops_keys && capacity.shortage(moves, source_shard_bytes).is_some();
    let unknown_load = facts.err().filter(|_| computes_layout);
    SlotForecast {
        count: moves.iter().map(|m| m.slots.len()).sum(),
        bytes: moved_and_total_bytes(&owners, moves, sizes, slot_bytes).filter(|_| !drops_keys),
        shortage,
        notes: note.into_iter().chain(eviction).collect(),
        unchecked: unknown_load
            .map(|why| format!("the load, so these numbers assume evenly spread slots: {why}"))
            .or_else(|| (depends_on_sizes && shortage.is_none()).then(|| UNEVEN_SLOTS_CAVEAT.to_owned())),
    }
}

/// Returns the cluster's memory capacity after the change. New shards are assumed to be empty and as
/// large as the smallest existing shard.
fn capacity_after(
    old: &ValkeyCluster,
    (before, after): (&Desired, &Desired),
    sizes: &MemoryByShard,
) -> Headroom {
    let mut memory = sizes.clone();
    if let Some(smallest) = sizes.values().min_by_key(|memory| memory.limit) {
        memory.extend(
            (before.shards..after.shards)
                .map(|shard| (Shard(shard), Memory { used: 0, data: 0, ..*smallest })),
        );
    }
    let is_disabling_balance =
        after.balance.is_none() && before.shards == after.shards && recorded_layout(old).is_some();
    let is_scale_in = after.shards < before.shards;
    Headroom {
        memory,
        shards: after.shards,
        is_scale_in,
        is_disabling_balance,
        is_finishing_scale_out: false,
    }
}

/// Returns the load if it was measured with the new spec's metric, or else why it is unavailable.
fn usable_load<'a>(after: &Desired, measured: &'a Measurements) -> Result<&'a LoadFacts, &'a str> {
    match &measured.load {
        Some(Ok(facts)) if after.balance.is_some_and(|settings| settings.by == facts.load.by) => Ok(facts),
        Some(Err(why)) => Err(why),
        Some(Ok(_)) | None => Err("the operator measures it only after this change"),
    }
}

/// Estimates how many bytes a move transfers, based on the measured slot sizes.
fn measured_bytes(bytes: Option<&PerSlot>, m: &SlotMove, owners: &Layout, source: &Memory) -> Option<u64> {
    let shard_bytes = bytes?.sum(owners.get(&m.from)?);
    (shard_bytes > 0).then_some(mul_div(source.data, bytes?.sum(&m.slots), shard_bytes))
}

/// Returns the bytes to move and the cluster's total bytes. Without measured sizes, assumes that all of
/// a shard's slots are the same size.
fn moved_and_total_bytes(
    owners: &Layout,
    moves: &[SlotMove],
    sizes: &MemoryByShard,
    bytes: Option<&PerSlot>,
) -> Option<(u64, u64)> {
    if owners.is_empty() || !owners.keys().all(|shard| sizes.contains_key(shard)) {
        return None;
    }
    let moved_bytes = |m: &SlotMove| {
        let (source, slots) = (sizes.get(&m.from)?, u64::from(owners.get(&m.from)?.len()).max(1));
        measured_bytes(bytes, m, owners, source).or(Some(source.data / slots * u64::from(m.slots.len())))
    };
    Some((moves.iter().filter_map(moved_bytes).sum(), sizes.values().map(|memory| memory.data).sum()))
}
