//! Ping on demand: shortens the nodes' [ping interval](crate::model::ping_interval) during a change or a suspected
//! fault, and lengthens it once the cluster has settled.
//!
//! Either value is safe if the operator stops, since every wait allows for the longest one.

use crate::model::{LeadershipState, NodeStep, Plan, Proposal, Reason, minority};
use crate::view::ClusterView;
use crate::view::pings::{is_fault_suspected, is_idle_interval_due, node_intervals};

pub(crate) fn set_ping_intervals(v: &ClusterView<'_>) -> Plan {
    let (s, mut plan) = (v.snapshot, Plan::default());
    let is_suspicious = is_fault_suspected(s);
    if s.leadership != LeadershipState::Leader && !(is_suspicious && may_have_to_fail_over(v)) {
        return plan;
    }
    let is_changing = s.history.pings.is_changing || !s.recorded.formation_complete;
    let is_idle_due = is_idle_interval_due(s);
    for (member, node) in v.responding() {
        let Some((on, (current_ms, intervals))) = member.target().zip(node_intervals(s, node)) else {
            continue;
        };
        let (ms, note) = if is_suspicious {
            (intervals.short_ms, "a node may be failing")
        } else if is_changing {
            (intervals.short_ms, "the cluster is changing")
        } else if is_idle_due || current_ms > intervals.idle_ms {
            (intervals.idle_ms, "the cluster has settled")
        } else {
            continue;
        };
        if ms != current_ms {
            plan.steps.push(Proposal::new(NodeStep::SetPingInterval { on, ms }, Reason::Settings, note));
        }
    }
    plan
}

/// Whether a primary has just gone missing. A process without the Lease acts only then, or it would keep undoing the
/// leader's setting for a node that it alone cannot reach.
fn may_have_to_fail_over(v: &ClusterView<'_>) -> bool {
    let s = v.snapshot;
    !v.missing_slot_owners().is_empty()
        && s.history
            .primary_missing_since
            .is_none_or(|since| s.now.since(since) < minority::stops_after_ms(s))
}
