//! Stale copies: a replica that can no longer converge with its primary is replaced by an empty member.
//!
//! A replica is stale if it needs a full sync that it cannot load alongside its existing keys, or if it may have
//! skipped a module's writes. A primary that a failover demoted while it was still running is stale too: if a
//! script continues after the demotion, its writes survive a partial sync (measured on Valkey 9.1.2).
//!
//! The replica is marked as stale in its own configuration, which stops its sync attempts and excludes it
//! from elections. It no longer counts as a copy, so the rule for missing members creates a replacement. The
//! stale replica is kept as a last resort until the replacement is in sync.

use crate::model::follower::Standing;
use crate::model::step::DeletionPrecondition;
use crate::model::{ApiStep, NodeReport, NodeStep, Plan, Proposal, Reason, Stage};
use crate::plan::analysis::forks;
use crate::plan::analysis::layout_check::target_shard_count;
use crate::plan::analysis::rewind::is_detached_replica;
use crate::view::member::may_skip_writes;
use crate::view::{ClusterView, Member};

/// How long a new member may be unschedulable before a stale one is removed to make way, in milliseconds.
const UNSCHEDULABLE_TIMEOUT_MS: i64 = 10_000;

pub(crate) fn replace_stale_copies(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for (m, node) in v.responding() {
        if !node.slots().is_empty() {
            plan.steps.extend(accept_stale_step(v, m, node));
        } else if let Some(step) = mark_stale_step(v, m, node) {
            plan.steps.push(step);
        } else if m.is_stale() && m.is_staying() {
            remove_stale_member(v, m, &mut plan);
        }
    }
    plan
}

/// Returns the step that marks a replica as stale, if needed. The step also disconnects the replica, so it is
/// repeated for a marked replica that is still waiting for a full sync.
fn mark_stale_step(v: &ClusterView<'_>, m: &Member<'_>, node: &NodeReport) -> Option<Proposal> {
    let (primary_id, _) = m.link()?;
    let primary = v.by_id(primary_id)?;
    let misses_rewind = m.standing() == Standing::Stuck && holds_up_rewind(v, m);
    let explanation = if forks::blocks_next_sync(m, primary.node()?, &v.snapshot.desired) {
        if node.modules.support_async_load() {
            "it needs a full sync but has too little memory for one alongside its existing keys"
        } else {
            "it needs a full sync, which its modules do not allow while it holds keys"
        }
    } else if may_skip_writes(node, primary.node()?) && !node.is_marked_stale() {
        "it is missing one of its primary's modules and may have skipped writes"
    } else if misses_rewind {
        "it cannot receive the rewound data"
    } else if m.is_stale() && !node.is_marked_stale() {
        "it was replaced as the primary while running and may have writes that the new primary is missing"
    } else {
        return None;
    };
    let has_diverged = m.is_stale() || misses_rewind;
    let step = NodeStep::MarkStale { on: m.target()?, primary: primary.target()?, has_diverged };
    Some(Proposal::new(step, Reason::Repair, explanation))
}

/// Returns the step that accepts a stale or lagging replica's data as the shard's data, once the operator or
/// Valkey has promoted that replica.
fn accept_stale_step(v: &ClusterView<'_>, m: &Member<'_>, node: &NodeReport) -> Option<Proposal> {
    let was_stale = node.is_marked_stale() || v.snapshot.history.copies.behind.contains(&node.id);
    if !was_stale {
        return None;
    }
    let step = NodeStep::AcceptStale { on: m.target()? };
    Some(Proposal::new(step, Reason::Repair, "no better copy was left"))
}

/// Deletes a stale member when its shard is fully replicated without it, when its replacement needs the capacity, or
/// when a rewind discards its keys.
fn remove_stale_member(v: &ClusterView<'_>, m: &Member<'_>, plan: &mut Plan) {
    let shard = m.pod.shard;
    let desired_replicas = if shard.0 < target_shard_count(v) { v.snapshot.desired.replicas } else { 0 };
    let source = m.link().and_then(|(of, _)| v.by_id(of)?.node());
    let (only_if, note) = match source {
        Some(source) if source.slots().is_empty() && v.owned_slots().is_all() => {
            (DeletionPrecondition::Obsolete, "it is stale, and its keys belong to other nodes")
        }
        Some(_) if v.synced_replicas(shard).len() >= usize::from(desired_replicas) => (
            DeletionPrecondition::Retired { others: desired_replicas },
            "it is stale, and its shard is fully replicated without it",
        ),
        Some(_) if blocks_replacement(v, m) => (
            DeletionPrecondition::Retired { others: 0 },
            "it is stale, and no worker has capacity for its replacement",
        ),
        Some(_) if holds_up_rewind(v, m) => {
            (DeletionPrecondition::Retired { others: 0 }, "it is stale, and the rewind discards its keys")
        }
        _ => {
            let message = format!("{} is stale but is kept until another copy is in sync", m.pod.name);
            return plan.wait(Some(shard), Stage::Syncing, message);
        }
    };
    plan.steps.push(Proposal::new(
        ApiStep::DeletePod { pod: m.pod.reference(), only_if },
        Reason::Repair,
        note,
    ));
}

/// Whether the cluster stays closed until this replica has the rewound data, or is gone.
fn holds_up_rewind(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    v.snapshot.is_loading_rewind() && is_detached_replica(v, m)
}

/// Whether a new member of the shard has been unschedulable for a while, and deleting this member would free
/// capacity for it on a schedulable worker.
fn blocks_replacement(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let s = v.snapshot;
    s.worker_of(m.pod).is_some_and(|worker| worker.schedulable)
        && v.staying(m.pod.shard)
            .any(|new| new.pod.is_unschedulable() && s.now.since(new.pod.created) >= UNSCHEDULABLE_TIMEOUT_MS)
}
