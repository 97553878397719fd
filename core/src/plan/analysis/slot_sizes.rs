//! Estimates slot sizes and decides how much data one migration moves.

use crate::model::balance::{PerSlot, mul_div};
use crate::model::memory_budget::MIGRATIONS_IN_BUFFER;
use crate::model::{NodeReport, Slots};
use crate::plan::algorithms::headroom::{bytes_in_slots, can_accept_bytes};
use crate::plan::analysis::forks::member_budget;
use crate::view::{ClusterView, Member};

/// The bytes per migration from a small node, whose forks are quick. Each migration has 0.2 s of overhead on
/// top of the transfer, and then blocks all of the source's clients while the moved keys are deleted: 120–130
/// ms for 200 MB (measured on Valkey 9.1.2). At this size, the overhead is a tenth of the time and the pause
/// stays well under a second.
const BYTES_PER_MIGRATION: u64 = 256 << 20;

/// A large node forks slowly, so it uses larger migrations: its data size divided by this number. Forking blocks
/// the source for 30 to 45 µs per MB of data, so at this size the fork takes as long as the deletion.
const DATA_SIZE_DIVISOR: u64 = 20;

/// The maximum number of keys per [`KEY_LIMIT_UNIT_BYTES`] in a migration, because deletion also has a
/// per-key cost.
const KEY_LIMIT: u64 = 100_000;

/// The amount of data that [`KEY_LIMIT`] applies to, in bytes.
const KEY_LIMIT_UNIT_BYTES: u64 = 128 << 20;

/// How long moves wait for slot sizes to be measured, in milliseconds. After that, they proceed if the worst
/// case fits.
const MEASUREMENT_TIMEOUT_MS: i64 = 30_000;

/// Whether the sizes of some slots are still being measured.
pub(crate) fn awaits_sizes(v: &ClusterView<'_>) -> bool {
    v.snapshot
        .valkey
        .sizes
        .incomplete_since
        .is_some_and(|since| v.snapshot.now.since(since) < MEASUREMENT_TIMEOUT_MS)
}

/// Returns the migration size that justifies the cost of the source's fork, in bytes. `data` is the source's
/// data size.
fn bytes_worth_a_fork(data: u64) -> u64 {
    (data / DATA_SIZE_DIVISOR).max(BYTES_PER_MIGRATION)
}

/// Returns the bytes per migration between these members: enough to justify a fork, but capped so that the
/// target's replica buffer can hold migrations from several sources. `data` is the source's data size in
/// bytes.
pub(crate) fn migration_bytes<'m, 'a: 'm>(
    v: &ClusterView<'_>,
    participants: impl IntoIterator<Item = &'m Member<'a>>,
    data: u64,
) -> u64 {
    let budgets = participants.into_iter().filter_map(|member| member_budget(member, &v.snapshot.desired));
    let without_limit = (data / DATA_SIZE_DIVISOR).max(BYTES_PER_MIGRATION / MIGRATIONS_IN_BUFFER);
    budgets.map(|budget| budget.migration).min().unwrap_or(without_limit).min(bytes_worth_a_fork(data))
}

/// Like [`migration_bytes`], when no other shard migrates to the target. The migration may then fill the
/// target's entire replica buffer, provided that the target has room and the source has enough memory to fork
/// without throttling writes.
pub(crate) fn sole_source_migration_bytes<'a>(
    v: &ClusterView<'_>,
    source: &Member<'a>,
    target: &Member<'a>,
) -> u64 {
    let Some((node, target_node)) = source.node().zip(target.node()) else { return 0 };
    let default_bytes = migration_bytes(v, [source, target], data_size(node));
    let larger = default_bytes.saturating_mul(MIGRATIONS_IN_BUFFER).min(bytes_worth_a_fork(data_size(node)));
    let is_unthrottled = member_budget(source, &v.snapshot.desired)
        .is_none_or(|budget| node.memory.is_some_and(|memory| budget.has_room_for_fork(memory.used)));
    if is_unthrottled && has_headroom(target_node, node, larger) { larger } else { default_bytes }
}

/// Estimates the bytes in some of a node's slots by applying their measured share to its current data
/// size.
pub(crate) fn bytes_in(v: &ClusterView<'_>, node: &NodeReport, slots: &Slots) -> u64 {
    let measured = &v.snapshot.valkey.sizes.latest.bytes;
    match measured.sum(node.slots()) {
        0 => bytes_in_slots(data_size(node), slots, node.slots()),
        total => mul_div(data_size(node), measured.sum(slots), total),
    }
}

/// Like [`bytes_in`], but assumes the worst case for unmeasured slots: they hold all of the node's
/// data.
pub(crate) fn max_bytes_in(v: &ClusterView<'_>, node: &NodeReport, slots: &Slots) -> u64 {
    if v.snapshot.valkey.sizes.latest.covers(node) { bytes_in(v, node, slots) } else { data_size(node) }
}

/// Estimates the size of each slot that has a responsive owner, in bytes.
pub(crate) fn estimated_slot_sizes(v: &ClusterView<'_>) -> PerSlot {
    let (measured, mut bytes) = (&v.snapshot.valkey.sizes.latest.bytes, PerSlot::default());
    for (_, node) in v.shards().filter_map(|(shard, _)| v.primary(shard)) {
        let (share, total) = relative_slot_sizes(measured, node);
        bytes.extend(node.slots().iter().map(|slot| (slot, mul_div(data_size(node), share(slot), total))));
    }
    bytes
}

/// Returns a function that gives the relative size of each of a node's slots, and the sum of these sizes.
/// Without measurements, all slots count the same.
fn relative_slot_sizes(measured: &PerSlot, node: &NodeReport) -> (impl Fn(u16) -> u64, u64) {
    let sum = measured.sum(node.slots());
    let total = if sum == 0 { node.slots().len().into() } else { sum };
    (move |slot| if sum == 0 { 1 } else { measured.of(slot) }, total)
}

/// Returns the leading slots that fit in a migration of `bytes`, and always at least one slot.
pub(crate) fn first_slots_within(v: &ClusterView<'_>, node: &NodeReport, slots: &Slots, bytes: u64) -> Slots {
    let sizes = &v.snapshot.valkey.sizes.latest;
    let count_within = |limit: u64, amount: u64, measured: &PerSlot| {
        let (share, total) = relative_slot_sizes(measured, node);
        let allowed = if amount == 0 { u64::MAX } else { mul_div(total, limit, amount) };
        let deduct_share =
            |budget: &mut u64, slot| budget.checked_sub(share(slot)).map(|rest| *budget = rest);
        slots.iter().scan(allowed, deduct_share).count()
    };
    let max_keys = KEY_LIMIT * (bytes / KEY_LIMIT_UNIT_BYTES).max(1);
    let count = count_within(bytes, data_size(node), &sizes.bytes).min(count_within(
        max_keys,
        node.keys,
        &sizes.keys,
    ));
    slots.iter().take(count.max(1)).collect()
}

/// Whether the target can currently accept this many bytes from the source. Clients may have filled it
/// since the layout change began.
pub(crate) fn has_headroom(target: &NodeReport, source: &NodeReport, bytes: u64) -> bool {
    source
        .memory
        .zip(target.memory)
        .is_none_or(|(source_memory, target_memory)| can_accept_bytes(&target_memory, bytes, &source_memory))
}

/// Returns the size of a node's keys and values in bytes, or 0 if it is not reported.
pub(crate) fn data_size(node: &NodeReport) -> u64 {
    node.memory.map_or(0, |memory| memory.data)
}
