//! Full syncs: lets a primary fork for its waiting replicas, and starts a [fork guard](crate::model::fork_guard). Syncs
//! that fail repeatedly are delayed and reported.
//!
//! With a memory limit, a full sync never starts without the operator (see docs/contribute/design/memory.md).

use crate::model::advice::{Advice, Remedy};
use crate::model::valkey_config::is_marked_by_guard;
use crate::model::{BlockReason, Blocked, NodeReport, NodeStep, Plan, Proposal, Reason, Shard, Stage, Step};
use crate::plan::analysis::forks;
use crate::plan::analysis::shards::primary_or_designated;
use crate::plan::steps::fork_guard::{self, GuardPurpose};
use crate::view::{ClusterView, Member};

pub(crate) fn guard_full_syncs(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for (shard, _) in v.shards() {
        let Some((source, node)) = primary_or_designated(v, shard) else { continue };
        plan.blocked.extend(repeated_failure_problem(v, shard, source, node));
        let guard = forks::running_guard(v, source);
        if is_backup_sole_receiver(v, node) {
            continue;
        }
        let has_suitable_guard = guard.is_some_and(|guard| guard.fork_limit <= forks::fork_limit(source));
        if node.syncs.is_forked && !has_suitable_guard {
            plan.steps.extend(fork_guard::guard_step(v, source, GuardPurpose::Running, Reason::Repair));
        } else if !node.syncs.is_forked && !node.syncs.receivers.is_empty() {
            plan.steps.extend(fork_guard::allow_sync_steps(v, source, Reason::Repair));
        }
        if node.syncs.is_forked && guard.is_some_and(|guard| guard.slows_writers) && !has_just_migrated(node)
        {
            let message =
                format!("Writes to shard {shard} are throttled to keep its fork within the memory limit");
            let is_for_slots = node.runs_slot_migration() && node.syncs.receivers.is_empty();
            plan.wait(Some(shard), if is_for_slots { Stage::MovingSlots } else { Stage::Syncing }, message);
        }
    }
    take_over_abandoned_pauses(v, &mut plan);
    // Valkey has already forked, or a replica is already waiting for it to.
    plan.steps = plan.steps.into_iter().map(Proposal::urgent).collect();
    plan
}

/// Starts a fork guard on each node, whatever its current role, that was left paused by a guard that is no
/// longer running. (A guard marks its pause in the node's config.) The pause may last far longer than the fork,
/// and only a new guard can tell when it is safe to resume writes.
fn take_over_abandoned_pauses(v: &ClusterView<'_>, plan: &mut Plan) {
    for (member, _) in v.responding().filter(|(_, node)| is_marked_by_guard(&node.config)) {
        if forks::running_guard(v, member).is_none() && !starts_guard_on(plan, member) {
            plan.steps.extend(fork_guard::guard_step(v, member, GuardPurpose::Abandoned, Reason::Repair));
        }
    }
}

fn starts_guard_on(plan: &Plan, member: &Member<'_>) -> bool {
    plan.steps.iter().any(|proposal| match &proposal.step {
        Step::Node(NodeStep::GuardFork { on, .. }) => on.uid == member.pod.uid,
        _ => false,
    })
}

/// Whether the reported fork probably belongs to an outgoing slot migration that has just ended. A node notices
/// that a child process has exited only on its next timer tick. It reports a migration's age in whole seconds,
/// so an age of up to one second counts.
fn has_just_migrated(node: &NodeReport) -> bool {
    node.syncs.receivers.is_empty()
        && !node.runs_slot_migration()
        && node.slot_migrations.iter().any(|job| !job.incoming && job.age_ms <= 1000)
}

/// Whether a backup Pod is the only receiver of this node's snapshot. That Pod runs its own fork guard,
/// and two guards would lift each other's pauses.
fn is_backup_sole_receiver(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let backup = v.snapshot.kubernetes.transfers.backup.as_ref().and_then(|pod| pod.ip);
    backup.is_some() && node.syncs.receivers.iter().eq([&backup])
}

/// Returns a problem if the shard is still missing a copy after several failed full syncs.
fn repeated_failure_problem(
    v: &ClusterView<'_>,
    shard: Shard,
    source: &Member<'_>,
    node: &NodeReport,
) -> Option<Blocked> {
    let history = &v.snapshot.history;
    let attempts = history.copies.attempts.get(&node.id).filter(|a| a.keep_failing())?;
    // A replica whose version is too old to read the data is reported separately.
    let has_older_version =
        v.staying(shard).filter_map(Member::node).any(|other| other.version.line() < node.version.line());
    let lacks_copy = v.staying(shard).count() > v.synced_replicas(shard).len() + 1;
    if !lacks_copy || has_older_version {
        return None;
    }
    let guard = v.snapshot.monitors.guards.get(&source.pod.uid);
    let (cause, remedy) = match guard.and_then(|guard| guard.failure) {
        Some(failure) => (failure.advice(), failure.remedy()),
        None if node.syncs.overflows > attempts.overflows => {
            let problem = "clients write faster than replicas read, and the replica buffer overflows";
            let next = "reduce the write rate, or raise spec.resources.limits.memory or the replica limit in \
                        client-output-buffer-limit";
            (Advice::new(problem, next), Some(Remedy::RaiseMemoryLimit))
        }
        None => {
            let problem = "the connection drops before the replica is in sync";
            (Advice::new(problem, "see the logs of both Pods"), None)
        }
    };
    let advice = cause.causing(&format!("Full syncs from {} keep failing", source.pod.name));
    Some(Blocked::new(BlockReason::SyncFails, Some(shard), advice).with_remedies(remedy))
}
