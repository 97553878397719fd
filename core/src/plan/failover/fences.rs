//! The [fences](crate::model::fence) of `Fast` mode.
//!
//! This rule arms a fence on every primary that a replica could replace during a network partition, and
//! resets a tripped fence once its node may accept writes again.
//!
//! A node may accept writes in three cases: if the operator sees all of the shard's replicas following the primary,
//! if the node reaches a majority of primaries that spans failure domains, or if this process has just renewed the
//! Lease. Only the last case depends on the API server.

use crate::model::failover_settings::FailoverMode;
use crate::model::fence::{Fence, FenceOrder, WriteCondition};
use crate::model::{LeadershipState, NodeReport, NodeStep, Plan, Proposal, Reason, minority};
use crate::plan::analysis::failure_domains::{FailureDomains, Spread};
use crate::plan::analysis::fences::fast::{
    OtherCopies, is_reached_by_all_replicas, is_tripped, may_renew_fences,
};
use crate::plan::analysis::fences::is_synced_copy_of;
use crate::plan::analysis::fences::safe::recorded_fence;
use crate::plan::analysis::in_sync::unseen_successor;
use crate::plan::analysis::quorum::can_elect_after_failure;
use crate::plan::analysis::shards::has_disputed_slots;
use crate::resources::system_users::{NEWER_FENCE_PERMISSIONS, operator_may};
use crate::view::{ClusterView, Member};

/// What to do with a node's fence.
enum FenceDecision {
    /// Arm the fence, resetting it if it has tripped.
    Hold(Fence),
    /// Disarm the fence, resetting it if it has tripped.
    Remove,
    /// Let the fence trip, or leave it tripped.
    LetTrip,
}

pub(crate) fn plan_fences(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if v.snapshot.desired.failover.mode == FailoverMode::Safe && v.snapshot.recorded.formation_complete {
        return plan;
    }
    let domains = FailureDomains::new(v);
    let spread = domains.spread();
    // Skip members whose fence from `Safe` mode is still recorded in `status.inSync`. That record must be
    // removed before the fence is lifted.
    for member in v.all_members().filter(|member| recorded_fence(v.snapshot, member) == 0) {
        let Some((node, on)) = member.node().zip(member.target()) else {
            if v.snapshot.desired.failover.mode != FailoverMode::Unfenced {
                plan.fences.insert(member.pod.uid.clone(), FenceOrder::LetTrip);
            }
            continue;
        };
        match decide(v, &domains, spread, member, node) {
            FenceDecision::Hold(fence) => {
                plan.fences.insert(on.uid.clone(), FenceOrder::Arm(fence));
            }
            FenceDecision::Remove => {}
            FenceDecision::LetTrip => {
                plan.fences.insert(on.uid, FenceOrder::LetTrip);
                continue;
            }
        }
        if needs_spec_settings(v, node) {
            let settings = WriteCondition::from_spec(&v.snapshot.desired).settings();
            let (reason, explanation) = if is_tripped(v, node) {
                (Reason::Repair, "its fence has tripped")
            } else {
                (Reason::Settings, "its settings differ from the spec")
            };
            plan.steps.push(Proposal::new(NodeStep::KeepServing { on, settings }, reason, explanation));
        }
    }
    plan
}

/// Whether the node's write settings must be reset to the spec. While reconciliation is paused, only a
/// tripped fence is reset.
fn needs_spec_settings(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let baseline = WriteCondition::from_spec(&v.snapshot.desired);
    match WriteCondition::in_settings(&node.config) {
        Some(_) if v.snapshot.desired.paused => is_tripped(v, node),
        Some(current) => current != baseline,
        None => false,
    }
}

fn decide<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    spread: Spread,
    member: &Member<'a>,
    node: &NodeReport,
) -> FenceDecision {
    let s = v.snapshot;
    if !s.recorded.formation_complete || s.desired.failover.mode == FailoverMode::Unfenced {
        return FenceDecision::Remove;
    }
    let Some((_, primary)) = v.primary(member.pod.shard) else {
        // A replica whose primary is missing may be elected, so its fence is decided after the
        // election.
        return if member.link().is_some() { FenceDecision::LetTrip } else { FenceDecision::Remove };
    };
    // A node that is now unresponsive may already have replaced this shard's primary.
    if unseen_successor(v, member.pod.shard).is_some() {
        return FenceDecision::LetTrip;
    }
    let is_primary = primary.id == node.id;
    if !is_primary && !node.slots().is_empty() {
        // The node either does not know yet that it was replaced, or is a second owner with its own
        // slots.
        return if has_disputed_slots(v, node) { FenceDecision::LetTrip } else { FenceDecision::Remove };
    }
    // If one failure domain hosts most primaries and is cut off, they can still elect a replica on their side, even
    // after the operator has replaced them on its own side. In-sync replicas then need a fence too.
    let is_electable_in_partition = spread == Spread::Concentrated && can_elect_after_failure(v);
    let needs_fence = is_primary || (is_electable_in_partition && is_synced_copy_of(member, primary));
    if !needs_fence {
        return FenceDecision::Remove;
    }
    let copies = OtherCopies::of(v, domains, member);
    let Some(needed_replicas) = copies.needed_replicas() else { return FenceDecision::Remove };
    let lacks_replicas = copies.synced < needed_replicas;
    if !may_renew_fences(s) {
        let would_block_writes = lacks_replicas || is_tripped(v, node);
        if would_block_writes && domains.reaches_multi_domain_majority(node) {
            return FenceDecision::Remove;
        }
        if copies.unresponsive > 0 || !is_reached_by_all_replicas(v, member.pod.shard) {
            return FenceDecision::LetTrip;
        }
        // The standby leaves arming to the leader, which may still be running.
        if s.leadership == LeadershipState::Standby {
            return FenceDecision::Remove;
        }
    }
    // A tripped fence would block this node's writes. It needs none, because the operator never replaces a majority
    // that spans failure domains.
    if lacks_replicas && domains.reaches_multi_domain_majority(node) {
        return FenceDecision::Remove;
    }
    if copies.unresponsive > 0 && domains.is_majority_missing() {
        // The unreachable majority will elect this node's unresponsive replica. When the partition heals,
        // that replica's higher epoch wins (unless the operator replaces that majority), so this node must
        // stop accepting writes.
        return FenceDecision::LetTrip;
    }
    // A fence only protects against a takeover without a majority. No such takeover happens while
    // reconciliation is paused, so the fence would block writes needlessly.
    if s.desired.paused || s.desired.deleting || !has_fence_permissions(node) {
        return FenceDecision::Remove;
    }
    let baseline = WriteCondition::from_spec(&s.desired);
    // With a wide spread, no failure domain hosts half of the primaries. A partitioned primary is then in the
    // minority and stops by itself, so its fence may expire.
    let expires_after_ms = match spread {
        Spread::Wide => Some(minority::stops_after_ms(s).unsigned_abs()),
        Spread::Halved | Spread::Concentrated => None,
    };
    FenceDecision::Hold(Fence {
        untripped: baseline,
        tripped: baseline.tripped(needed_replicas + copies.joining),
        expires_after_ms,
        replicated_slot: if is_primary { None } else { primary.slots().iter().next() },
    })
}

/// Whether the operator may run the fence commands.
fn has_fence_permissions(node: &NodeReport) -> bool {
    NEWER_FENCE_PERMISSIONS.iter().all(|permission| operator_may(node, permission))
}
