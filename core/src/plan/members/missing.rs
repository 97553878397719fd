//! Creates missing members, so that every desired shard has its primary and replicas.
//!
//! Pod names are deterministic, so creating a member twice yields one Pod. Names still in use are skipped.

use crate::model::{Advice, BlockReason, Blocked, Phase, Plan, Reason, Shard, SpecSource, Stage, Waiting};
use crate::plan::analysis::layout_check::target_shard_count;
use crate::plan::analysis::members;
use crate::plan::analysis::replacement_backoff;
use crate::plan::analysis::shards::{count_shards_with_slots, has_slots};
use crate::plan::members::new_member::{create_step, is_template_too_small};
use crate::view::{ClusterView, Member};

pub(crate) fn create_missing_members(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if v.snapshot.desired.deleting {
        return plan;
    }
    let target_shards = target_shard_count(v);
    // Create every shard's first member, then every shard's second member, and so on, so that each
    // round is spread evenly across the workers.
    for round in 0..v.snapshot.desired.copies() {
        for shard in (0..shards_that_get_pods(v))
            .map(Shard)
            .filter(|s| round < copies_to_maintain(v, *s, target_shards))
        {
            let current_count = members::expected_members(v, shard).count() + count_in_backoff(v, shard);
            if current_count <= round {
                let (reason, note) = creation_reason(v, shard);
                plan.steps.extend(create_step(v, shard, round - current_count, reason, note));
            }
        }
    }
    if v.snapshot.desired.source == SpecSource::PreviousTemplate {
        let message = "Repairing with the previous Pod template, because Pods with the new one do not start";
        plan.wait(None, Stage::AddingPods, message.to_owned());
        plan.blocked.extend(v.snapshot.desired.shards().find_map(|shard| outgrown_template(v, shard)));
    }
    let missing_count = plan.steps.len();
    if missing_count > 0 {
        let message = format!("Missing Pods: {missing_count}");
        plan.wait(None, Stage::AddingPods, message);
    }
    if v.snapshot.recorded.formation_complete {
        plan.waiting.extend(v.all_members().filter_map(wait_for_member));
    }
    plan
}

/// Reports a shard that needs a Pod, but has outgrown the earlier template.
fn outgrown_template(v: &ClusterView<'_>, shard: Shard) -> Option<Blocked> {
    let remaining = members::expected_members(v, shard).filter(|m| v.replacement_reason(m).is_none());
    (remaining.count() < v.snapshot.desired.copies() && is_template_too_small(v, shard)).then(|| {
        let problem = format!(
            "Shard {shard} has outgrown its previous Pods, and Pods with the new template do not start"
        );
        let next = "raise the quota or add a worker for them, or correct the spec but keep its memory limit";
        Blocked::new(BlockReason::WouldNotFit, Some(shard), Advice::new(problem, next))
    })
}

/// Reports a Pod that has not started or is unresponsive. The cluster is not settled until its node
/// responds.
fn wait_for_member(m: &Member<'_>) -> Option<Waiting> {
    let message = match m.pod.phase {
        _ if m.pod.terminating => return None,
        Phase::Pending => m.pod.describe_wait(),
        Phase::Running if m.node().is_none() => format!("{} is not responding", m.pod.name),
        Phase::Running | Phase::Finished { .. } => return None,
    };
    Some(Waiting { shard: Some(m.pod.shard), stage: Stage::AddingPods, message })
}

/// Counts the exited Pods whose replacement is in backoff. They count as members until the backoff expires, so
/// that no Pod is created for them yet.
fn count_in_backoff(v: &ClusterView<'_>, shard: Shard) -> usize {
    v.members(shard)
        .iter()
        .filter(|m| !m.pod.terminating && replacement_backoff::delays_next_pod(v, m))
        .count()
}

/// Returns the number of shards that may get Pods. Shards with higher ordinals get none.
fn shards_that_get_pods(v: &ClusterView<'_>) -> u16 {
    if v.snapshot.recorded.formation_complete {
        count_shards_with_slots(v).max(v.snapshot.desired.shards)
    } else {
        v.snapshot.desired.shards
    }
}

/// Returns how many copies to maintain for the shard. A shard that is being removed but still has slots needs only
/// one member. If all its copies are lost, a new member is created to take over those slots.
fn copies_to_maintain(v: &ClusterView<'_>, shard: Shard, target_shards: u16) -> usize {
    match shard {
        s if s.0 < target_shards => v.snapshot.desired.copies(),
        s if v.snapshot.recorded.formation_complete && has_slots(v, s) => 1,
        _ => 0,
    }
}

fn creation_reason(v: &ClusterView<'_>, shard: Shard) -> (Reason, String) {
    if v.snapshot.recorded.formation_complete {
        (Reason::Capacity, format!("shard {shard} has too few members"))
    } else {
        (Reason::Form, format!("member of shard {shard}"))
    }
}
