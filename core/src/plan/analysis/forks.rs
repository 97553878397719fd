//! Forks of a primary: the memory that they have, when the next full sync may begin, and the step
//! that guards them.

use crate::model::full_sync::{GuardState, SyncAttempts};
use crate::model::memory_budget::MemoryBudget;
use crate::model::pacing::{ForkLimits, GuardFailure};
use crate::model::{Desired, NodeReport, NodeStep, Observed, Proposal, Reason};
use crate::view::{ClusterView, Member};

/// What a guard is started for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum GuardPurpose {
    /// One full sync, which it allows.
    FullSync,
    /// Slot migrations of this many bytes each.
    Migration(u64),
    /// A fork that runs already: an earlier operator has allowed it, or a client has started it.
    Running,
    /// The end of the pause that the guard of a killed operator has left.
    Abandoned,
}

/// Returns the memory budget of a member; `None` if its Pod has no limit.
pub(crate) fn member_budget(m: &Member<'_>, desired: &Desired) -> Option<MemoryBudget> {
    m.pod.memory_limit.map(|limit| MemoryBudget::new(limit, &desired.config))
}

/// Whether the full syncs of this member wait for the operator. During the formation there is no
/// data to protect.
pub(crate) fn are_syncs_gated(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    v.snapshot.recorded.formation_complete && m.pod.memory_limit.is_some()
}

/// Returns the guard of this member, if one runs.
pub(crate) fn running_guard(v: &ClusterView<'_>, m: &Member<'_>) -> Option<GuardState> {
    v.snapshot.history.guards.get(&m.pod.uid).copied().filter(|guard| guard.is_running)
}

/// Returns how many seconds the next full sync of this primary waits because earlier ones failed.
pub(crate) fn sync_delay_s(v: &ClusterView<'_>, primary: &NodeReport) -> u32 {
    v.snapshot.history.copies.attempts.get(&primary.id).map_or(0, SyncAttempts::delay_s)
}

/// Whether the replica cannot take a full sync beside its keys, which it keeps until the sync is
/// complete: it has no room, or a module does not allow it. One that does not reply may have as many
/// keys as its primary.
fn cannot_sync_beside_keys(replica: &Member<'_>, primary: &NodeReport, desired: &Desired) -> bool {
    let used = |node: &NodeReport| node.memory.map_or(0, |memory| memory.used);
    let own = replica.node().unwrap_or(primary);
    let room = member_budget(replica, desired).map(|budget| budget.data.min(budget.limit / 3 * 2));
    let fits = room.is_none_or(|room| used(own) + used(primary) <= room);
    own.keys > 0 && !(fits && own.modules.allow_sync_beside_keys())
}

/// Whether the replica waits for the next fork of its primary, and must not get it.
pub(crate) fn blocks_next_sync(replica: &Member<'_>, primary: &NodeReport, desired: &Desired) -> bool {
    let waits = replica.pod.ip.is_some_and(|ip| primary.syncs.is_due_for(ip))
        && replica.link().is_none_or(|(_, link)| !link.up)
        && replica.node().is_none_or(|node| !node.loading);
    waits && (replica.is_stale() || cannot_sync_beside_keys(replica, primary, desired))
}

/// Returns the replicas of this member, and the members of its shard that do not reply.
fn possible_replicas<'v, 'a>(
    v: &'v ClusterView<'a>,
    source: &Member<'_>,
) -> impl Iterator<Item = &'v Member<'a>> + use<'v, 'a> {
    let silent =
        v.members(source.pod.shard).iter().filter(|m| matches!(m.observed, Observed::Unreachable(_)));
    source.node().map_or(&[][..], |node| v.replicas_of(&node.id)).iter().chain(silent)
}

/// Returns the step that allows one full sync from this member, unless one is allowed already or
/// has to wait.
pub(crate) fn allow_sync_step(v: &ClusterView<'_>, source: &Member<'_>, why: Reason) -> Option<Proposal> {
    let (s, node) = (v.snapshot, source.node()?);
    let is_delayed = |a: &SyncAttempts| s.now.since(a.failed_at) < i64::from(a.delay_s()) * 1000;
    let waits = running_guard(v, source).is_some_and(|guard| guard.allows_sync)
        || s.history.copies.attempts.get(&node.id).is_some_and(is_delayed)
        || possible_replicas(v, source).any(|replica| blocks_next_sync(replica, node, &s.desired));
    if waits { None } else { guard_step(v, source, GuardPurpose::FullSync, why) }
}

/// Returns the step that guards the forks of this member; `None` if it needs no guard.
pub(crate) fn guard_step(
    v: &ClusterView<'_>,
    source: &Member<'_>,
    purpose: GuardPurpose,
    why: Reason,
) -> Option<Proposal> {
    let (s, node) = (v.snapshot, source.node()?);
    let budget = member_budget(source, &s.desired).filter(|_| are_syncs_gated(v, source))?;
    let all_data = node.memory.map_or(0, |memory| memory.used);
    let (copy, occasion) = match purpose {
        GuardPurpose::FullSync => (all_data, "a full sync begins"),
        GuardPurpose::Migration(bytes) => (bytes, "a slot migration begins"),
        GuardPurpose::Running => (all_data, "it has forked"),
        GuardPurpose::Abandoned => (all_data, "an earlier guard has left its writers paused"),
    };
    let lost_source =
        |g: &GuardState| g.shard == source.pod.shard && g.failure == Some(GuardFailure::SourceLost);
    let limits = ForkLimits {
        memory: budget.limit,
        replica_buffer: budget.replica_buffer,
        copy,
        cautious: s.history.guards.values().any(lost_source),
    };
    let holders =
        possible_replicas(v, source).filter(|replica| cannot_sync_beside_keys(replica, node, &s.desired));
    let sync_except = (purpose == GuardPurpose::FullSync).then(|| holders.filter_map(|m| m.pod.ip).collect());
    Some(Proposal::new(NodeStep::GuardFork { on: source.target()?, limits, sync_except }, why, occasion))
}

/// Returns how many seconds a full sync of the largest shard takes at the measured rate, if that is
/// longer than a terminating Pod serves.
pub fn sync_beyond_grace_s(v: &ClusterView<'_>) -> Option<u64> {
    let sizes = v.shards().filter_map(|(shard, _)| v.primary(shard)?.1.memory).map(|memory| memory.data);
    let seconds = v.snapshot.history.copies.measured?.ms_for(sizes.max()?)? / 1000;
    let grace = v.snapshot.desired.template.termination_grace_period_seconds;
    (seconds > crate::resources::pod::pre_stop::serving_seconds(grace).unsigned_abs()).then_some(seconds)
}
