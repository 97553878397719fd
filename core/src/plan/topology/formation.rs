//! Formation: assigns slots and unique epochs to isolated nodes, after `status.formed` is written.
//!
//! Nothing is assigned until every running Pod has responded, and slots are assigned only if all nodes are
//! empty. The rule resumes where an earlier pass or another operator process left off, and keeps existing
//! assignments.

use crate::model::quantity::format_count;
use crate::model::{
    Advice, ApiStep, BlockReason, Blocked, NodeStep, Observed, Phase, Plan, Proposal, Reason, Slots, Stage,
    Target, Waiting,
};
use crate::plan::analysis::formation::{
    START_TIMEOUT, all_nodes_respond, forming_nodes, is_complete, unresponsive_stopping_member,
};
use crate::plan::analysis::initial_primaries::initial_primaries;
use crate::view::{ClusterView, Member};

pub(crate) fn form_cluster(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if v.snapshot.recorded.formation_complete {
        // Gossip takes up to a second to propagate a role change to every node.
        if !is_complete(v) {
            let message = "Waiting until all nodes agree on the topology".to_owned();
            plan.wait(None, Stage::Agreeing, message);
        }
        return plan;
    }
    if !all_nodes_respond(v) {
        let responding = forming_nodes(v).count();
        let desired = v.snapshot.desired.members();
        let slow = v.all_members().find(|m| m.pod.is_starting(v.snapshot.now) && m.pod.problem.is_some());
        let message = match (unresponsive_stopping_member(v), slow) {
            (Some(m), _) => format!("{} is terminating and may own slots, but is not responding", m.pod.name),
            (None, Some(m)) => {
                format!("{responding} of {desired} nodes are responding; {}", m.pod.describe_wait())
            }
            (None, None) => format!("{responding} of {desired} nodes are responding"),
        };
        plan.wait(None, Stage::AddingPods, message);
        plan.blocked.extend(v.all_members().filter_map(|m| unreachable_member_problem(v, m)));
        return plan;
    }
    let unowned = Slots::all().minus(v.owned_slots());
    // A node that has outlived its Pod still owns its slots until it fails over or exits.
    let podless = v.snapshot.valkey.podless_nodes.values().filter_map(Observed::reported);
    let assignable = podless.fold(unowned.clone(), |remaining, n| remaining.minus(n.slots()));
    if !v.snapshot.recorded.formation_started {
        plan.steps.push(Proposal::new(ApiStep::MarkFormed, Reason::Form, "slots are about to be assigned"));
        return plan;
    }
    if !assignable.is_empty() {
        match not_empty_problem(v) {
            Some(blocked) => plan.blocked.push(blocked),
            None => plan.steps.extend(assign_slots(v, &assignable)),
        }
    }
    plan.steps.extend(assign_epochs(v));
    plan.waiting.push(formation_progress(v, &unowned));
    plan
}

/// Returns a problem for a running but unresponsive member. It blocks formation because it may hold
/// data.
fn unreachable_member_problem(v: &ClusterView<'_>, m: &Member<'_>) -> Option<Blocked> {
    let Observed::Unreachable(failure) = m.observed else { return None };
    let is_overdue = v.snapshot.now.duration_since(m.pod.created) > START_TIMEOUT;
    (m.pod.phase == Phase::Running && is_overdue).then(|| {
        let problem = format!("{} is running but not responding ({failure})", m.pod.name);
        let advice = Advice::new(problem, "check its log, or delete the Pod to replace it").joined_by(": ");
        Blocked::new(BlockReason::Unseen, Some(m.pod.shard), advice)
    })
}

/// Returns a problem if any member holds keys. Slots are assigned only while all members are empty.
fn not_empty_problem(v: &ClusterView<'_>) -> Option<Blocked> {
    v.responding().find(|(_, n)| n.keys > 0).map(|(m, n)| {
        let keys = format_count(n.keys, "key");
        let problem = format!("{} already has {keys}, so slots cannot be assigned", m.pod.name);
        let advice = Advice::new(problem, "delete the Pod if the data can be discarded").joined_by(". ");
        Blocked::new(BlockReason::NotEmpty, Some(m.pod.shard), advice)
    })
}

/// Assigns an even share to each primary that has no slots. Leftover slots go to the primary with the
/// fewest.
fn assign_slots(v: &ClusterView<'_>, unowned: &Slots) -> Vec<Proposal> {
    let primaries = initial_primaries(v);
    let mut remaining = unowned.clone();
    let mut assignments: Vec<(Target, Slots)> = Vec::new();
    for (shard, member) in &primaries {
        let empty = member.node().is_some_and(|n| n.slots().is_empty());
        let share = Slots::share(shard.0, v.snapshot.desired.shards).and(&remaining);
        if let Some(on) = member.target().filter(|_| empty && !share.is_empty()) {
            remaining = remaining.minus(&share);
            assignments.push((on, share));
        }
    }
    let has_all_primaries = primaries.len() == usize::from(v.snapshot.desired.shards);
    let smallest_primary = primaries.values().min_by_key(|m| m.node().map_or(0, |n| n.slots().len()));
    if let Some(on) = smallest_primary
        .and_then(|m| m.target())
        .filter(|_| has_all_primaries && !remaining.is_empty() && assignments.is_empty())
    {
        assignments.push((on, remaining));
    }
    assignments
        .into_iter()
        .map(|(on, slots)| {
            let note = format!("primary of shard {}", on.shard);
            Proposal::new(NodeStep::AssignSlots { on, slots }, Reason::Form, note)
        })
        .collect()
}

/// Assigns unique epochs while the nodes know no peers. Replicas get one, too; otherwise they all have epoch 0,
/// and Valkey takes seconds to resolve the collisions.
///
/// New epochs exceed all known epochs, so a dead node's replacement takes over its slots in every peer list.
/// Primaries get the highest epochs: a replica's messages carry its primary's epoch, and other nodes discard them
/// as stale if the replica's own epoch was higher (see [`super::bump_epoch`]).
fn assign_epochs(v: &ClusterView<'_>) -> Vec<Proposal> {
    let listed = v.peer_lists().lines().map(|(_, p)| p.epoch);
    let known = listed.chain(v.responding().map(|(_, n)| n.epoch));
    let mut without_epoch: Vec<_> =
        forming_nodes(v).filter(|(_, n)| n.is_isolated() && n.epoch == 0).collect();
    let primaries = initial_primaries(v);
    without_epoch.sort_by_key(|(m, _)| {
        primaries.get(&m.pod.shard).is_some_and(|primary| primary.pod.uid == m.pod.uid)
    });
    let unused_epochs = known.max().unwrap_or(0).saturating_add(1)..;
    let to_step = |(on, epoch)| {
        Proposal::new(NodeStep::SetEpoch { on, epoch }, Reason::Form, "each node needs a unique epoch")
    };
    without_epoch.iter().filter_map(|(m, _)| m.target()).zip(unused_epochs).map(to_step).collect()
}

fn formation_progress(v: &ClusterView<'_>, unowned: &Slots) -> Waiting {
    let (stage, message) = if unowned.is_empty() {
        let ok = forming_nodes(v).filter(|(_, n)| n.state_ok).count();
        (Stage::Agreeing, format!("{ok} of {} nodes report the cluster as ok", v.snapshot.desired.members()))
    } else {
        (Stage::AssigningSlots, format!("{} of 16384 slots are assigned", v.owned_slots().len()))
    };
    Waiting { shard: None, stage, message }
}
