//! Replaces members that are outdated or on a draining worker: each leaves after its replacement is
//! in sync. An upgrade, a change of resources and the draining of a worker are the same process.
//!
//! The shard gets one member more than it needs: a new Pod, or one that was prestarted. Once that
//! is in sync, the rule for surplus members removes a replica that needs replacement. The primary
//! hands over at one of these moments:
//!
//! - when no other member needs replacement and the additional member still exists, because all
//!   other members then have to reconnect to the new primary (see
//!   docs/contribute/design/member-replacement.md);
//! - earlier, if all copies would share a worker otherwise;
//! - at once, if its worker is draining.

use crate::model::{
    BlockReason, Blocked, NodeStep, PlacementConstraints, Plan, Proposal, Reason, Shard, Stage,
};
use crate::plan::analysis::closed_shards::closed_shards;
use crate::plan::analysis::purge;
use crate::plan::analysis::replacement_backoff;
use crate::plan::analysis::slot_ownership::has_unreadable_keys;
use crate::plan::analysis::{members, modules, prestarted, shards};
use crate::plan::members::new_member;
use crate::plan::members::removal_order::{copies_without_replacement, successor_of_primary};
use crate::plan::placement::unschedulable;
use crate::plan::steps::hand_over::hand_over_step;
use crate::view::{ClusterView, Member};

pub(crate) fn replace_outdated_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete || v.snapshot.desired.deleting {
        return plan;
    }
    // Report a memory limit that is refused. The members are otherwise as they should be.
    plan.blocked.extend(
        v.snapshot
            .desired
            .template
            .limit_refused
            .clone()
            .map(|message| Blocked::new(BlockReason::WouldNotFit, None, message)),
    );
    let closed = closed_shards(v);
    let mut todo: Vec<(Reason, Shard)> = v
        .shards()
        .filter(|(shard, _)| shards::has_slots(v, *shard))
        .filter_map(|(shard, _)| Some((most_urgent_reason(v, shard)?, shard)))
        .filter(|(why, shard)| closed.contains(shard) || is_worth_replacing(v, *shard, *why))
        // Draining and better placement do not depend on the change that waits for a purge.
        .filter(|(why, _)| *why != Reason::Upgrade || !purge::is_purge_pending(v))
        .collect();
    // A draining worker cannot wait. An outdated member can, and a better place can wait even
    // longer. Closed shards may need their new Pods before they can be loaded.
    todo.sort_by_key(|(why, shard)| {
        (*why != Reason::Evacuate, *why == Reason::Placement, !closed.contains(shard), *shard)
    });
    let on_trial =
        replacement_backoff::first_failing_shard(v).filter(|shard| todo.contains(&(Reason::Upgrade, *shard)));
    let has_prestarted = v.all_members().any(Member::is_prestarted);
    let mut is_start_awaited = false;
    for (why, shard) in todo {
        // A change whose new Pods fail is tried in one shard only.
        let tried_elsewhere = why == Reason::Upgrade && on_trial.is_some_and(|first| first != shard);
        if !replace_in_shard(v, shard, why, &mut plan) || tried_elsewhere {
            continue;
        }
        // Prestarted Pods are used up first, because there may be no room for another Pod. Later
        // shards wait for one that is still starting, so that one shard is upgraded after another.
        if why != Reason::Upgrade || !has_prestarted {
            add_replacement(v, shard, why, &mut plan);
        } else if let Some(next) = prestarted::prestarted_in(v, shard).first() {
            is_start_awaited = is_start_awaited || !prestarted::can_join(v, next);
            plan.steps.extend(join_step(next).filter(|_| !is_start_awaited));
        }
    }
    plan
}

/// Returns why members of the shard are to be replaced; of several reasons the more urgent one.
fn most_urgent_reason(v: &ClusterView<'_>, shard: Shard) -> Option<Reason> {
    let mut reasons =
        v.staying(shard).filter(|m| !members::is_leaving(m)).filter_map(|m| v.replacement_reason(m));
    let first = reasons.next()?;
    Some(if reasons.chain([first]).any(|w| w == Reason::Evacuate) { Reason::Evacuate } else { first })
}

/// Whether members of the shard are replaced for this reason. A shard that is being removed gets a
/// new member only if its slots cannot move without one, or if a drain waits for its last copy.
fn is_worth_replacing(v: &ClusterView<'_>, shard: Shard, why: Reason) -> bool {
    v.snapshot.desired.wants(shard) || why == Reason::Evacuate || has_unreadable_keys(v, shard)
}

/// Hands over if that is due, and returns whether the shard is ready for its next replacement.
fn replace_in_shard(v: &ClusterView<'_>, shard: Shard, why: Reason, plan: &mut Plan) -> bool {
    let Some((primary, _)) = v.primary(shard) else { return false };
    if let Some(candidate) = successor_of_primary(v, shard, primary) {
        let note = replacement_note(why, &format!("{} is the primary of shard {shard}", primary.pod.name));
        plan.wait(
            Some(shard),
            Stage::HandingOver,
            format!("Planned failover of shard {shard} from {} to {}", primary.pod.name, candidate.pod.name),
        );
        plan.steps.extend(hand_over_step(primary, candidate, why, note));
        return false;
    }

    let (have, wanted) = (remaining_members(v, shard).count(), copies_without_replacement(v, shard));
    let unfit = remaining_members(v, shard).filter(|m| v.replacement_reason(m).is_some()).count();
    let what = modules::indexing_wait(v, shard)
        .unwrap_or_else(|| format!("Replacing {unfit} of {have} members of shard {shard}"));
    let stage = if have > wanted { Stage::Syncing } else { Stage::AddingPods };
    plan.wait(Some(shard), stage, replacement_note(why, &what));
    // A shard that lacks a copy gets that first. After a failed replacement the next one is
    // delayed.
    let waits = || v.members(shard).iter().any(|m| replacement_backoff::delays_next_pod(v, m));
    have == wanted && v.synced_replicas(shard).len() + 1 >= wanted && !waits()
}

/// Returns the members that are not being removed. A retired member that needs no replacement after
/// all is among them: the spec has changed back.
fn remaining_members<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> impl Iterator<Item = &'v Member<'a>> {
    members::expected_members(v, shard)
        .filter(|m| !members::is_leaving(m) || v.replacement_reason(m).is_none())
}

fn add_replacement(v: &ClusterView<'_>, shard: Shard, why: Reason, plan: &mut Plan) {
    if !v.snapshot.has_schedulable_worker() {
        plan.blocked.push(unschedulable::no_worker_problem(v, shard, &PlacementConstraints::default()));
        return;
    }
    let note = replacement_note(why, "create the replacement first");
    if let Some(step) = new_member::create_step(v, shard, 0, why, note) {
        plan.steps.push(step);
    } else {
        let message =
            format!("The next Pod of shard {shard} waits until clients from outside could reach it");
        plan.wait(Some(shard), Stage::AddingPods, message);
    }
}

/// Returns the step after which a prestarted Pod joins like any new member.
fn join_step(m: &Member<'_>) -> Option<Proposal> {
    let note = replacement_note(Reason::Upgrade, "it is the turn of the prestarted replacement");
    Some(Proposal::new(NodeStep::EnableReplication { on: m.target()? }, Reason::Upgrade, note))
}

fn replacement_note(why: Reason, what: &str) -> String {
    let because = match why {
        Reason::Evacuate => "its worker is draining",
        Reason::Placement => "to improve the spread",
        _ => "the spec has changed",
    };
    format!("{what}: {because}")
}
