//! Terminating members: a stopping member continues to serve until its shard is complete without
//! it.
//!
//! The preStop hook holds a deleted or evicted Pod, which still serves. The member no longer counts
//! as staying, so that its replacement is created at once. Its role moves to a replica that stays,
//! and when enough other copies are in sync the member may end. The grace period of the Pod limits
//! the delay, so that no disruption budget applies here.

use crate::model::step::DeletionPrecondition;
use crate::model::{
    NodeId, NodeReport, NodeStep, Phase, Plan, Proposal, Reason, Role, Slots, Stage, Waiting,
};
use crate::plan::analysis::connections::{is_still_redirecting, is_still_routed_to};
use crate::plan::analysis::failover_candidates::last_resort_candidates;
use crate::plan::analysis::members::holds_obsolete_data;
use crate::plan::analysis::shards::has_slots;
use crate::plan::placement::successor::successor;
use crate::plan::steps::hand_over::hand_over_step;
use crate::view::{ClusterView, Member};

/// Milliseconds before the end of its grace period from which a primary also hands over to a
/// replica that clients cannot reach. The preStop hook gives up after half of them.
const LAST_RESORT_MS: i64 = 30_000;

pub(crate) fn release_terminating_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let held = v.all_members().filter(|m| m.is_stopping() && m.pod.phase == Phase::Running);
    let answering = held.filter_map(|m| m.node().map(|n| (m, n)));
    for (m, node) in answering.filter(|(m, n)| !n.is_released(&m.pod.uid)) {
        if v.snapshot.desired.deleting {
            plan.steps.extend(release_step(m, None, "the cluster is being deleted"));
            continue;
        }
        let holds_nothing = node.slots().is_empty() && node.keys == 0;
        match &node.role {
            _ if is_still_redirecting(v, node) || (has_time(v, m) && is_still_routed_to(v, m, node)) => {
                plan.waiting.push(keeps_serving(m, Stage::RemovingPods, "until its clients have moved"));
            }
            // Before the formation is complete, nothing waits for the member, whichever node it
            // replicates from: that one may be missing.
            _ if holds_nothing
                && (m.link().is_none()
                    || !v.snapshot.recorded.formation_complete
                    || !has_slots(v, m.pod.shard)) =>
            {
                plan.steps.extend(release_step(m, Some(DeletionPrecondition::Empty), "it has no data"));
            }
            _ if is_isolated_duplicate_owner(v, node) => {
                let note = "it is isolated and has no keys, and other nodes own its slots";
                plan.steps.extend(release_step(m, Some(DeletionPrecondition::Isolated), note));
            }
            _ if holds_obsolete_data(v, m) => {
                plan.steps.extend(release_step(
                    m,
                    Some(DeletionPrecondition::Obsolete),
                    "its keys belong to other nodes",
                ));
            }
            Role::Primary { .. } => hand_over_stopping_primary(v, m, &mut plan),
            Role::Replica { of, .. } => release_stopping_replica(v, m, of, &mut plan),
        }
    }
    plan
}

/// Whether the node was given slots and then cut off during the formation, and the slots were given
/// to another node.
fn is_isolated_duplicate_owner(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let others = v.responding().map(|(_, n)| n).filter(|n| n.id != node.id);
    node.is_isolated()
        && node.keys == 0
        && node.slots().minus(&others.fold(Slots::none(), |all, n| all.or(n.slots()))).is_empty()
}

fn has_time(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.pod.grace_ends.is_some_and(|end| end.since(v.snapshot.now) > LAST_RESORT_MS)
}

/// Lets a stopping primary hand over first, to a replica that stays.
fn hand_over_stopping_primary<'a>(v: &ClusterView<'a>, m: &Member<'a>, plan: &mut Plan) {
    let leads = v.primary(m.pod.shard).is_some_and(|(p, _)| p.pod.uid == m.pod.uid);
    let candidate = if has_time(v, m) {
        successor(v, m)
    } else {
        last_resort_candidates(v, m.pod.shard).first().copied()
    };
    match candidate.filter(|_| leads) {
        Some(to) => plan.steps.extend(hand_over_step(m, to, Reason::Repair, "the primary is terminating")),
        None => plan.waiting.push(keeps_serving(m, Stage::Syncing, "until a replica can take over")),
    }
}

/// Lets a stopping replica end when the shard that it replicates has its copies without it. After
/// an accident this may be another shard than its own. While that shard has no primary, the replica
/// may be the one that is elected.
fn release_stopping_replica(v: &ClusterView<'_>, m: &Member<'_>, of: &NodeId, plan: &mut Plan) {
    let leads = |p: &&Member<'_>| v.primary(p.pod.shard).is_some_and(|(_, n)| n.id == *of);
    let Some(shard) = v.by_id(of).filter(leads).map(|p| p.pod.shard) else {
        plan.waiting.push(keeps_serving(m, Stage::Electing, "until it replicates from its primary"));
        return;
    };
    // Do this even while the replica itself is out of sync: a primary that has just handed over is
    // out of sync for a moment.
    let wanted = v.snapshot.desired.replicas;
    if v.synced_replicas(shard).len() >= usize::from(wanted) {
        let only_if = DeletionPrecondition::Replaced { others: wanted };
        plan.steps.extend(release_step(
            m,
            Some(only_if),
            "terminating, and its shard is complete without it",
        ));
    } else {
        plan.waiting.push(keeps_serving(m, Stage::Syncing, "until another copy is in sync"));
    }
}

fn release_step(m: &Member<'_>, only_if: Option<DeletionPrecondition>, note: &str) -> Option<Proposal> {
    Some(Proposal::new(NodeStep::AllowTermination { on: m.target()?, only_if }, Reason::Evacuate, note))
}

fn keeps_serving(m: &Member<'_>, stage: Stage, until: &str) -> Waiting {
    let message = format!("{} is terminating and keeps serving {until}", m.pod.name);
    Waiting { shard: Some(m.pod.shard), stage, message }
}
