//! Deletes Pods that hold nothing: ended ones, and empty ones that are outdated or in the way
//! of a drain.
//!
//! A failed Pod is kept as long as it explains why the next ones wait.

use crate::model::step::DeletionPrecondition;
use crate::model::{
    ApiStep, BlockReason, NodeId, NodeReport, Observed, Phase, Plan, Proposal, Reason, Shard, Stage,
};
use crate::plan::analysis::members::{expected_members, reason_to_recreate};
use crate::plan::analysis::missing_primaries;
use crate::plan::analysis::modules::missing_module_problem;
use crate::plan::analysis::replacement_backoff;
use crate::view::{ClusterView, Member};

pub(crate) fn delete_finished_pods(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let proofs = missing_primaries::pods_needed_as_evidence(v);
    for m in v.all_members().filter(|m| !m.pod.terminating) {
        let earlier = v.snapshot.is_outdated(m.pod);
        match m.pod.phase {
            Phase::Finished { .. } => handle_ended_pod(v, m, proofs.contains(&m.pod.uid), &mut plan),
            Phase::Pending if earlier => {
                plan.steps.push(delete_step(
                    m,
                    DeletionPrecondition::NotRunning,
                    "it has an outdated spec and never started",
                ));
            }
            Phase::Running if earlier && m.is_unused() => {
                plan.steps.push(delete_step(
                    m,
                    DeletionPrecondition::Unused,
                    "it has an outdated spec and never joined",
                ));
            }
            Phase::Running if let Some(why) = reason_to_recreate(v, m) => {
                plan.steps.push(delete_step(m, DeletionPrecondition::Empty, why));
            }
            Phase::Running
                if !v.snapshot.recorded.formation_complete
                    && earlier
                    && !matches!(m.observed, Observed::Reported(_)) =>
            {
                plan.wait(
                    Some(m.pod.shard),
                    Stage::AddingPods,
                    format!("{} has an outdated spec and is not responding yet", m.pod.name),
                );
            }
            Phase::Pending | Phase::Running => {}
        }
    }
    if !v.snapshot.recorded.formation_complete && v.responding().all(|(_, n)| n.keys == 0) {
        plan.steps.extend(v.snapshot.desired.shards().filter_map(|shard| unusable_replica(v, shard)));
    }
    plan
}

/// Returns the deletion of a replica whose primary died during the formation: it owns no slots and
/// cannot be given any.
///
/// It is deleted if its shard has only such replicas. It is also deleted if no node can introduce
/// the new owner to it, because it lists the slots of the dead one.
fn unusable_replica(v: &ClusterView<'_>, shard: Shard) -> Option<Proposal> {
    let members: Vec<_> = v.staying(shard).collect();
    let mut orphans: Vec<_> = members.iter().filter(|m| follows_dead_primary(v, m)).collect();
    let owner = v.primary(shard).map(|(_, n)| &n.id);
    if owner.is_some() || members.len() < v.snapshot.desired.copies() || orphans.len() < members.len() {
        orphans.retain(|m| owner.is_some_and(|id| is_cut_off_from(v, m, id)));
    }
    let last = orphans.into_iter().max_by_key(|m| m.pod.index)?;
    Some(delete_step(
        last,
        DeletionPrecondition::Empty,
        "its primary died before the cluster was formed, and it has no data",
    ))
}

fn follows_dead_primary(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.link().is_some_and(|(of, _)| {
        v.by_id(of).is_none()
            && !matches!(v.snapshot.valkey.podless_nodes.get(of), Some(Observed::Reported(_)))
    })
}

/// Whether the member does not list the owner of the slots of its shard, and only other replicas of
/// its dead primary still list that primary.
fn is_cut_off_from(v: &ClusterView<'_>, m: &Member<'_>, owner: &NodeId) -> bool {
    let (Some(node), Some((dead, _))) = (m.node(), m.link()) else { return false };
    let lists = |(o, n): &(&Member<'_>, &NodeReport)| {
        n.peers.contains_key(dead) && o.link().is_none_or(|(of, _)| of != dead)
    };
    !node.peers.contains_key(owner) && !v.responding().any(|other| lists(&other))
}

/// Deletes an ended Pod once its replacement exists, and a failed one once its replacement is in
/// service. A Pod that proves a death is kept until this evidence has been used.
fn handle_ended_pod(v: &ClusterView<'_>, m: &Member<'_>, is_proof: bool, plan: &mut Plan) {
    let words = m.pod.problem.as_ref().map_or_else(String::new, |t| format!(": {} {}", t.reason, t.message));
    let complete = expected_members(v, m.pod.shard).count() >= v.snapshot.desired.copies();
    let is_kept = replacement_backoff::is_kept_for_diagnosis(v, m);
    if !is_kept && (complete || !v.snapshot.desired.wants(m.pod.shard)) {
        let delete =
            || delete_step(m, DeletionPrecondition::NotRunning, &format!("its container has ended{words}"));
        plan.steps.extend((!is_proof).then(delete));
        return;
    }
    let failures = replacement_backoff::failures_in_a_row(v, m);
    let is_last = failures > 0 && replacement_backoff::is_last_failure(v, m);
    if let Some(problem) = missing_module_problem(v, m).filter(|_| is_last) {
        plan.blocked.push(problem);
    } else if failures > 1 && is_last {
        plan.block(
            BlockReason::CrashLoop,
            Some(m.pod.shard),
            format!(
                "{} {}, {failures} times in a row{words}",
                m.pod.name,
                replacement_backoff::failure_description(m)
            ),
        );
    }
    let is_replaced = complete && replacement_backoff::replacement_of(v, m).is_some();
    if replacement_backoff::delays_next_pod(v, m) && !is_replaced {
        plan.wait(
            Some(m.pod.shard),
            Stage::AddingPods,
            format!(
                "{} will be replaced {} s after its end",
                m.pod.name,
                replacement_backoff::pause_ms(v, m) / 1000
            ),
        );
    }
}

fn delete_step(m: &Member<'_>, only_if: DeletionPrecondition, note: &str) -> Proposal {
    Proposal::new(ApiStep::DeletePod { pod: m.pod.reference(), only_if }, Reason::Repair, note)
}
