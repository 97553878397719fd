//! Terminating members: a stopping member keeps serving until its shard is fully replicated without it.
//!
//! The preStop hook keeps a deleted or evicted Pod serving. The member no longer counts towards its shard's
//! copies, so its replacement is created immediately. A primary hands over to a replica that is staying, and
//! the member may exit once enough other copies are in sync. The Pod's grace period bounds the wait, so no
//! disruption budget applies.

use crate::model::addresses::activity::Activity;
use crate::model::step::DeletionPrecondition;
use crate::model::{
    NodeId, NodeReport, NodeStep, Phase, Plan, Proposal, Reason, Role, Shard, Slots, Stage, Waiting,
};
use crate::plan::analysis::addresses::connections::{
    has_new_connections, is_still_redirecting, is_still_routed_to,
};
use crate::plan::analysis::failover_candidates::last_resort_candidates;
use crate::plan::analysis::lag::replicas_needed_without;
use crate::plan::analysis::members::holds_obsolete_data;
use crate::plan::analysis::shard_memory::caps_maxmemory;
use crate::plan::analysis::shards::has_slots;
use crate::plan::placement::successor::successor;
use crate::plan::steps::catch_up::{must_catch_up, pause_step};
use crate::plan::steps::hand_over::hand_over_step;
use crate::view::{ClusterView, Member};

/// Once only this many milliseconds of its grace period are left, a primary hands over even to a replica that
/// clients cannot reach. The preStop hook stops waiting when half of this time is left.
const LAST_RESORT_GRACE_MS: i64 = 30_000;

pub(crate) fn release_terminating_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for member in v.all_members().filter(|m| m.is_stopping() && m.pod.phase == Phase::Running) {
        let Some(node) = member.node() else { continue };
        if !node.is_released(&member.pod.uid) {
            release_when_safe(v, member, node, &mut plan);
        }
        if caps_maxmemory(v, member) {
            let message =
                format!("Waiting for {} to exit before using the higher memory limit", member.pod.name);
            plan.wait(Some(member.pod.shard), Stage::RemovingPods, message);
        }
    }
    plan
}

/// Releases a stopping member (lets its preStop hook finish), hands its role over, or reports what it is
/// waiting for.
fn release_when_safe<'a>(v: &ClusterView<'a>, member: &Member<'a>, node: &NodeReport, plan: &mut Plan) {
    let may_wait_for_clients = !is_running_out_of_memory(v, member, node);
    if v.snapshot.desired.deleting {
        plan.steps.extend(release_step(member, None, "the cluster is being deleted"));
    } else if may_wait_for_clients && has_grace_time_left(v, member) && is_still_routed_to(v, member, node) {
        let until = match v.snapshot.history.clients.activity.get(&node.id).and_then(Activity::source) {
            Some(ip) if has_new_connections(v, node) => {
                format!("while new connections arrive, most recently from {ip}")
            }
            _ => "until its clients have moved".to_owned(),
        };
        plan.waiting.push(still_serving_wait(member, Stage::RemovingPods, &until));
    } else if may_wait_for_clients && is_still_redirecting(v, node) {
        plan.waiting.push(still_serving_wait(member, Stage::Redirecting, "until its clients have moved"));
    } else if is_empty_and_unneeded(v, member, node) {
        plan.steps.extend(release_step(member, Some(DeletionPrecondition::Empty), "it has no data"));
    } else if is_isolated_duplicate_owner(v, node) {
        let explanation = "it is isolated and has no keys, and other nodes own its slots";
        plan.steps.extend(release_step(member, Some(DeletionPrecondition::Isolated), explanation));
    } else if holds_obsolete_data(v, member) {
        let explanation = "its keys belong to other nodes";
        plan.steps.extend(release_step(member, Some(DeletionPrecondition::Obsolete), explanation));
    } else {
        match &node.role {
            Role::Primary { .. } => hand_over_stopping_primary(v, member, plan),
            Role::Replica { of, .. } => release_stopping_replica(v, member, of, plan),
        }
    }
}

/// Whether the member is a replica that its primary's writes are about to get `OOMKilled`.
fn is_running_out_of_memory(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let Some((levels, memory)) = v.snapshot.pressure_levels(member.pod).zip(node.memory) else {
        return false;
    };
    member.link().is_some() && levels.is_urgent(&memory.resident)
}

/// Whether the member has neither slots nor keys, and is not a replica in a serving shard.
fn is_empty_and_unneeded(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    if !node.slots().is_empty() || node.keys > 0 {
        return false;
    }
    // A member without a replication link is not a replica.
    let Some((primary, _)) = member.link() else { return true };
    // A dead primary without slots has no election that its replica could win.
    let is_orphaned = v.by_id(primary).is_none()
        && v.listed_slots(primary).is_empty()
        && v.primary(member.pod.shard).is_some();
    // Until the cluster is formed, even a replica may exit, because its primary may be missing.
    is_orphaned || !v.snapshot.recorded.formation_complete || !has_slots(v, member.pod.shard)
}

/// Whether the node knows no other node and has no keys, and other nodes own all the slots that it claims. This
/// happens if it was partitioned during formation and its slots were assigned again.
fn is_isolated_duplicate_owner(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    if !node.is_isolated() || node.keys > 0 {
        return false;
    }
    let mut owned_by_others = Slots::none();
    for (_, other) in v.responding().filter(|(_, other)| other.id != node.id) {
        owned_by_others = owned_by_others.or(other.slots());
    }
    node.slots().minus(&owned_by_others).is_empty()
}

fn has_grace_time_left(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    spare_grace_ms(v, m) > 0
}

/// Returns how many milliseconds are left until a stopping member has to settle for the last resort.
fn spare_grace_ms(v: &ClusterView<'_>, m: &Member<'_>) -> i64 {
    m.pod.grace_ends.map_or(0, |end| end.since(v.snapshot.now) - LAST_RESORT_GRACE_MS)
}

/// Fails a stopping primary over to a replica that is staying.
fn hand_over_stopping_primary<'a>(v: &ClusterView<'a>, m: &Member<'a>, plan: &mut Plan) {
    let is_primary = v.primary(m.pod.shard).is_some_and(|(p, _)| p.pod.uid == m.pod.uid);
    let last_resort = last_resort_candidates(v, m.pod.shard).first().copied();
    let candidate = if has_grace_time_left(v, m) {
        let until_hook_ends_ms = spare_grace_ms(v, m) + LAST_RESORT_GRACE_MS / 2;
        successor(v, m).or(last_resort.filter(|replica| must_catch_up(v, replica, until_hook_ends_ms)))
    } else {
        last_resort
    };
    let Some(to) = candidate.filter(|_| is_primary) else {
        return plan.waiting.push(still_serving_wait(m, Stage::Syncing, "until a replica can take over"));
    };
    plan.steps.extend(pause_step(v, m, to));
    if to.is_caught_up() {
        let step = hand_over_step(v, m, to, Reason::Repair, "the primary is terminating");
        plan.steps.extend(step.map(Proposal::urgent));
    } else {
        let message =
            format!("{} is terminating and pauses writes until {} has caught up", m.pod.name, to.pod.name);
        plan.wait(Some(m.pod.shard), Stage::HandingOver, message);
    }
}

/// Lets a stopping replica exit once the shard that it replicates is fully replicated without it. After
/// a failure, that may not be its own shard. The replica is kept while that shard has no primary,
/// because it may be elected.
fn release_stopping_replica(v: &ClusterView<'_>, m: &Member<'_>, primary_id: &NodeId, plan: &mut Plan) {
    let Some(shard) = shard_led_by(v, primary_id) else {
        plan.waiting.push(still_serving_wait(m, Stage::Electing, "until it replicates from its primary"));
        return;
    };
    // Only the other replicas must be in sync, not this one: it may be a former primary that has just handed
    // over.
    if let Some(others) = replicas_needed_without(v, shard, m) {
        let only_if = DeletionPrecondition::Replaced { others };
        plan.steps.extend(release_step(
            m,
            Some(only_if),
            "terminating, and its shard is fully replicated without it",
        ));
    } else {
        plan.waiting.push(still_serving_wait(m, Stage::Syncing, "until another copy is in sync"));
    }
}

/// Returns the shard whose current primary is this node.
fn shard_led_by(v: &ClusterView<'_>, id: &NodeId) -> Option<Shard> {
    let shard = v.by_id(id)?.pod.shard;
    let (_, primary) = v.primary(shard)?;
    if primary.id == *id { Some(shard) } else { None }
}

fn release_step(m: &Member<'_>, only_if: Option<DeletionPrecondition>, note: &str) -> Option<Proposal> {
    Some(Proposal::new(NodeStep::AllowTermination { on: m.target()?, only_if }, Reason::Evacuate, note))
}

fn still_serving_wait(m: &Member<'_>, stage: Stage, until: &str) -> Waiting {
    let message = format!("{} is terminating and will keep serving {until}", m.pod.name);
    Waiting { shard: Some(m.pod.shard), stage, message }
}
