//! The remedies for memory pressure that act on a running node: defragmentation, purging free pages, and lowering
//! `maxmemory`. Fragmented members are replaced by the rule for outdated members.

use crate::model::memory_pressure::PressureLevels;
use crate::model::memory_pressure::defrag::{ACTIVE_DEFRAG, DEFRAG_SINCE};
use crate::model::memory_pressure::lowered_maxmemory::{Maxmemory, recorded_maxmemory};
use crate::model::resident::Resident;
use crate::model::valkey_config::stored_refusal;
use crate::model::{LeadershipState, Memory, NodeReport, NodeStep, Plan, Proposal, Reason};
use crate::plan::analysis::closed_shards::closed_shards;
use crate::plan::analysis::forks;
use crate::resources::system_users::{PURGE_PERMISSION, operator_may};
use crate::view::{ClusterView, Member};

/// A lowered `maxmemory` rises again once resident memory has fallen by the limit divided by this.
const HYSTERESIS_DIVISOR: u64 = 25;

pub(crate) fn relieve_memory_pressure(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let closed = closed_shards(v);
    for (member, node) in v.responding() {
        let Some((levels, memory)) = v.snapshot.pressure_levels(member.pod).zip(node.memory) else {
            continue;
        };
        let Some(maxmemory) = Maxmemory::in_settings(&node.config) else { continue };
        if !knows_memory_limit(v, member, maxmemory) {
            continue;
        }
        if levels.needs_purge(&memory.resident)
            && operator_may(node, PURGE_PERMISSION)
            && let Some(on) = member.target()
        {
            let note = "it is close to its memory limit, and has free pages";
            plan.steps.push(Proposal::new(NodeStep::PurgeMemory { on }, Reason::Compact, note));
        }
        // A replica ignores `maxmemory`, and a closed shard must load all its keys.
        let wanted = if node.slots().is_empty() || closed.contains(&member.pod.shard) {
            maxmemory.restored()
        } else {
            maxmemory_of_primary(v, member, &memory, maxmemory, &levels)
        };
        // A record without a lowered value is left when something else has set `maxmemory`.
        let has_stale_record = !wanted.is_lowered() && recorded_maxmemory(&node.config).is_some();
        if wanted != maxmemory || has_stale_record {
            plan.steps.extend(adjust_step(member, maxmemory, wanted, &levels));
        }
    }
    plan
}

/// Whether this process can rely on the Pod's memory limit. Without the Lease, it may be cut off from the API server
/// and have missed a resize, which the leader would have followed with a new `maxmemory`.
fn knows_memory_limit(v: &ClusterView<'_>, member: &Member<'_>, maxmemory: Maxmemory) -> bool {
    v.snapshot.leadership == LeadershipState::Leader
        || forks::member_budget(member, &v.snapshot.desired).is_some_and(|b| maxmemory.usual <= b.data)
}

/// Returns the `maxmemory` for the primary of an open shard.
fn maxmemory_of_primary(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    memory: &Memory,
    maxmemory: Maxmemory,
    levels: &PressureLevels,
) -> Maxmemory {
    let pressure = v.snapshot.history.memory.pressure.get(&member.pod.uid).copied();
    let mut wanted = with_headroom_regained(maxmemory, &memory.resident, levels);
    if levels.is_out_of_time(&memory.resident, pressure) {
        let lowered = maxmemory.for_resident(memory.resident.held(), levels);
        if lowered.room() < wanted.room() {
            wanted = lowered;
        }
    }
    // An eviction copies pages during a fork, like any write, and thousands would run at once. The fork guard keeps
    // the node within its limit in the meantime.
    let has_fork = v.members(member.pod.shard).iter().filter_map(Member::node).any(|n| n.syncs.is_forked);
    if has_fork && memory.evicts && wanted.room() < memory.used {
        let is_evicting = memory.used > maxmemory.room().saturating_add(levels.significant_change());
        return if is_evicting { without_evictions(maxmemory, memory.used) } else { maxmemory };
    }
    wanted
}

/// Raises a lowered `maxmemory` as far as the resident memory allows.
fn with_headroom_regained(maxmemory: Maxmemory, resident: &Resident, levels: &PressureLevels) -> Maxmemory {
    if resident.lasting() < levels.relieved() {
        return maxmemory.restored();
    }
    let allowed = maxmemory.for_resident(resident.held() + levels.limit / HYSTERESIS_DIVISOR, levels);
    if allowed.room() > maxmemory.room() { allowed } else { maxmemory }
}

/// Raises a lowered `maxmemory` to the `used` bytes, which ends the evictions that are under way.
fn without_evictions(maxmemory: Maxmemory, used: u64) -> Maxmemory {
    if used < maxmemory.restored().room() {
        Maxmemory { current: used, ..maxmemory }
    } else {
        maxmemory.restored()
    }
}

fn adjust_step(
    member: &Member<'_>,
    from: Maxmemory,
    to: Maxmemory,
    levels: &PressureLevels,
) -> Option<Proposal> {
    let (min_resident, note) = if to.room() < from.room() && to.is_lowered() {
        (levels.urgent, "it is about to exceed its memory limit")
    } else {
        (0, "there is room again")
    };
    let step = NodeStep::AdjustMaxmemory { on: member.target()?, to, min_resident };
    Some(Proposal::new(step, Reason::Compact, note))
}

/// Enables active defragmentation on the nodes that have a memory limit, unless `spec.config` decides.
pub(crate) fn enable_defragmentation(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if v.snapshot.desired.config.contains_key(ACTIVE_DEFRAG) {
        return plan;
    }
    for (member, node) in v.responding().filter(|(member, _)| member.pod.memory_limit.is_some()) {
        if may_support_defrag(v, node)
            && node.config.get(ACTIVE_DEFRAG).is_some_and(|value| value == "no")
            && let Some(on) = member.target()
        {
            let note = "fragmentation counts towards the memory limit";
            plan.steps.push(Proposal::new(NodeStep::EnableDefrag { on }, Reason::Settings, note));
        }
    }
    plan
}

fn may_support_defrag(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    node.version >= DEFRAG_SINCE
        && stored_refusal(node, ACTIVE_DEFRAG, "yes", &v.snapshot.valkey.applied).is_none()
}
