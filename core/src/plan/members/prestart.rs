//! Prestarts a rolling update's next replacement Pods (see `plan/analysis/prestarted.rs`), and deletes any that get in
//! the way. For small shards, starting a Pod takes longer than syncing it.
//!
//! Such a Pod is called prestarted. It disrupts nothing, because no other node knows it until the rule in
//! `upgrade_and_drain.rs` lets it join. See docs/contribute/design/member-replacement.md.

use crate::model::step::DeletionPrecondition;
use crate::model::{ApiStep, Observed, Phase, Plan, ProbeFailure, Proposal, Reason, Shard, Step};
use crate::plan::analysis::disrupted_shards::disrupted_shards;
use crate::plan::analysis::liveness::is_listed;
use crate::plan::analysis::prestarted::{
    MAX_PRESTART_WAIT_MS, is_prestart_suspended, prestarted_in, reason_to_discard, reason_to_discard_all,
    replacements_left,
};
use crate::plan::members::new_member::create_step;
use crate::view::{ClusterView, Member};

/// How many extra Pods a rolling update may have on top of the `spec.maxDisruptedShards` regular replacements.
/// An empty node joins in about a third of the time it takes to start a Pod.
pub const MAX_PRESTARTED: usize = 3;

/// The largest shard, in bytes, for which Pods are prestarted. Above this size, Pod startup is a small part
/// of a replacement and does not justify the reserved resources.
const MAX_SHARD_BYTES: u64 = 2 << 30;

pub(crate) fn prestart_replacements(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.all_members().any(|m| m.is_prestarted() || v.snapshot.is_outdated(m.pod)) {
        return plan;
    }
    let discard_all_reason = reason_to_discard_all(v);
    for (shard, _) in v.shards() {
        for (position, m) in prestarted_in(v, shard).into_iter().enumerate() {
            if let Some(reason) = reason_to_discard(v, m).or(discard_all_reason) {
                plan.steps.extend(delete_step(v, m, reason));
            } else if position >= replacements_left(v, shard) {
                plan.steps.extend(delete_step(v, m, "its shard does not need it"));
            }
        }
    }
    if plan.steps.is_empty() && discard_all_reason.is_none() && should_prestart(v) {
        plan.steps.extend(
            v.snapshot.desired.shards().flat_map(|s| create_steps(v, s)).take(remaining_prestarts(v)),
        );
    }
    plan
}

/// Whether a rolling update of small shards is making progress, with every Pod scheduled and no
/// member lost.
fn should_prestart(v: &ClusterView<'_>) -> bool {
    let s = v.snapshot;
    let is_resizing = v.all_members().any(|m| m.is_staying() && s.is_resizing(m.pod));
    if !s.recorded.formation_complete || is_prestart_suspended(v) || is_resizing {
        return false;
    }
    for (shard, _) in v.shards() {
        let Some((_, primary)) = v.primary(shard) else { return false };
        let is_large = primary.memory.is_some_and(|memory| memory.data > MAX_SHARD_BYTES);
        let has_unscheduled_pod = v.staying(shard).any(|m| m.pod.worker.is_none());
        if !s.desired.wants(shard) || is_large || has_unscheduled_pod {
            return false;
        }
    }
    let has_lost_member = v
        .all_members()
        .any(|m| m.is_staying() && *m.observed == Observed::Unreachable(ProbeFailure::Timeout));
    !has_lost_member && v.all_members().any(|m| proves_spec_starts(v, m))
}

/// Whether the member proves that Pods with the current spec can start. Prestarting waits for this proof, so
/// that a bad image only breaks one Pod.
fn proves_spec_starts(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.is_staying()
        && m.node().is_some()
        && !v.snapshot.is_outdated(m.pod)
        && m.pod.revision == v.snapshot.revision
        && m.pod.problem.is_none()
        && m.pod.failures == 0
        && v.snapshot.now.since(m.pod.created) <= MAX_PRESTART_WAIT_MS
}

/// Returns how many more Pods may be prestarted now. A departing member counts against the limit until
/// its Pod terminates.
fn remaining_prestarts(v: &ClusterView<'_>) -> usize {
    let desired = &v.snapshot.desired;
    let mut busy_shards = disrupted_shards(v);
    busy_shards.extend(desired.shards().filter(|shard| v.staying(*shard).count() > desired.copies()));
    let used_count = busy_shards.len() + v.all_members().filter(|m| m.is_prestarted()).count();
    (usize::from(desired.max_disrupted_shards) + MAX_PRESTARTED).saturating_sub(used_count)
}

/// Returns a step to create each of the shard's replacements that has no Pod yet.
fn create_steps(v: &ClusterView<'_>, shard: Shard) -> impl Iterator<Item = Proposal> {
    let missing = replacements_left(v, shard).saturating_sub(prestarted_in(v, shard).len());
    (0..missing).filter_map(move |nth| {
        let note = "start the replacement before its turn: the spec has changed".to_owned();
        let mut proposal = create_step(v, shard, nth, Reason::Upgrade, note)?;
        if let Step::Api(ApiStep::CreatePod { constraints, .. }) = &mut proposal.step {
            constraints.prestarted = true;
        }
        Some(proposal)
    })
}

/// Returns the step that deletes a prestarted Pod, or `None` while it is unknown whether its node is
/// running.
fn delete_step(v: &ClusterView<'_>, m: &Member<'_>, note: &str) -> Option<Proposal> {
    let only_if = match (&m.pod.phase, m.observed) {
        (Phase::Pending, _) => DeletionPrecondition::NotRunning,
        // It may have joined and synced behind a firewall, unless its primary responds and nobody lists it.
        (_, Observed::Unreachable(ProbeFailure::Refused))
            if v.primary(m.pod.shard).is_some() && !is_listed(v, m) =>
        {
            DeletionPrecondition::Unresponsive
        }
        _ if m.is_unused() => DeletionPrecondition::Unused,
        (_, Observed::Reported(_)) => DeletionPrecondition::Empty,
        _ => return None,
    };
    let step = ApiStep::DeletePod { pod: m.pod.reference(), only_if };
    Some(Proposal::new(step, Reason::Surplus, format!("it was prestarted, and {note}")))
}
