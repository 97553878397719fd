//! Replaces members that are outdated, fragmented, on a draining worker or different from their primary: each leaves
//! after its replacement is in sync. Rolling updates, compactions, drains and repairs use the same process.
//!
//! The shard gets one member more than it needs: a new Pod, or a prestarted one. Once that is in sync, the rule for
//! surplus members removes a replica that needs replacement. The primary hands over at one of these moments:
//!
//! - when no other member needs replacement and the additional member still exists, because all
//!   other members then have to reconnect to the new primary (see
//!   docs/contribute/design/member-replacement.md);
//! - earlier, if all copies would share a worker otherwise, or so that it can redirect its clients to the new
//!   primary while the replicas are being replaced;
//! - immediately, if its worker is draining.

use crate::model::{BlockReason, Blocked, PlacementConstraints, Plan, Reason, Shard, Stage};
use crate::plan::analysis::addresses::reach;
use crate::plan::analysis::closed_shards::closed_shards;
use crate::plan::analysis::purge;
use crate::plan::analysis::replacement_backoff;
use crate::plan::analysis::slot_ownership::has_unreadable_keys;
use crate::plan::analysis::{lag, members, modules, prestarted, shards};
use crate::plan::members::new_member;
use crate::plan::members::removal_order::{copies_without_replacement, primary_successor};
use crate::plan::placement::unschedulable;
use crate::plan::steps::hand_over::hand_over_step;
use crate::plan::steps::join::plan_join;
use crate::view::{ClusterView, Member};

pub(crate) fn replace_outdated_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete || v.snapshot.desired.deleting {
        return plan;
    }
    // Report a rejected memory limit. It does not make any member outdated.
    if let Some(refusal) = &v.snapshot.desired.memory_limit_refusal {
        plan.blocked.push(Blocked::new(BlockReason::WouldNotFit, None, refusal.clone()));
    }
    let queue = replacement_queue(v);
    // A change whose new Pods fail is tried in one shard only.
    let trial_shard = replacement_backoff::first_failing_shard(v)
        .filter(|shard| queue.contains(&(Reason::Upgrade, *shard)));
    let has_prestarted_pods = v.all_members().any(Member::is_prestarted);
    let mut turn = PrestartJoinTurn::Free;
    for (reason, shard) in queue {
        let Some((primary, _)) = v.primary(shard) else { continue };
        if let Some(successor) = primary_successor(v, shard, primary) {
            hand_over(v, primary, successor, reason, &mut plan);
            continue;
        }
        report_progress(v, shard, reason, &mut plan);
        if !is_ready_for_replacement(v, shard) {
            continue;
        }
        match reason {
            Reason::Upgrade if trial_shard.is_some_and(|trial| trial != shard) => {}
            // Prestarted Pods are used first, because there may be no capacity for another Pod.
            Reason::Upgrade if has_prestarted_pods => join_prestarted(v, shard, &mut turn, &mut plan),
            _ => add_replacement(v, shard, reason, &mut plan),
        }
    }
    plan
}

/// Returns the shards that have members to replace, each with its reason, most urgent first.
fn replacement_queue(v: &ClusterView<'_>) -> Vec<(Reason, Shard)> {
    let closed = closed_shards(v);
    let mut queue = Vec::new();
    for (shard, _) in v.shards() {
        if !shards::has_slots(v, shard) {
            continue;
        }
        let Some(reason) = most_urgent_reason(v, shard) else { continue };
        if !closed.contains(&shard) && !is_worth_replacing(v, shard, reason) {
            continue;
        }
        // A spec change waits until `spec.purgeKeysOnRebalance` has deleted the keys. It also waits for
        // in-place Pod resizes, which give the primary the memory to fork for the replacement's full sync.
        let is_resizing = v.staying(shard).any(|m| v.snapshot.is_resizing(m.pod));
        if reason == Reason::Upgrade && (is_resizing || purge::is_purge_pending(v)) {
            continue;
        }
        queue.push((reason, shard));
    }
    queue.sort_by_key(|&(reason, shard)| QueuePosition {
        urgency: Urgency::of(reason),
        is_open: !closed.contains(&shard),
        lets_later_shards_go_first: reason == Reason::Upgrade && lets_later_shards_go_first(v, shard),
        shard,
    });
    queue
}

/// The sort key of the replacement queue. Fields are compared in order, and the lowest goes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct QueuePosition {
    urgency: Urgency,
    /// Closed shards go first, because they may need their new Pods before they can be loaded.
    is_open: bool,
    lets_later_shards_go_first: bool,
    shard: Shard,
}

/// Whether only the primary is left to replace, and it has to wait: its replacement is still starting,
/// or clients cannot reach a successor yet. The shard is fully replicated in the meantime, so a later
/// shard's prestarted Pod joins first.
fn lets_later_shards_go_first(v: &ClusterView<'_>, shard: Shard) -> bool {
    let Some(next) = prestarted::prestarted_in(v, shard).first().copied() else { return false };
    let replicas = v.synced_replicas(shard);
    if replicas.is_empty() || replicas.iter().any(|m| v.replacement_reason(m).is_some()) {
        return false;
    }
    next.node().is_none() || !replicas.iter().any(|m| reach::can_take_clients(v, m))
}

/// Reasons to replace a member, most urgent first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Drain,
    Fragmented,
    Outdated,
    Placement,
}

impl Urgency {
    fn of(reason: Reason) -> Self {
        match reason {
            Reason::Evacuate => Self::Drain,
            Reason::Compact => Self::Fragmented,
            Reason::Placement => Self::Placement,
            _ => Self::Outdated,
        }
    }
}

/// Returns why members of the shard must be replaced: a drain or a compaction if there is one, otherwise the first
/// reason found.
fn most_urgent_reason(v: &ClusterView<'_>, shard: Shard) -> Option<Reason> {
    let reasons =
        v.staying(shard).filter(|m| !members::is_leaving(m)).filter_map(|m| v.replacement_reason(m));
    // Stuck replicas have their own rule.
    reasons
        .filter(|reason| *reason != Reason::Lagging)
        .min_by_key(|reason| Urgency::of(*reason).min(Urgency::Outdated))
}

/// Whether members of the shard are replaced for this reason. In a shard that is being removed, they are
/// replaced only for a drain, if they differ, or if the remaining primaries cannot read the shard's keys.
fn is_worth_replacing(v: &ClusterView<'_>, shard: Shard, reason: Reason) -> bool {
    v.snapshot.desired.wants(shard)
        || matches!(reason, Reason::Evacuate | Reason::Diverged)
        || has_unreadable_keys(v, shard)
}

fn hand_over(
    v: &ClusterView<'_>,
    primary: &Member<'_>,
    successor: &Member<'_>,
    reason: Reason,
    plan: &mut Plan,
) {
    let shard = primary.pod.shard;
    let message =
        format!("Planned failover of shard {shard} from {} to {}", primary.pod.name, successor.pod.name);
    plan.wait(Some(shard), Stage::HandingOver, message);
    let note = replacement_note(reason, &format!("{} is the primary of shard {shard}", primary.pod.name));
    plan.steps.extend(hand_over_step(v, primary, successor, reason, note));
}

fn report_progress(v: &ClusterView<'_>, shard: Shard, reason: Reason, plan: &mut Plan) {
    let total = remaining_members(v, shard).count();
    let to_replace = remaining_members(v, shard).filter(|m| v.replacement_reason(m).is_some()).count();
    let activity = modules::indexing_wait(v, shard)
        .unwrap_or_else(|| format!("Replacing {to_replace} of {total} members of shard {shard}"));
    let has_replacement = total > copies_without_replacement(v, shard);
    let stage = if has_replacement { Stage::Syncing } else { Stage::AddingPods };
    plan.wait(Some(shard), stage, replacement_note(reason, &activity));
}

/// Whether the next replacement may start: the shard has exactly its usual number of members, they
/// are connected, and no backoff is running after a failed replacement. Lag does not hold it up, because the change
/// may be the remedy.
fn is_ready_for_replacement(v: &ClusterView<'_>, shard: Shard) -> bool {
    let desired = copies_without_replacement(v, shard);
    let connected_copies = v.connected_replicas(shard).len() + 1;
    remaining_members(v, shard).count() == desired
        && connected_copies >= desired
        && !lag::is_replacement_delayed(v, shard)
        && !v.members(shard).iter().any(|m| replacement_backoff::delays_next_pod(v, m))
}

/// Returns the members that are not being removed. A retired member still counts if it no longer needs replacing
/// because the spec change was reverted.
fn remaining_members<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> impl Iterator<Item = &'v Member<'a>> {
    members::expected_members(v, shard)
        .filter(|m| !members::is_leaving(m) || v.replacement_reason(m).is_none())
}

fn add_replacement(v: &ClusterView<'_>, shard: Shard, reason: Reason, plan: &mut Plan) {
    if !v.snapshot.has_schedulable_worker() {
        plan.blocked.push(unschedulable::no_worker_problem(v, shard, &PlacementConstraints::default()));
        return;
    }
    let note = replacement_note(reason, "create the replacement first");
    if let Some(step) = new_member::create_step(v, shard, 0, reason, note) {
        plan.steps.push(step);
    } else if !new_member::is_template_too_small(v, shard) {
        let message = format!(
            "The next Pod for shard {shard} is on hold until external clients would be able to reach it"
        );
        plan.wait(Some(shard), Stage::AddingPods, message);
    }
}

/// Whether the next shard in the queue may let its prestarted Pod join.
#[derive(PartialEq, Eq)]
enum PrestartJoinTurn {
    Free,
    /// An earlier shard's Pod is still starting. Later shards wait, so that shards are updated in order.
    HeldByEarlierShard,
}

/// Lets the shard's next prestarted Pod join like any new member. If that Pod cannot join yet, sets `turn` so
/// that later shards wait.
fn join_prestarted(v: &ClusterView<'_>, shard: Shard, turn: &mut PrestartJoinTurn, plan: &mut Plan) {
    if *turn == PrestartJoinTurn::HeldByEarlierShard {
        return;
    }
    let Some(next) = prestarted::prestarted_in(v, shard).first().copied() else { return };
    if !prestarted::can_join(v, next) {
        *turn = PrestartJoinTurn::HeldByEarlierShard;
        return;
    }
    let note = replacement_note(Reason::Upgrade, "the prestarted replacement is next");
    plan_join(v, next, Reason::Upgrade, note, plan);
}

fn replacement_note(reason: Reason, activity: &str) -> String {
    let cause = match reason {
        Reason::Evacuate => "its worker is draining",
        Reason::Compact => "a fresh copy needs less memory",
        Reason::Diverged => "a replica differs from its primary",
        Reason::Placement => "to improve the spread",
        _ => "the spec has changed",
    };
    format!("{activity}: {cause}")
}
