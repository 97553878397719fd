//! The sizes of slots, and of one migration. With `spec.balance` they are measured. Otherwise each
//! slot counts as the average one of its node.

use crate::model::balance::{SlotSize, part_of};
use crate::model::memory_budget::MIGRATIONS_IN_BUFFER;
use crate::model::{NodeReport, Slots};
use crate::plan::algorithms::room::{bytes_in_slots, can_take};
use crate::plan::analysis::forks::member_budget;
use crate::view::{ClusterView, Member};

/// The bytes that one migration moves from a node whose fork is short. Besides its transfer a
/// migration takes 0.2 s, and at its end all clients of the source wait while it deletes the moved
/// keys: 120–130 ms for 200 MB (measured on Valkey 9.1.2). With this size the first is a tenth of
/// the time, and the second stays far below a second.
const JOB_BYTES: u64 = 256 << 20;

/// Divisor of the data for one migration from a node whose fork is long. The fork stops the source
/// for 30 to 45 µs for each MB that it has, so that it then takes as long as the deletion.
const JOB_SHARE: u64 = 20;

/// The largest number of keys in each [`KEYS_BYTES`] of a migration: deleting them takes time for
/// each key, too.
const JOB_KEYS: u64 = 100_000;

/// See [`JOB_KEYS`]; in bytes.
const KEYS_BYTES: u64 = 128 << 20;

/// Returns the bytes for which a migration is worth its fork. `data` is that of the source.
fn bytes_worth_a_fork(data: u64) -> u64 {
    (data / JOB_SHARE).max(JOB_BYTES)
}

/// Returns how many bytes one migration between these members moves: what is worth a fork, as far
/// as the target's replica buffer has room for that of several sources. `data` is that of the
/// source, in bytes.
pub(crate) fn migration_bytes<'m, 'a: 'm>(
    v: &ClusterView<'_>,
    ends: impl IntoIterator<Item = &'m Member<'a>>,
    data: u64,
) -> u64 {
    let budgets = ends.into_iter().filter_map(|end| member_budget(end, &v.snapshot.desired));
    let without_limit = (data / JOB_SHARE).max(JOB_BYTES / MIGRATIONS_IN_BUFFER);
    budgets.map(|budget| budget.migration).min().unwrap_or(without_limit).min(bytes_worth_a_fork(data))
}

/// Like [`migration_bytes`], for the only source of a target. It may use the shares of other
/// sources in the replica buffer of the target, unless the longer fork would delay its writers.
pub(crate) fn only_migration_bytes<'a>(v: &ClusterView<'_>, source: &Member<'a>, target: &Member<'a>) -> u64 {
    let Some((node, there)) = source.node().zip(target.node()) else { return 0 };
    let usual = migration_bytes(v, [source, target], data_of(node));
    let larger = usual.saturating_mul(MIGRATIONS_IN_BUFFER).min(bytes_worth_a_fork(data_of(node)));
    let is_unpaced = member_budget(source, &v.snapshot.desired)
        .is_none_or(|budget| node.memory.is_some_and(|memory| budget.fits_twice(memory.used)));
    if is_unpaced && has_room(there, node, larger) { larger } else { usual }
}

/// Returns the size of a migration of this many bytes.
pub(crate) fn migration_size(bytes: u64) -> SlotSize {
    SlotSize { bytes, keys: JOB_KEYS * (bytes / KEYS_BYTES).max(1) }
}

/// Returns the bytes in some slots of a node.
pub(crate) fn bytes_in(v: &ClusterView<'_>, node: &NodeReport, slots: &Slots) -> u64 {
    let measured =
        v.snapshot.valkey.load.latest.as_ref().map(|load| (&load.bytes, load.bytes.sum(node.slots())));
    match measured.filter(|(_, all)| *all > 0) {
        Some((bytes, all)) => part_of(data_of(node), bytes.sum(slots), all),
        None => bytes_in_slots(data_of(node), slots, node.slots()),
    }
}

/// Like [`bytes_in`], and no less than in average slots: clients may have filled them since the
/// last look.
pub(crate) fn most_bytes_in(v: &ClusterView<'_>, node: &NodeReport, slots: &Slots) -> u64 {
    bytes_in(v, node, slots).max(bytes_in_slots(data_of(node), slots, node.slots()))
}

/// Returns the first of these slots of a node that make a migration of this many bytes; at least
/// one.
pub(crate) fn first_slots_within(v: &ClusterView<'_>, node: &NodeReport, slots: &Slots, bytes: u64) -> Slots {
    let (most, owned) = (migration_size(bytes), u64::from(node.slots().len()).max(1));
    let by = |limit: u64, amount: u64| limit.saturating_mul(owned).checked_div(amount).unwrap_or(owned);
    let average_slots = by(most.bytes, data_of(node)).min(by(most.keys, node.keys)).clamp(1, owned);
    let mut size = SlotSize { bytes: 0, keys: 0 };
    let fits = |(before, slot): &(u64, u16)| {
        if let Some(load) = &v.snapshot.valkey.load.latest {
            size.bytes = size.bytes.saturating_add(load.bytes.of(*slot));
            size.keys = size.keys.saturating_add(load.keys.of(*slot));
        }
        *before == 0 || (size.bytes <= most.bytes && size.keys <= most.keys)
    };
    (0..average_slots).zip(slots.iter()).take_while(fits).map(|(_, slot)| slot).collect()
}

/// Whether the target can take this many bytes of the source now. Clients may have filled it since
/// the change began.
pub(crate) fn has_room(target: &NodeReport, source: &NodeReport, bytes: u64) -> bool {
    source.memory.zip(target.memory).is_none_or(|(here, there)| can_take(&there, bytes, &here))
}

/// Returns the bytes of the keys and values of a node; 0 if it does not report them.
pub(crate) fn data_of(node: &NodeReport) -> u64 {
    node.memory.map_or(0, |memory| memory.data)
}
