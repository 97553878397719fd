//! Compares replicas with their primaries, and acts on the user's choice between two copies that differ.
//!
//! A replica whose data is discarded needs no step here. It has a replacement reason, so it is replaced like an
//! outdated member, and remains electable until then.

use crate::api::annotations::ACCEPT_LOSS;
use crate::model::advice::{Advice, Remedy};
use crate::model::copy_comparison::{DifferingCopy, KeptCopy};
use crate::model::{BlockReason, Blocked, NodeId, NodeStep, Plan, Proposal, Reason, Shard, Stage, Target};
use crate::plan::analysis::closed_shards::closed_shards;
use crate::plan::analysis::copy_comparison::has_taken_over;
use crate::plan::analysis::failover_candidates::failover_candidates;
use crate::plan::analysis::slot_ownership::is_migrating_slots;
use crate::plan::steps::hand_over::hand_over_step;
use crate::view::{ClusterView, Member};

/// The maximum number of shards to compare in one pass. They run concurrently, so a pass takes no longer than its
/// slowest comparison.
const MAX_SHARDS_PER_PASS: usize = 8;

pub(crate) fn compare_copies(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if v.snapshot.history.comparisons.is_incomplete() {
        let closed = closed_shards(v);
        let open = v.shards().map(|(shard, _)| shard).filter(|shard| !closed.contains(shard));
        plan.steps.extend(open.filter_map(|shard| comparison_step(v, shard)).take(MAX_SHARDS_PER_PASS));
    }
    for copy in v.snapshot.recorded.copies.differing.iter().filter(|copy| !has_taken_over(v, copy)) {
        match copy.keep {
            None => plan.blocked.extend(choice_problem(v, copy)),
            Some(KeptCopy::Replica) => promote_chosen_replica(v, copy, &mut plan),
            Some(KeptCopy::Primary) => {}
        }
    }
    plan
}

/// Returns the step that compares the shard's due replicas. It waits for a migration, which would call for another
/// comparison, and for a fork, whose guard controls the primary's write pause.
fn comparison_step(v: &ClusterView<'_>, shard: Shard) -> Option<Proposal> {
    let (s, (primary, node)) = (v.snapshot, v.primary(shard)?);
    let is_due = |replica: &Target| {
        let entry = s.history.comparisons.replicas.get(&replica.node);
        entry.is_some_and(|entry| entry.primary == node.id && entry.is_due(s.now))
            && s.recorded.copies.of(&replica.node).is_none()
    };
    let replicas: Vec<Target> =
        v.synced_replicas(shard).iter().filter_map(Member::target).filter(is_due).collect();
    if replicas.is_empty() || node.syncs.is_forked || is_migrating_slots(v, shard) {
        return None;
    }
    let required = replicas.iter().map(|replica| replica.node.clone()).collect();
    let step = NodeStep::CompareCopies { on: primary.target()?, replicas, required };
    Some(Proposal::new(step, Reason::Diverged, "the key counts are not known to be equal"))
}

/// Asks the user to choose between a replica's data and its primary's.
fn choice_problem(v: &ClusterView<'_>, copy: &DifferingCopy) -> Option<Blocked> {
    let (key, (primary, node)) = (&v.snapshot.desired.key, v.primary(copy.shard)?);
    let command = |id: &NodeId| {
        format!("kubectl annotate vkc {} -n {} {ACCEPT_LOSS}={id} --overwrite", key.name, key.namespace)
    };
    let problem = format!(
        "{} differs from its primary {} ({}), and either may be right, so backups and changes to shard {} are on hold",
        copy.pod, primary.pod.name, copy.difference, copy.shard,
    );
    let (for_primary, for_replica) = (command(&node.id), command(&copy.node));
    let next = format!(
        "to keep the primary's data, run: {for_primary}; to keep the replica's instead, run: {for_replica}"
    );
    let remedy = Remedy::ResolveStaleCopy { node: node.id.clone(), can_refill: false };
    Some(
        Blocked::new(BlockReason::StaleCopy, Some(copy.shard), Advice::new(problem, next))
            .with_remedies([remedy]),
    )
}

fn promote_chosen_replica(v: &ClusterView<'_>, copy: &DifferingCopy, plan: &mut Plan) {
    let Some((primary, _)) = v.primary(copy.shard) else { return };
    let message = format!("Planned failover of shard {} to {}, whose data was chosen", copy.shard, copy.pod);
    plan.wait(Some(copy.shard), Stage::HandingOver, message);
    for candidate in failover_candidates(v, copy.shard) {
        if candidate.node().is_some_and(|node| node.id == copy.node) {
            plan.steps.extend(hand_over_step(
                v,
                primary,
                candidate,
                Reason::Requested,
                "its data was chosen",
            ));
        }
    }
}
