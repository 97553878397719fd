//! After a takeover during a network partition, this rule raises every primary's config epoch above any that
//! [the other side](crate::plan::analysis::rival_epochs) may have reached, so that the current primaries keep
//! their slots when the partition heals.

use crate::model::{NodeReport, NodeStep, Observed, Plan, Proposal, Reason};
use crate::plan::analysis::rival_epochs::{epoch_to_exceed, successors_of_lost_primaries};
use crate::view::ClusterView;

pub(crate) fn outrank_partitioned_replicas(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let Some(above) = epoch_to_exceed(v) else { return plan };
    // A leader without the API server may be on the side that loses, and must not make that side win.
    let s = v.snapshot;
    let unreachable = v.all_members().filter(|m| matches!(m.observed, Observed::Unreachable(_)));
    let latest_loss =
        unreachable.map(|m| s.history.unreachable_since.get(&m.pod.uid).map_or(s.now, |at| *at)).max();
    if latest_loss.is_some_and(|since| !s.has_reached_api_since(since)) {
        return plan;
    }
    // The next leader only knows of a takeover that is recorded, and would delete the winner.
    if !successors_of_lost_primaries(v).any(|member| member.pod.is_labelled_primary()) {
        return plan;
    }
    let primaries = || v.shards().filter_map(|(shard, _)| v.primary(shard));
    if primaries().all(|(_, node)| is_undisputed(v, node)) {
        let on = primaries().filter_map(|(member, _)| member.target()).collect();
        let note = "a node behind a network partition may claim a new epoch";
        plan.steps.push(Proposal::new(NodeStep::RaiseEpochs { on, above }, Reason::Repair, note));
    }
    plan
}

/// Whether all responsive nodes agree on the primary's slots.
fn is_undisputed(v: &ClusterView<'_>, primary: &NodeReport) -> bool {
    !primary.runs_slot_migration()
        && v.peer_lists().entries_for(&primary.id).all(|p| p.slots == *primary.slots())
}
