//! In `Safe` failover mode, keeps a replica that Valkey elects from accepting writes too early.
//!
//! An isolated primary and the majority each wait for the node timeout, counted from their own last
//! ping. The election can therefore end up to one ping interval before the primary stops. To cover that
//! window, its replicas get a write pause that expires automatically.

use crate::model::minority::{longest_pause_ms, pause_after_ms};
use crate::model::{Moment, NodeId, NodeStep, Plan, Proposal, Reason};
use crate::plan::analysis::fences::safe::{is_fence_unsatisfiable, minority_write_window_ms};
use crate::plan::analysis::liveness::UnresponsiveNode;
use crate::view::ClusterView;

/// A pause is renewed when it falls short of the required duration by more than this many milliseconds.
const RENEWAL_MARGIN_MS: u64 = 500;

pub(crate) fn pause_writes_on_candidates(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for (primary, since) in v.snapshot.history.maybe_outnumbered_since.iter() {
        let Some(ms) = required_pause_ms(v, primary, *since) else { continue };
        for replica in v.replicas_of(primary) {
            let Some((node, on)) = replica.node().zip(replica.target()) else { continue };
            if node.writes.paused_ms == 0 || node.writes.paused_ms + RENEWAL_MARGIN_MS < ms {
                let why = "its isolated primary may still accept writes";
                plan.steps.push(Proposal::new(NodeStep::HoldWrites { on, ms }, Reason::Repair, why));
            }
        }
    }
    plan
}

/// Returns how long this primary's replicas must pause writes, in milliseconds. Returns `None` if it is too
/// early for an election, or if the primary can no longer accept writes.
fn required_pause_ms<'a>(
    v: &ClusterView<'a>,
    primary: &'a NodeId,
    maybe_outnumbered_since: Moment,
) -> Option<u64> {
    let s = v.snapshot;
    if s.now.since(maybe_outnumbered_since) < pause_after_ms(s) {
        return None;
    }
    let missing = v.by_id(primary).is_none().then(|| UnresponsiveNode::of(v, primary));
    if missing
        .is_some_and(|missing| missing.proof_of_death(v).is_some() || is_fence_unsatisfiable(v, &missing))
    {
        return None;
    }
    match minority_write_window_ms(s, primary) {
        Some(..=0) => None,
        Some(ms) => Some(ms.min(longest_pause_ms(s)).unsigned_abs()),
        None => Some(longest_pause_ms(s).unsigned_abs()),
    }
}
