//! Slot ownership: which shard owns which slots, now and after all slot migrations have finished.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::balance::Layout;
use crate::model::valkey_config::SLOT_MIGRATION_SINCE;
use crate::model::{MigrationState, NodeReport, Shard, SlotRange, Slots};
use crate::plan::algorithms::headroom::Shortage;
use crate::plan::algorithms::slot_moves::{SlotMove, balancing_moves};
use crate::plan::analysis::layout_check::{headroom_for, shortage, target_shard_count};
use crate::plan::analysis::purge::is_purge_pending;
use crate::plan::analysis::shards::{self, count_shards_with_slots, has_slots};
use crate::plan::analysis::slot_sizes::{awaits_sizes, bytes_in};
use crate::view::{ClusterView, Member};

/// Whether slots are migrating to or from this shard. A planned failover would cancel the migration:
/// the slots stay on the source, and the migration starts over (measured).
///
/// Stalled key-by-key migrations do not count, because a failover loses no progress: the promoted replica
/// inherits the partly migrated slots.
pub fn is_migrating_slots(v: &ClusterView<'_>, shard: Shard) -> bool {
    let has_stalled = v.snapshot.history.stalls.involve_shard(shard);
    let is_progressing =
        |node: &NodeReport| node.runs_slot_migration() || (node.is_moving_slots() && !has_stalled);
    v.members(shard).iter().filter_map(Member::node).any(is_progressing)
}

/// Returns the slots of each shard when all running migrations have ended.
///
/// A shard with an unresponsive owner keeps the slots recorded in the status, plus a share of the slots
/// with no known owner. The other shards are balanced around it. Returns `None` while ownership is
/// changing, because the nodes are queried at different times and their reports are then inconsistent.
pub(crate) fn owners_after_migration(v: &ClusterView<'_>) -> Option<BTreeMap<Shard, Slots>> {
    let mut owners: BTreeMap<Shard, Slots> = BTreeMap::new();
    let mut claimed_count: u32 = 0;
    for (m, n) in v.responding().filter(|(_, n)| !n.slots().is_empty()) {
        let owned = owners.entry(m.pod.shard).or_default();
        *owned = owned.or(n.slots());
        claimed_count += u32::from(n.slots().len());
    }
    let mut unowned = Slots::all().minus(v.owned_slots());
    let unreachable: Vec<Shard> = (0..count_shards_with_slots(v))
        .map(Shard)
        .filter(|s| v.primary(*s).is_none() && has_slots(v, *s))
        .collect();
    if claimed_count != u32::from(v.owned_slots().len()) || (unreachable.is_empty() && !unowned.is_empty()) {
        return None;
    }
    for (from, to, slots) in running_migrations(v) {
        if let Some(owned) = owners.get_mut(&from) {
            let moving = owned.and(&slots);
            *owned = owned.minus(&moving);
            let assigned = owners.entry(to).or_default();
            *assigned = assigned.or(&moving);
        }
    }
    for shard in &unreachable {
        if let Some(recorded_slots) = v.snapshot.recorded.slots.get(shard) {
            let assigned = owners.entry(*shard).or_default();
            *assigned = assigned.or(&recorded_slots.and(&unowned));
            unowned = unowned.minus(recorded_slots);
        }
    }
    for (i, shard) in unreachable.iter().enumerate() {
        let remaining = unreachable.len() - i;
        let part = first_slots(&unowned, unowned.len() / u16::try_from(remaining).unwrap_or(1).max(1));
        unowned = unowned.minus(&part);
        let assigned = owners.entry(*shard).or_default();
        *assigned = assigned.or(&part);
    }
    Some(owners)
}

/// Returns the running slot migrations and the partly migrated slots, with the source and the
/// target shard.
pub(crate) fn running_migrations(v: &ClusterView<'_>) -> Vec<(Shard, Shard, Slots)> {
    let mut migrations = Vec::new();
    for (m, n) in v.responding().filter(|(_, n)| n.is_exporting_slots()) {
        let jobs = n.slot_migrations.iter().filter(|j| j.state == MigrationState::Running && !j.incoming);
        let jobs = jobs.filter_map(|j| Some((j.other.as_ref()?, &j.slots)));
        for (id, slots) in jobs.chain(&n.open_slots.outgoing) {
            if let Some(to) = v.by_id(id) {
                migrations.push((m.pod.shard, to.pod.shard, slots.clone()));
            }
        }
    }
    migrations
}

/// Returns the first `count` slots.
fn first_slots(slots: &Slots, count: u16) -> Slots {
    let mut remaining = count;
    Slots::from_ranges(slots.ranges().iter().map_while(|r| {
        let take = remaining.min(r.len());
        remaining -= take;
        (take > 0).then(|| SlotRange { first: r.first, last: r.first + take - 1 })
    }))
}

/// Whether the target can read the source's keys. Versions before 9.0 reject keys from newer versions,
/// which use a different format (measured: `MIGRATE` from 9.1.2 to 8.1.1). The other direction works.
pub(crate) fn can_import_from(target: &NodeReport, source: &NodeReport) -> bool {
    source.version < SLOT_MIGRATION_SINCE || target.version >= SLOT_MIGRATION_SINCE
}

/// Whether the target's version and modules support every key that the source may have.
pub(crate) fn can_read_all_keys(target: &NodeReport, source: &NodeReport) -> bool {
    can_import_from(target, source) && target.modules.first_missing(&source.modules).is_none()
}

/// Whether the shard is being removed, but a remaining primary cannot read its keys.
pub(crate) fn has_unreadable_keys(v: &ClusterView<'_>, shard: Shard) -> bool {
    let Some((_, node)) = v.primary(shard) else { return false };
    !v.snapshot.desired.wants(shard)
        && desired_primaries(v).any(|receiver| !can_read_all_keys(receiver, node))
}

/// Whether a desired shard's primary may have keys that this node's version or modules cannot read.
pub(crate) fn cannot_read_existing_keys(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    desired_primaries(v).any(|owner| !can_read_all_keys(node, owner))
}

/// Returns the primaries of the desired shards.
pub(crate) fn desired_primaries<'v, 'a>(
    v: &'v ClusterView<'a>,
) -> impl Iterator<Item = &'a NodeReport> + use<'v, 'a> {
    v.snapshot.desired.shards().filter_map(|shard| v.primary(shard)).map(|(_, node)| node)
}

/// Returns how many slots have yet to move, including migrations in progress.
pub fn slots_left(v: &ClusterView<'_>) -> u16 {
    let desired = desired_moves(v);
    let in_progress: u16 = running_migrations(v).iter().map(|(_, _, s)| s.len()).sum();
    desired.iter().map(|m| m.slots.len()).sum::<u16>().saturating_add(in_progress)
}

/// Returns the estimated bytes in [`slots_left`].
pub fn bytes_left(v: &ClusterView<'_>) -> u64 {
    let in_progress = running_migrations(v).into_iter().map(|(from, _, slots)| (from, slots));
    let desired = desired_moves(v).into_iter().map(|m| (m.from, m.slots));
    in_progress.chain(desired).filter_map(|(from, slots)| Some(bytes_in(v, v.primary(from)?.1, &slots))).sum()
}

/// Returns all required slot moves, or none if the resulting layout would not fit in memory.
pub(crate) fn desired_moves(v: &ClusterView<'_>) -> Vec<SlotMove> {
    checked_moves(v).unwrap_or_default()
}

/// Returns the moves to the desired layout. Shards with two slot owners are skipped until the owners
/// are merged. Returns no moves while a purge is pending or shards are closed.
///
/// If the desired layout is the one recorded in `status.balance`, moves that no longer fit are skipped, unless they
/// empty a shard that is being removed or give a shard its first slots. While the operator is still waiting for a
/// layout to be recorded or for slot sizes to be measured, memory is not checked, and [`next_moves`] starts none of
/// the moves.
///
/// # Errors
/// If a shard could not hold its slots.
pub(crate) fn checked_moves(v: &ClusterView<'_>) -> Result<Vec<SlotMove>, Shortage> {
    if is_purge_pending(v) || v.snapshot.recorded.restore.is_some() {
        return Ok(Vec::new());
    }
    let Some(owners) = owners_after_migration(v) else { return Ok(Vec::new()) };
    let has_duplicate_owners = |shard| shards::duplicate_owners(v, shard).next().is_some();
    let shard_count = target_shard_count(v);
    let mut moves = shards::moves_for_shards(v, &owners, shard_count);
    moves.retain(|m| !has_duplicate_owners(m.from) && !has_duplicate_owners(m.to));
    if !moves.is_empty() && !awaits_sizes(v) && !shards::awaits_layout_for(v, shard_count) {
        let (headroom, is_recorded) =
            (headroom_for(v, shard_count), shards::recorded_layout(v, shard_count).is_some());
        let is_optional = |m: &SlotMove| is_recorded && m.from.0 < shard_count && owners.contains_key(&m.to);
        while let Some(deficit) = shortage(v, &headroom, &moves) {
            let dropped =
                moves.iter().rposition(|m| m.to == deficit.shard && is_optional(m)).ok_or(deficit)?;
            moves.remove(dropped);
        }
    }
    keep_last_slot(&mut moves, &owners, shard_count);
    Ok(moves)
}

/// Whether the slots are spread evenly across exactly the desired shards.
pub(crate) fn has_even_slot_counts(v: &ClusterView<'_>) -> bool {
    let is_even = |owners: Layout| balancing_moves(&owners, v.snapshot.desired.shards).is_empty();
    v.owned_slots().is_all()
        && running_migrations(v).is_empty()
        && owners_after_migration(v).is_some_and(is_even)
}

/// Trims the moves so that each of the first `shard_count` shards keeps one slot until it has received
/// others. A primary without slots would lose its vote.
fn keep_last_slot(moves: &mut Vec<SlotMove>, owners: &Layout, shard_count: u16) {
    let mut remaining: BTreeMap<Shard, u16> =
        owners.iter().map(|(shard, slots)| (*shard, slots.len())).collect();
    for m in moves.iter_mut().filter(|m| m.from.0 < shard_count) {
        let remaining = remaining.entry(m.from).or_default();
        m.slots = first_slots(&m.slots, remaining.saturating_sub(1));
        *remaining -= m.slots.len();
    }
    moves.retain(|m| !m.slots.is_empty());
}

/// Whether slot migration must wait until the status has a layout for the desired shard count.
pub(crate) fn awaits_layout(v: &ClusterView<'_>) -> bool {
    v.snapshot.desired.balance.is_some()
        && shards::awaits_layout_for(v, target_shard_count(v))
        && (shards::balance_record(v).is_some() || !desired_moves(v).is_empty())
}

/// Returns the [`desired_moves`] that may start now.
///
/// A layout can make a shard both a source and a target. It never acts as both at once: a source forks, and the fork
/// guard does not throttle incoming migrations.
pub(crate) fn next_moves(v: &ClusterView<'_>) -> Vec<SlotMove> {
    if awaits_layout(v) || awaits_sizes(v) {
        return Vec::new();
    }
    let mut moves = desired_moves(v);
    if shards::balance_record(v).is_some() {
        let running = running_migrations(v).into_iter().map(|(from, to, _)| (from, to));
        let (mut sources, mut targets): (BTreeSet<Shard>, BTreeSet<Shard>) = running.unzip();
        moves.retain(|m| {
            let is_free = !sources.contains(&m.to) && !targets.contains(&m.from);
            if is_free {
                sources.insert(m.from);
                targets.insert(m.to);
            }
            is_free
        });
    }
    moves
}
