//! Disconnects clients that need to reconnect to another node.
//!
//! A demoted primary disconnects its clients once, because its sharded subscriptions have silently
//! stopped and it no longer publishes `expired` events.
//!
//! When a Service that should point to a primary is rerouted, its previous backend also disconnects its clients:
//! first when the new route works for the operator, again after `minReachableSeconds` to catch idle clients, and
//! then repeatedly for as long as the previous backend keeps rejecting commands.

use crate::model::addresses::external::ServiceTarget;
use crate::model::addresses::history::{RouteUse, SERVICE_TIMEOUT_MS};
use crate::model::step::Clients;
use crate::model::{NodeReport, NodeStep, Plan, Proposal, Reason, Stage};
use crate::plan::analysis::addresses::connections::{
    has_disconnected_clients_since, primary_behind, propagation_deadline, rerouted_services, visits,
};
use crate::view::{ClusterView, Member};

/// The minimum interval between attempts to disconnect stuck clients, in milliseconds.
const MIN_BACKOFF_MS: i64 = 500;

pub(crate) fn close_misrouted_connections(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    // Skip nodes that the operator has already allowed to exit ("released").
    for (member, node) in v.responding().filter(|(m, node)| !node.is_released(&m.pod.uid)) {
        let Some(on) = member.target() else { continue };
        let mut is_due = has_just_handed_over(v, member, node);
        for (target, route_use) in visits(v, &node.id) {
            let other_primary = primary_behind(v, target).filter(|primary| primary.pod.uid != member.pod.uid);
            let Some(primary) = other_primary else { continue };
            if let RouteUse::Ended(at) = route_use {
                let deadline = propagation_deadline(v, at);
                if has_disconnected_clients_since(v, &node.id, deadline) {
                    continue;
                }
                is_due |= v.snapshot.now > deadline || !has_disconnected_clients_since(v, &node.id, at);
            }
            let message = format!("Moving the clients of {} to {}", member.pod.name, primary.pod.name);
            plan.wait(Some(member.pod.shard), Stage::HandingOver, message);
        }
        if is_due {
            let step = NodeStep::CloseClients { on, which: Clients::All };
            plan.steps.push(Proposal::new(step, Reason::Repair, "another node is their primary now"));
        } else if let Some(which) = stuck_clients(v, member, node) {
            let step = NodeStep::CloseClients { on, which };
            plan.steps.push(Proposal::new(step, Reason::Repair, "it keeps rejecting their commands"));
        }
    }
    plan
}

/// Returns which clients to disconnect, if a Service was routed away from the node and the node has rejected
/// commands since the last disconnect.
fn stuck_clients(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> Option<Clients> {
    let (now, history) = (v.snapshot.now, &v.snapshot.history.clients);
    let rejected_after = history.activity.get(&node.id)?.rejected_after?;
    let services = rerouted_services(v, member, node);
    let rerouted_at = services.iter().map(|(_, at)| *at).max()?;
    // A primary gets the maximum backoff, because most of its clients are connected to the right node.
    let backoff_ms = if node.slots().is_empty() {
        (now.since(rerouted_at) / 8).clamp(MIN_BACKOFF_MS, SERVICE_TIMEOUT_MS)
    } else {
        SERVICE_TIMEOUT_MS
    };
    // A command rejected right after the last attempt may come from a client that has since
    // reconnected.
    if has_disconnected_clients_since(v, &node.id, rejected_after.plus_ms(-backoff_ms)) {
        return None;
    }
    if node.refuses_clients() {
        return Some(Clients::All);
    }
    let has_cluster_clients = services.iter().any(|(target, _)| *target != ServiceTarget::Primary);
    Some(if has_cluster_clients { Clients::ReadersAndWriters } else { Clients::Writers })
}

/// Whether the node is a former primary that is now a replica (it has a replication link), and has not disconnected
/// its clients since the demotion.
fn has_just_handed_over(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let former_primary = v.snapshot.history.clients.primaries.get(&node.id);
    v.snapshot.recorded.formation_complete
        && member.link().is_some()
        && former_primary
            .is_some_and(|former_primary| !has_disconnected_clients_since(v, &node.id, former_primary.until))
}
