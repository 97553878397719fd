//! Plans the next migrations between two nodes: their kind, their size and the backoff after a failure.

use super::modules;
use crate::model::advice::{Advice, Remedy};
use crate::model::atomic_migration::{allows_evictions, allows_several_databases};
use crate::model::backoff::doubled_delay;
use crate::model::memory_budget::MIGRATIONS_IN_BUFFER;
use crate::model::valkey_config::SLOT_MIGRATION_SINCE;
use crate::model::{
    BlockReason, Blocked, MigrationState, NodeReport, NodeStep, Plan, Proposal, Reason, SlotMigration, Slots,
    Stage, Step, Target, Waiting,
};
use crate::plan::analysis::slot_ownership::{can_import_from, running_migrations};
use crate::plan::analysis::slot_sizes::{
    bytes_in, data_size, first_slots_within, has_headroom, migration_bytes, sole_source_migration_bytes,
};
use crate::plan::steps::fork_guard;
use crate::view::{ClusterView, Member};

/// The delay after a failed migration, in milliseconds. It doubles with each further failure in a
/// row.
const INITIAL_BACKOFF_MS: i64 = 500;

/// The maximum backoff, in milliseconds.
const MAX_BACKOFF_MS: i64 = 30_000;

/// For how many milliseconds after its last failure a series of failed migrations is still reported and still
/// slows down retries.
const REPORT_WINDOW_MS: i64 = 120_000;

/// The number of consecutive failures after which the user must intervene.
const STUCK_AFTER_FAILURES: usize = 4;

/// Slots to move from one member to another.
pub(crate) struct MemberSlotMove<'m, 'a> {
    pub source: &'m Member<'a>,
    pub target: &'m Member<'a>,
    pub slots: &'m Slots,
    /// Whether this is the target's only source.
    pub is_only_source: bool,
    /// The reason to record for the migration steps.
    pub why: Reason,
    /// The explanation to attach to the migration steps.
    pub note: &'m str,
}

/// Proposes up to `budget` atomic migrations and returns their number, or proposes one key-by-key migration,
/// which uses up the whole `budget`. After a failure, migrations run one at a time, and each failure halves
/// their size.
pub(crate) fn propose_migrations(
    v: &ClusterView<'_>,
    m: &MemberSlotMove<'_, '_>,
    budget: usize,
    plan: &mut Plan,
) -> usize {
    let participants = m.source.node().zip(m.source.target()).zip(m.target.node().zip(m.target.target()));
    let Some(((node, on), (receiver, to))) = participants else { return 0 };
    if !can_import_from(receiver, node) {
        plan.waiting.push(waiting_for_newer_target(v, &on, &to));
        return 0;
    }
    if !modules::check_target_modules(v, m.source, m.target, plan) {
        return 0;
    }
    let is_backing_up = v.snapshot.kubernetes.transfers.is_backing_up();
    let failures = failures_in_a_row(node, &to, is_backing_up);
    let default_bytes = migration_bytes(v, [m.source, m.target], data_size(node));
    // If the target has a memory limit, its sources share its replica buffer. They take turns with large
    // migrations rather than run small ones in parallel, because each migration costs a fork.
    let serializes_sources = m.target.pod.memory_limit.is_some();
    let is_sole_source =
        failures.is_empty() && (serializes_sources || (m.is_only_source && !receiver.runs_slot_migration()));
    let bytes = if is_sole_source {
        sole_source_migration_bytes(v, m.source, m.target)
    } else {
        default_bytes >> failures.len().min(8)
    };
    let next_slots = first_slots_within(v, node, m.slots, bytes);
    let size = bytes_in(v, node, &next_slots);
    if !has_headroom(receiver, node, size) {
        plan.blocked.push(no_capacity_problem(&to));
        return 0;
    }
    if must_migrate_by_key(v, node, receiver) {
        // Valkey rejects a key-by-key migration while an atomic migration is running.
        if node.runs_slot_migration() || receiver.runs_slot_migration() {
            return 0;
        }
        // Do not retry a stalled migration while a backup runs, because moving slots would abort the backup.
        if is_backing_up && let Some(failure) = v.snapshot.history.stalls.stalled_failure(on.shard, to.shard)
        {
            plan.block(BlockReason::SlotsStuck, Some(on.shard), failure.to_string());
            return 0;
        }
        // A target with `maxmemory` only gets the slots that were just checked to fit.
        let slots =
            if receiver.memory.is_some_and(|memory| memory.limit > 0) { next_slots } else { m.slots.clone() };
        plan.steps.push(Proposal::new(NodeStep::MigrateSlotsByKey { on, to, slots }, m.why, m.note));
        return budget;
    }
    // Valkey rejects an atomic migration while either node has partly migrated slots, so those are
    // finished first.
    if !receiver.open_slots.is_empty() {
        return 0;
    }
    let incoming_bytes = if serializes_sources { bytes_from_others(v, plan, &on, &to) } else { 0 };
    if incoming_bytes > 0
        && incoming_bytes.saturating_add(size) > default_bytes.saturating_mul(MIGRATIONS_IN_BUFFER)
    {
        return 0;
    }
    let budget = match failures.first() {
        None => budget,
        // A retry is already in progress.
        Some(_) if is_exporting_to(node, &to) && failures.len() < STUCK_AFTER_FAILURES => 0,
        Some(last) => {
            plan.blocked.push(failed_migration_problem(
                last,
                failures.len(),
                &receiver.slot_migrations,
                &on,
                &to,
            ));
            let pause_ms = backoff_ms(failures.len());
            let yields_to_backup = is_backing_up && failures.len() >= STUCK_AFTER_FAILURES;
            usize::from(last.age_ms >= pause_ms && !is_exporting_to(node, &to) && !yields_to_backup)
        }
    };
    if budget > 0 {
        // A single slot can exceed the target migration size.
        plan.steps.extend(fork_guard::migration_steps(v, m.source, bytes.max(size)));
    }
    let (mut started, mut remaining) = (0, m.slots.clone());
    while started < budget && !remaining.is_empty() {
        let slots = first_slots_within(v, node, &remaining, bytes);
        remaining = remaining.minus(&slots);
        plan.steps.push(Proposal::new(
            NodeStep::MigrateSlots { on: on.clone(), to: to.clone(), slots },
            m.why,
            m.note,
        ));
        started += 1;
    }
    started
}

/// Returns the delay after this many failures in a row, in milliseconds.
fn backoff_ms(failures: usize) -> i64 {
    let doublings = u32::try_from(failures.saturating_sub(1)).unwrap_or(u32::MAX);
    doubled_delay(INITIAL_BACKOFF_MS, doublings, MAX_BACKOFF_MS)
}

/// Returns the bytes that other shards are sending to this target, including migrations in this plan.
/// They all pass through its replica buffer.
fn bytes_from_others(v: &ClusterView<'_>, plan: &Plan, source: &Target, target: &Target) -> u64 {
    let proposed = plan.steps.iter().filter_map(|p| {
        let Step::Node(NodeStep::MigrateSlots { on, to, slots }) = &p.step else { return None };
        Some((on.shard, to.shard, slots.clone()))
    });
    let all = running_migrations(v).into_iter().chain(proposed);
    let others = all.filter(|(from, to, _)| *to == target.shard && *from != source.shard);
    others.filter_map(|(from, _, slots)| Some(bytes_in(v, v.primary(from)?.1, &slots))).sum()
}

/// Whether the slots must move key by key: either node is older than Valkey 9.0 or
/// [has several databases](allows_several_databases), or the target [may evict keys](allows_evictions), now or
/// once it has the spec's settings.
///
/// Slots also move key by key when modules are loaded. Valkey rejects an atomic migration unless every module
/// declares support, and even then it fails if a module command is outside `@write`.
fn must_migrate_by_key(v: &ClusterView<'_>, source: &NodeReport, target: &NodeReport) -> bool {
    for node in [source, target] {
        if node.version < SLOT_MIGRATION_SINCE
            || !node.modules.is_empty()
            || allows_several_databases(&node.config)
        {
            return true;
        }
    }
    let has_eviction_policy = target.memory.is_some_and(|memory| memory.has_eviction_policy());
    has_eviction_policy || allows_evictions(&v.snapshot.desired.config)
}

fn no_capacity_problem(to: &Target) -> Blocked {
    let problem = format!("Shard {} has no capacity for more slots under maxmemory", to.shard);
    let advice = Advice::new(problem, "raise the memory limits, or delete keys");
    Blocked::new(BlockReason::WouldNotFit, Some(to.shard), advice).with_remedies([Remedy::RaiseMemoryLimit])
}

/// Explains that slots stay on the source `on` until the target `to` runs a version that can import its keys.
pub(super) fn waiting_for_newer_target(v: &ClusterView<'_>, on: &Target, to: &Target) -> Waiting {
    let advice = if v.snapshot.rollout.held.contains_key(&to.shard) {
        "; raise or remove spec.canaryShards"
    } else {
        ""
    };
    let message = format!(
        "Slots stay on {} until {} is replaced: versions older than {SLOT_MIGRATION_SINCE} cannot import \
         keys from newer versions{advice}",
        on.pod, to.pod
    );
    Waiting { shard: Some(to.shard), stage: Stage::MovingSlots, message }
}

/// Whether the node runs a slot migration to this target.
fn is_exporting_to(node: &NodeReport, to: &Target) -> bool {
    let is_export_to_target = |j: &SlotMigration| !j.incoming && j.other.as_ref() == Some(&to.node);
    node.slot_migrations.iter().any(|j| is_export_to_target(j) && j.state == MigrationState::Running)
}

/// Returns the latest consecutive failed migrations to this target, newest first. Returns none if the last
/// failure is old, unless a backup may have delayed the retry.
fn failures_in_a_row<'n>(node: &'n NodeReport, to: &Target, is_backing_up: bool) -> Vec<&'n SlotMigration> {
    let is_finished_export = |j: &&SlotMigration| {
        !j.incoming && j.other.as_ref() == Some(&to.node) && j.state != MigrationState::Running
    };
    let failures: Vec<_> = node
        .slot_migrations
        .iter()
        .filter(is_finished_export)
        .take_while(|j| j.state == MigrationState::Failed)
        .collect();
    if failures.first().is_some_and(|last| last.age_ms <= REPORT_WINDOW_MS || is_backing_up) {
        failures
    } else {
        Vec::new()
    }
}

/// Returns the problem to report for a failed migration. The source often knows only that the target
/// closed the connection, so the target's error is included.
fn failed_migration_problem(
    last: &SlotMigration,
    failure_count: usize,
    target_migrations: &[SlotMigration],
    on: &Target,
    to: &Target,
) -> Blocked {
    let source_error = if last.message.is_empty() { "it was cancelled" } else { last.message.trim() };
    let is_matching_import =
        |j: &&SlotMigration| j.incoming && j.state == MigrationState::Failed && j.slots == last.slots;
    let import = target_migrations.iter().find(is_matching_import);
    let target_error = import
        .map(|j| j.message.trim())
        .filter(|target_error| !target_error.is_empty() && *target_error != source_error);
    let target_error =
        target_error.map_or_default(|target_error| format!(" (the target reports: {target_error})"));
    let message =
        format!("Slot migration from {} to {} failed: {source_error}{target_error}", on.pod, to.pod);
    if failure_count < STUCK_AFTER_FAILURES {
        return Blocked::new(BlockReason::MigrationFailed, Some(on.shard), message);
    }
    let remedy = if last.is_out_of_memory() || import.is_some_and(SlotMigration::is_out_of_memory) {
        "raise the memory limits, or delete keys".to_owned()
    } else {
        format!(
            "allow connections from {} to the client port of {} (NetworkPolicy), and if their logs show a \
             full buffer, raise the memory limits or reduce the write rate until the slots have moved",
            on.pod, to.pod
        )
    };
    Blocked::new(BlockReason::SlotsStuck, Some(on.shard), Advice::new(message, remedy))
        .with_remedies([Remedy::RaiseMemoryLimit])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{NodeId, PodName, PodUid, Shard, Slots};

    #[test]
    fn advice_ignores_cluster_name() {
        let node = Target {
            pod: PodName::new("valkey-memory-cache-0-0"),
            uid: PodUid::new("uid"),
            shard: Shard(0),
            node: NodeId::new("a".repeat(40)),
            ip: [10, 0, 0, 1].into(),
        };
        for (error, suggests_network) in [("Connection timed out", true), ("OOM", false)] {
            let failed = SlotMigration {
                incoming: false,
                slots: Slots::all(),
                other: None,
                state: MigrationState::Failed,
                message: error.to_owned(),
                age_ms: 0,
            };
            let problem = failed_migration_problem(&failed, STUCK_AFTER_FAILURES, &[], &node, &node);
            assert_eq!(problem.advice.next.contains("NetworkPolicy"), suggests_network, "{}", problem.advice);
        }
    }
}
