//! Builds the steps that let a new member join its shard.
//!
//! While a member syncs, the primary's fence cannot require it. If both are in one failure domain, it could still
//! satisfy that fence behind a partition, and no replica could then take over. So a fenced primary moves to another
//! domain first.

use super::hand_over::hand_over_step;
use crate::model::{NodeStep, Plan, Proposal, Reason, Stage};
use crate::plan::analysis::failover_candidates::{failover_candidates, last_resort_candidates};
use crate::plan::analysis::failure_domains::FailureDomains;
use crate::plan::analysis::fences::safe::recorded_fence;
use crate::view::{ClusterView, Member};

/// Enables replication on `joining`, after a planned failover if one is needed.
pub(crate) fn plan_join<'a>(
    v: &ClusterView<'a>,
    joining: &Member<'a>,
    reason: Reason,
    note: impl Into<String>,
    plan: &mut Plan,
) {
    let Some(on) = joining.target() else { return };
    let (shard, name) = (joining.pod.shard, &joining.pod.name);
    if let Some((primary, successor)) = failover_before_join(v, joining) {
        if failover_candidates(v, shard).iter().any(|candidate| candidate.pod.uid == successor.pod.uid) {
            let explanation = format!("{name} is about to join in the primary's failure domain");
            plan.steps.extend(hand_over_step(v, primary, successor, Reason::Placement, explanation));
        } else if v.synced_replicas(shard).len() >= usize::from(v.snapshot.desired.replicas) {
            // Only a planned change waits. A repair needs its copy now.
            let message = format!("{name} joins once {} can take over the clients", successor.pod.name);
            plan.wait(Some(shard), Stage::HandingOver, message);
            return;
        }
    }
    plan.steps.push(Proposal::new(NodeStep::EnableReplication { on }, reason, note));
}

/// Returns a fenced primary in the failure domain of `joining`, and its best successor in another domain.
fn failover_before_join<'v, 'a>(
    v: &'v ClusterView<'a>,
    joining: &Member<'a>,
) -> Option<(&'v Member<'a>, &'v Member<'a>)> {
    let shard = joining.pod.shard;
    let (primary, node) = v.primary(shard).filter(|(primary, _)| recorded_fence(v.snapshot, primary) > 0)?;
    let domains = FailureDomains::new(v);
    if domains.of(joining) != domains.of(primary) {
        return None;
    }
    let is_suitable = |candidate: &&Member<'a>| {
        domains.of(candidate) != domains.of(primary)
            && v.replacement_reason(candidate) != Some(Reason::Evacuate)
            && candidate.node().is_some_and(|other| other.version.line() >= node.version.line())
    };
    let successor = last_resort_candidates(v, shard).into_iter().find(is_suitable)?;
    Some((primary, successor))
}
