//! Slot migration: the steps that the rules for duplicate owners, scale-in and balancing share.
//!
//! Everything is derived from what is observed: the owners of the slots, the running migrations,
//! and the slots that are partly migrated. A change of the spec therefore needs no special
//! handling. A source runs one migration after another, and has the next ones queued before the
//! first has ended. Different sources work in parallel.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::valkey_config::{self, JOBS_SINCE};
use crate::model::{
    BlockReason, Blocked, JobState, NodeId, NodeReport, Plan, Proposal, Reason, Role, Shard, SlotMigration,
    Slots, Stage, Step, Target, Waiting,
};
use crate::plan::algorithms::slot_moves::SlotMove;
use crate::plan::analysis::members;
use crate::plan::analysis::settings::host_names;
use crate::plan::analysis::shards::{self, primary_or_designated};
use crate::plan::analysis::slot_ownership::{can_import_from, first, left};
use crate::view::member::in_sync_with;
use crate::view::{ClusterView, Member};

/// The largest number of bytes that one migration moves. At its end the source deletes the moved
/// keys, and all its clients wait: 120–130 ms for 200 MB (measured on Valkey 9.1.2). A quarter of
/// that is far below what clients notice.
const JOB_BYTES: u64 = 64 << 20;

/// The largest number of keys that one migration moves: deleting them takes time for each key, too.
const JOB_KEYS: u64 = 100_000;

/// The number of migrations that a source has at the same time. It runs them one after another (one
/// snapshot at a time), so that it is never idle until the next pass. A hand-over, which waits for
/// them, does not wait for long (see docs/design/slot-migration.md).
const QUEUED_MIGRATIONS: usize = 3;

/// The delay after a failed migration, in milliseconds. It doubles with each further failure in a
/// row.
const PAUSE_MS: i64 = 500;

/// The longest delay, in milliseconds.
const LONGEST_PAUSE_MS: i64 = 30_000;

/// The age in milliseconds from which a failure is no longer reported.
const REPORTED_MS: i64 = 120_000;

/// Proposes those of these moves that can begin now, and reports what the others wait for and why a
/// failed one is not repeated at once.
pub(crate) fn propose(v: &ClusterView<'_>, wanted: &[SlotMove], note: &str, plan: &mut Plan) {
    let mut sources: BTreeMap<Shard, Vec<&SlotMove>> = BTreeMap::new();
    for m in wanted {
        sources.entry(m.from).or_default().push(m);
    }
    let closing: BTreeSet<Shard> = stale_slots(v).keys().map(|on| on.shard).collect();
    for (from, moves) in sources {
        // Sources begin with different targets, so that the work is spread.
        let start = usize::from(from.0) % moves.len().max(1);
        let order = moves.iter().cycle().skip(start).take(moves.len());
        let Some((source, owner)) = v.primary(from) else { continue };
        let mut capacity = if source.is_staying() { migration_capacity(owner) } else { 0 };
        for m in order.filter(|m| !closing.contains(&m.from) && !closing.contains(&m.to)) {
            let begun = begin(v, source, m, capacity, plan);
            let by_key = begun.iter().any(|step| matches!(step, Step::MigrateSlotsByKey { .. }));
            capacity = if by_key { 0 } else { capacity.saturating_sub(begun.len()) };
            plan.steps.extend(begun.into_iter().map(|step| Proposal::new(step, Reason::Scale, note)));
        }
    }
}

/// Returns how many migrations the owner can take now. While slots arrive, or are partly migrated,
/// it begins none.
fn migration_capacity(owner: &NodeReport) -> usize {
    let running = || owner.slot_migrations.iter().filter(|j| j.state == JobState::Running);
    if !owner.open_slots.is_empty() || running().any(|j| j.incoming) {
        return 0;
    }
    QUEUED_MIGRATIONS.saturating_sub(running().count())
}

/// Returns the steps that begin a move, at most `most`. There are none while the target shard is
/// not complete, or shortly after a failed migration.
fn begin(v: &ClusterView<'_>, source: &Member<'_>, m: &SlotMove, most: usize, plan: &mut Plan) -> Vec<Step> {
    if most == 0 {
        return Vec::new();
    }
    if let Some(why) = why_not_ready_for_slots(v, m.to) {
        let message = format!("Shard {} gets no slots yet: {why}", m.to);
        let entry = Waiting { shard: Some(m.to), stage: Stage::MovingSlots, message };
        if !plan.waiting.contains(&entry) {
            plan.waiting.push(entry);
        }
        return Vec::new();
    }
    let Some((target, there)) = shards::primary_or_designated(v, m.to) else { return Vec::new() };
    steps(source, target, there, &m.slots, most, plan)
}

/// Returns at most `most` slot migrations, or one key-by-key migration if either end is older than
/// Valkey 9.0. After a failure there is only one at a time.
pub(crate) fn steps(
    source: &Member<'_>,
    target: &Member<'_>,
    there: &NodeReport,
    slots: &Slots,
    most: usize,
    plan: &mut Plan,
) -> Vec<Step> {
    let (Some(node), Some(on), Some(to)) = (source.node(), source.target(), target.target()) else {
        return Vec::new();
    };
    if !can_import_from(there, node) {
        plan.waiting.push(until_replaced(&on, &to));
        return Vec::new();
    }
    if node.version < JOBS_SINCE || there.version < JOBS_SINCE {
        return vec![Step::MigrateSlotsByKey { on, to, slots: slots.clone() }];
    }
    // Valkey refuses a slot migration while either end has partly migrated slots. Those are
    // finished first.
    if !there.open_slots.is_empty() {
        return Vec::new();
    }
    let most = match failed(node, &on, &to) {
        None => most,
        // The next attempt is under way.
        Some(_) if is_exporting_to(node, &to) => 0,
        Some((failure, delay)) => {
            plan.blocked.push(failure);
            usize::from(delay <= 0)
        }
    };
    let (mut out, mut left) = (Vec::new(), slots.clone());
    while out.len() < most && !left.is_empty() {
        let slots = first(&left, chunk(node));
        left = left.minus(&slots);
        out.push(Step::MigrateSlots { on: on.clone(), to: to.clone(), slots });
    }
    out
}

fn until_replaced(on: &Target, to: &Target) -> Waiting {
    let message = format!(
        "Slots of {} stay until {} is replaced: versions older than {JOBS_SINCE} cannot import keys of newer versions",
        on.pod, to.pod
    );
    Waiting { shard: Some(to.shard), stage: Stage::MovingSlots, message }
}

/// Whether the node runs a slot migration to this target.
fn is_exporting_to(node: &NodeReport, to: &Target) -> bool {
    let gives = |j: &SlotMigration| !j.incoming && j.other.as_ref() == Some(&to.node);
    node.slot_migrations.iter().any(|j| gives(j) && j.state == JobState::Running)
}

/// Returns how many slots one migration moves, estimated from the average slot of the source.
fn chunk(node: &NodeReport) -> u16 {
    let slots = u64::from(node.slots().len()).max(1);
    let by = |limit: u64, amount: u64| limit.saturating_mul(slots).checked_div(amount).unwrap_or(slots);
    let bytes = node.memory.map_or(0, |m| m.data);
    let most = by(JOB_BYTES, bytes).min(by(JOB_KEYS, node.keys)).clamp(1, slots);
    u16::try_from(most).unwrap_or(u16::MAX)
}

/// Returns the message of the last migration between the two if it failed, and how many
/// milliseconds are left until the next attempt.
fn failed(node: &NodeReport, on: &Target, to: &Target) -> Option<(Blocked, i64)> {
    let ended = |j: &&SlotMigration| {
        !j.incoming && j.other.as_ref() == Some(&to.node) && j.state != JobState::Running
    };
    let mut row =
        node.slot_migrations.iter().filter(ended).take_while(|j| j.state == JobState::Failed).peekable();
    let last = (*row.peek()?).clone();
    if last.age_ms > REPORTED_MS {
        return None;
    }
    let shift = u32::try_from(row.count().saturating_sub(1)).unwrap_or(0).min(16);
    let left = (PAUSE_MS << shift).min(LONGEST_PAUSE_MS) - last.age_ms;
    let words = if last.message.is_empty() { "it was cancelled" } else { last.message.trim() };
    let message = format!("Slot migration from {} to {} failed: {words}", on.pod, to.pod);
    Some((Blocked::new(BlockReason::MigrationFailed, Some(on.shard), message), left))
}

/// Finishes partly migrated slots towards their target, whatever is wanted now: nothing else
/// preserves all keys. If the target has failed over meanwhile, they go to its new primary.
pub(crate) fn resume_key_migration(v: &ClusterView<'_>, plan: &mut Plan) {
    let mut pairs: BTreeMap<(Target, Target), Slots> = BTreeMap::new();
    let mut add = |on: Option<Target>, to: Option<Target>, slots: Slots| {
        if let (Some(on), Some(to)) = (on, to)
            && !slots.is_empty()
            && on.node != to.node
        {
            let all = pairs.entry((on, to)).or_default();
            *all = all.or(&slots);
        }
    };
    let leads = |m: &Member<'_>| v.primary(m.pod.shard).is_none_or(|(p, _)| p.pod.uid == m.pod.uid);
    let current_primary = |id: &NodeId| {
        let m = v.by_id(id)?;
        if leads(m) { m.target() } else { v.primary(m.pod.shard).and_then(|(p, _)| p.target()) }
    };
    // A replica reports what its primary has.
    for (m, n) in v.responding().filter(|(m, _)| m.link().is_none()) {
        for (id, slots) in &n.open_slots.outgoing {
            add(m.target(), current_primary(id), slots.and(n.slots()));
        }
        // Only the target reports these slots. Their owner is the source.
        for slots in n.open_slots.incoming.values().filter(|_| leads(m)) {
            for (owner, o) in v.responding() {
                add(owner.target(), m.target(), slots.and(o.slots()));
            }
        }
    }
    for ((on, to), slots) in pairs {
        let (source, target) =
            (v.by_id(&on.node).and_then(Member::node), v.by_id(&to.node).and_then(Member::node));
        if source.zip(target).is_some_and(|(source, target)| !can_import_from(target, source)) {
            plan.waiting.push(until_replaced(&on, &to));
            continue;
        }
        let note = "partly migrated slots are completed first";
        plan.steps.push(Proposal::new(Step::MigrateSlotsByKey { on, to, slots }, Reason::Scale, note));
    }
}

/// Clears the slots that only replicas still report as partly migrated: nothing is on its way, and
/// no node accepts slots from a replica.
pub(crate) fn clear_stale_migration_state(v: &ClusterView<'_>, plan: &mut Plan) {
    for (on, slots) in stale_slots(v) {
        let note = "only its replicas still report these slots as partly migrated";
        plan.steps.push(Proposal::new(Step::ClearMigrationState { on, slots }, Reason::Repair, note));
    }
}

fn stale_slots(v: &ClusterView<'_>) -> BTreeMap<Target, Slots> {
    let primaries = v.responding().filter(|(m, _)| m.link().is_none());
    let under_way = primaries.fold(Slots::none(), |all, (_, n)| all.or(&n.open_slots.all()));
    let mut out = BTreeMap::new();
    for (m, n) in v.responding().filter(|(_, n)| !n.open_slots.is_empty()) {
        let primary = m.link().and_then(|(of, _)| v.by_id(of)).filter(|p| p.link().is_none());
        let slots = n.open_slots.all().minus(&under_way);
        if let Some(on) = primary.and_then(Member::target).filter(|_| !slots.is_empty()) {
            let all: &mut Slots = out.entry(on).or_insert_with(Slots::none);
            *all = all.or(&slots);
        }
    }
    out
}

/// Reports how many slots are still to be moved, as progress for the user.
pub(crate) fn waiting(v: &ClusterView<'_>, wanted: &[SlotMove], plan: &mut Plan) {
    let left = left(v, wanted);
    if left > 0 {
        let message = format!("Migrating slots: {left} left");
        plan.wait(None, Stage::MovingSlots, message);
    }
}

/// Returns why the shard cannot be given slots now: only a shard with all its copies may hold data.
pub(crate) fn why_not_ready_for_slots(v: &ClusterView<'_>, shard: Shard) -> Option<String> {
    let Some((member, node)) = primary_or_designated(v, shard) else {
        return Some("its primary is not responding".to_owned());
    };
    if let Some(m) = v.staying(shard).find(|m| members::must_be_recreated(v, m)) {
        return Some(format!("{} is recreated first, to read the keys of newer versions", m.pod.name));
    }
    if !member.is_staying() || !node.replication_enabled || node.loading {
        return Some(format!("{} is not ready", member.pod.name));
    }
    let in_sync = v.staying(shard).filter(|m| in_sync_with(m, node)).count();
    if in_sync < usize::from(v.snapshot.desired.replicas) {
        return Some(format!("{in_sync} of {} replicas are in sync", v.snapshot.desired.replicas));
    }
    if !node.state_ok {
        return Some(format!("{} does not report the cluster as ok yet", member.pod.name));
    }
    if !host_names::is_known(v, node) {
        return Some(format!("not all nodes know the host name of {}", member.pod.name));
    }
    let real = v.snapshot.desired.node_timeout_ms().to_string();
    if !valkey_config::holds(node, "cluster-node-timeout", &real, &v.snapshot.applied) {
        return Some(format!("{} still runs with the node-timeout of an empty node", member.pod.name));
    }
    let members = v.staying(shard).filter_map(Member::node);
    let mut unlisted = members.filter(|n| !known_by_owners(v, n));
    unlisted.next().map(|_| "not all primaries know its members yet".to_owned())
}

/// Whether the node and every slot owner list each other, and the owners list its present role.
/// Otherwise it has no vote, or its claim of the slots does not arrive.
pub(crate) fn known_by_owners(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let mut owners = v.responding().filter(|(_, n)| !n.slots().is_empty() && n.id != node.id);
    let role_is_known = |n: &NodeReport| {
        let listed = n.peers.get(&node.id).map(|p| p.replica_of.as_ref());
        match &node.role {
            Role::Primary { .. } => listed == Some(None),
            Role::Replica { of, .. } => listed == Some(Some(of)),
        }
    };
    owners.all(|(_, n)| ClusterView::know_each_other(n, node) && role_is_known(n))
}
