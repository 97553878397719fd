//! Enforces `spec.maxDisruptedShards`: a rolling update, drain, compaction or relocation only starts on a
//! shard while few enough other shards are disrupted.
//!
//! A shard that has lost a copy uses up the budget too, but its repair is never held back. This is
//! unrelated to `PodDisruptionBudget` objects, which limit evictions by Kubernetes.

use std::collections::BTreeSet;

use super::review::{Review, Verdict};
use crate::model::step::DeletionPrecondition;
use crate::model::{ApiStep, BlockReason, Blocked, NodeStep, Proposal, Reason, Shard, Step};
use crate::plan::analysis::disrupted_shards::{disrupted_shards, shards_waiting_for_worker};
use crate::plan::analysis::purge;
use crate::view::ClusterView;

pub(super) fn limit_disrupted_shards(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let mut budget = Budget::new(v, review);
    review.judge_steps(|proposal| budget.charge_or_block(proposal));
}

struct Budget {
    max_disrupted: usize,
    /// The shards that are disrupted now, or will be by the steps allowed so far.
    disrupted: BTreeSet<Shard>,
    /// The disrupted shards that have all their copies and are only waiting for an unschedulable replacement.
    waiting_for_worker: BTreeSet<Shard>,
    /// The shards whose unused replacement this plan deletes, which may end their disruption.
    abandoned: BTreeSet<Shard>,
    /// Whether `spec.purgeKeysOnRebalance` has deleted all keys for this change.
    keys_were_purged: bool,
}

impl Budget {
    fn new(v: &ClusterView<'_>, review: &Review<'_>) -> Self {
        let mut disrupted = disrupted_shards(v);
        let mut waiting_for_worker = shards_waiting_for_worker(v);
        // Rejected proposals count too: they show what state a shard is in, whether or not they run now.
        for proposal in review.all_proposals() {
            match &proposal.step {
                // The shard is taking back a replica that was marked for removal, so its update is not
                // finished.
                Step::Node(NodeStep::CancelRetirement { on }) => {
                    disrupted.insert(on.shard);
                }
                // The shard is no longer just waiting for a worker: after this planned failover, its replicas must
                // reconnect to the new primary.
                Step::Node(NodeStep::HandOver { on, .. }) => {
                    waiting_for_worker.remove(&on.shard);
                }
                _ => {}
            }
        }
        let unused = review.plan.steps.iter().map(|proposal| &proposal.step).filter(|step| {
            matches!(step, Step::Api(ApiStep::DeletePod { only_if: DeletionPrecondition::Unused, .. }))
        });
        Self {
            abandoned: unused.filter_map(Step::member).map(|(_, shard)| shard).collect(),
            max_disrupted: usize::from(v.snapshot.desired.max_disrupted_shards).max(1),
            disrupted,
            waiting_for_worker,
            keys_were_purged: purge::was_purged(v),
        }
    }

    /// Allows the step and charges its shard to the budget, or blocks it if the budget is used up.
    fn charge_or_block(&mut self, proposal: &Proposal) -> Verdict {
        let Some(shard) = shard_disrupted_by(proposal) else { return Verdict::Allow };
        let others = self.other_disrupted_shards(shard, proposal.why);
        if others.len() >= self.max_disrupted && !self.may_exceed(shard, proposal) {
            let message = format!(
                "Shard {shard} is waiting for {}: spec.maxDisruptedShards is {}",
                describe_shards(&others),
                self.max_disrupted
            );
            return Verdict::Block(Blocked::new(BlockReason::DisruptionBudget, Some(shard), message));
        }
        self.disrupted.insert(shard);
        Verdict::Allow
    }

    fn other_disrupted_shards(&self, shard: Shard, reason: Reason) -> BTreeSet<Shard> {
        let mut others = self.disrupted.clone();
        others.remove(&shard);
        if reason == Reason::Evacuate {
            // One unschedulable replacement must not stall a drain for all other shards.
            others.retain(|other| !self.waiting_for_worker.contains(other));
        }
        others
    }

    /// Whether the step is allowed even though the budget is used up.
    fn may_exceed(&self, shard: Shard, proposal: &Proposal) -> bool {
        // Without keys, a rolling update has no reason to go shard by shard.
        if self.keys_were_purged && proposal.why == Reason::Upgrade {
            return true;
        }
        // A shard that is already disrupted may finish with a planned failover, but may not start another
        // replacement.
        self.disrupted.contains(&shard)
            && !self.abandoned.contains(&shard)
            && matches!(proposal.step, Step::Node(NodeStep::HandOver { .. }))
    }
}

/// Returns the shard that this step disrupts voluntarily.
fn shard_disrupted_by(proposal: &Proposal) -> Option<Shard> {
    if !proposal.why.is_planned_replacement() {
        return None;
    }
    match &proposal.step {
        // A prestarted Pod only counts once it joins its shard, which starts with `EnableReplication`.
        step if step.is_prestart() => None,
        Step::Node(NodeStep::EnableReplication { on }) if proposal.why == Reason::Upgrade => Some(on.shard),
        Step::Api(ApiStep::CreatePod { shard, .. }) => Some(*shard),
        Step::Node(NodeStep::HandOver { from, .. }) => Some(from.shard),
        _ => None,
    }
}

/// Formats shard numbers for a message, summarizing all but the first few as a count.
fn describe_shards(shards: &BTreeSet<Shard>) -> String {
    const MAX_LISTED: usize = 10;
    let list: Vec<String> = shards.iter().take(MAX_LISTED).map(ToString::to_string).collect();
    let noun = if list.len() == 1 { "shard" } else { "shards" };
    match shards.len() - list.len() {
        0 => format!("{noun} {}", list.join(", ")),
        more => format!("{noun} {} and {more} others", list.join(", ")),
    }
}
