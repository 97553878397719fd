//! Readmits standalone clients on nodes that started rejecting them during a planned failover.
//!
//! A primary readmits them immediately, which also cleans up after an interrupted failover. A demoted node
//! would redirect them, so it keeps rejecting them until they stop connecting to it.

use crate::model::addresses::history::CLIENT_WATCH_MS;
use crate::model::{NodeReport, NodeStep, Plan, Proposal, Reason, Stage};
use crate::plan::analysis::addresses::connections::is_being_demoted;
use crate::view::ClusterView;

/// How long a demoted node must go without rejecting a client, in milliseconds. This exceeds the 10 s
/// sync period of GKE's kube-proxy, so that idle clients are covered too.
const QUIET_MS: i64 = 12_000;

pub(crate) fn admit_refused_clients(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for (member, node) in v.responding().filter(|(_, node)| node.refuses_clients()) {
        let Some(on) = member.target() else { continue };
        let must_wait =
            if node.slots().is_empty() { may_get_clients(v, node) } else { is_being_demoted(v, node) };
        if must_wait {
            let message =
                format!("{} refuses clients until they have moved to the new primary", member.pod.name);
            plan.wait(Some(member.pod.shard), Stage::Agreeing, message);
        } else {
            plan.steps.push(Proposal::new(
                NodeStep::AdmitClients { on },
                Reason::Repair,
                "the failover is over",
            ));
        }
    }
    plan
}

/// Whether clients may still reach this demoted node: it rejected one, or the operator began watching it,
/// within `QUIET_MS`. Always false once it has been watched for `CLIENT_WATCH_MS`.
fn may_get_clients(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let now = v.snapshot.now;
    v.snapshot.history.clients.activity.get(&node.id).is_some_and(|activity| {
        now.since(activity.rejected_after.unwrap_or(activity.since)) < QUIET_MS
            && now.since(activity.since) < CLIENT_WATCH_MS
    })
}
