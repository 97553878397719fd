//! Deletes Pods that hold no data: exited Pods, and empty ones that are outdated or blocking a drain.
//!
//! An exited Pod is kept until it has a replacement, while it is needed as proof of its node's death, while it
//! shows why new Pods keep failing, and until its crash report has been read.

use crate::model::crash::CrashLog;
use crate::model::step::DeletionPrecondition;
use crate::model::{ApiStep, BlockReason, NodeId, Observed, Phase, Plan, Proposal, Reason, Shard, Stage};
use crate::plan::analysis::liveness;
use crate::plan::analysis::members::{expected_members, reason_to_recreate};
use crate::plan::analysis::modules::missing_module_problem;
use crate::plan::analysis::replacement_backoff;
use crate::view::{ClusterView, Member};

pub(crate) fn delete_finished_pods(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let evidence_pods = liveness::pods_needed_as_evidence(v);
    for m in v.all_members().filter(|m| !m.pod.terminating) {
        match m.pod.phase {
            Phase::Finished { .. } if is_still_needed(v, m) => report_failure(v, m, &mut plan),
            // A Pod that proves a node's death is kept until that evidence has been used.
            Phase::Finished { .. } if evidence_pods.contains(&m.pod.uid) => {}
            Phase::Finished { .. } if m.pod.crash_log == CrashLog::Reading => {
                let message = format!("Reading the crash report of {}", m.pod.name);
                plan.wait(Some(m.pod.shard), Stage::RemovingPods, message);
            }
            Phase::Finished { .. } => {
                let suffix = problem_suffix(m);
                let note = format!("its container has exited{suffix}");
                plan.steps.push(delete_step(m, DeletionPrecondition::NotRunning, &note));
            }
            Phase::Pending if v.snapshot.is_outdated(m.pod) => {
                let note = "it has an outdated spec and never started";
                plan.steps.push(delete_step(m, DeletionPrecondition::NotRunning, note));
            }
            Phase::Pending => {}
            Phase::Running => recreate_if_empty(v, m, &mut plan),
        }
    }
    if !v.snapshot.recorded.formation_complete && v.responding().all(|(_, n)| n.keys == 0) {
        plan.steps
            .extend(v.snapshot.desired.shards().filter_map(|shard| delete_unusable_replica_step(v, shard)));
    }
    plan
}

/// Deletes a running member that must be replaced and has no data to preserve.
fn recreate_if_empty(v: &ClusterView<'_>, m: &Member<'_>, plan: &mut Plan) {
    let is_outdated = v.snapshot.is_outdated(m.pod);
    if is_outdated && m.is_unused() {
        let note = "it has an outdated spec and never joined";
        plan.steps.push(delete_step(m, DeletionPrecondition::Unused, note));
    } else if let Some(why) = reason_to_recreate(v, m) {
        plan.steps.push(delete_step(m, DeletionPrecondition::Empty, why));
    } else if is_outdated && !v.snapshot.recorded.formation_complete && m.node().is_none() {
        let message = format!("{} has an outdated spec and is not responding yet", m.pod.name);
        plan.wait(Some(m.pod.shard), Stage::AddingPods, message);
    }
}

/// Returns a step that deletes a replica whose primary died during formation, since it cannot be
/// assigned slots.
///
/// If the shard has no primary and all its members are such replicas, one is deleted, so that a new Pod can become
/// the primary. If the shard already has a new primary, a replica that does not know it is deleted: the operator
/// cannot introduce the two with `CLUSTER MEET` while the replica still lists the dead primary's slots.
fn delete_unusable_replica_step(v: &ClusterView<'_>, shard: Shard) -> Option<Proposal> {
    let members: Vec<_> = v.staying(shard).collect();
    let mut orphans: Vec<_> = members.iter().filter(|m| follows_dead_primary(v, m)).collect();
    if let Some((_, owner)) = v.primary(shard) {
        orphans.retain(|m| is_isolated_from(v, m, &owner.id));
    } else if members.len() < v.snapshot.desired.copies() || orphans.len() < members.len() {
        return None;
    }
    let last = orphans.into_iter().max_by_key(|m| m.pod.index)?;
    Some(delete_step(
        last,
        DeletionPrecondition::Empty,
        "its primary died before the cluster was formed, and it has no data",
    ))
}

fn follows_dead_primary(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Some((primary, _)) = m.link() else { return false };
    let runs_without_pod =
        matches!(v.snapshot.valkey.podless_nodes.get(primary), Some(Observed::Reported(_)));
    v.by_id(primary).is_none() && !runs_without_pod
}

/// Whether this replica of a dead primary is cut off from the cluster: it does not list `owner`, the shard's new
/// primary, and the only nodes that still list the dead primary are its own replicas.
fn is_isolated_from(v: &ClusterView<'_>, m: &Member<'_>, owner: &NodeId) -> bool {
    let (Some(node), Some((dead, _))) = (m.node(), m.link()) else { return false };
    if node.peers.contains_key(owner) {
        return false;
    }
    let mut nodes_listing_primary = v.responding().filter(|(_, other)| other.peers.contains_key(dead));
    nodes_listing_primary.all(|(other, _)| other.link().is_some_and(|(primary, _)| primary == dead))
}

/// Whether an exited Pod is kept: until its replacement exists, or while it explains a failure.
fn is_still_needed(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let awaits_replacement = v.snapshot.desired.wants(m.pod.shard) && !has_all_members(v, m.pod.shard);
    awaits_replacement || replacement_backoff::is_kept_for_diagnosis(v, m)
}

fn has_all_members(v: &ClusterView<'_>, shard: Shard) -> bool {
    expected_members(v, shard).count() >= v.snapshot.desired.copies()
}

/// Reports why an exited Pod failed, and the backoff before its replacement.
fn report_failure(v: &ClusterView<'_>, m: &Member<'_>, plan: &mut Plan) {
    let shard = m.pod.shard;
    let failures = replacement_backoff::failures_in_a_row(v, m);
    if failures > 0 && replacement_backoff::is_last_failure(v, m) {
        if let Some(problem) = missing_module_problem(v, m) {
            plan.blocked.push(problem);
        } else if failures > 1 {
            let description = replacement_backoff::failure_description(m);
            let suffix = problem_suffix(m);
            let message = format!("{} {}, {failures} times in a row{suffix}", m.pod.name, description);
            plan.block(BlockReason::CrashLoop, Some(shard), message);
        }
    }
    let is_replaced = has_all_members(v, shard) && replacement_backoff::replacement_of(v, m).is_some();
    if replacement_backoff::delays_next_pod(v, m) && !is_replaced {
        let seconds = replacement_backoff::backoff_ms(v, m) / 1000;
        let message = format!("{} will be replaced {} s after it exited", m.pod.name, seconds);
        plan.wait(Some(shard), Stage::AddingPods, message);
    }
}

/// Returns the Pod's problem, formatted to be appended to a message.
fn problem_suffix(m: &Member<'_>) -> String {
    match &m.pod.problem {
        Some(problem) if problem.message.is_empty() => format!(": {}", problem.reason),
        Some(problem) => format!(": {} {}", problem.reason, problem.message),
        None => String::new(),
    }
}

fn delete_step(m: &Member<'_>, only_if: DeletionPrecondition, note: &str) -> Proposal {
    Proposal::new(ApiStep::DeletePod { pod: m.pod.reference(), only_if }, Reason::Repair, note)
}
