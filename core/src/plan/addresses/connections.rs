//! Disconnects clients that need to reconnect to another node.
//!
//! A demoted primary disconnects its clients once, because its sharded subscriptions have silently stopped
//! and it no longer publishes `expired` events. A node that a Service used to route to disconnects them if
//! they expect a primary behind that Service. It does so as soon as the Service works for the operator, and
//! again once the change has had time to reach every worker.

use crate::model::{NodeReport, NodeStep, Plan, Proposal, Reason, Stage};
use crate::plan::analysis::addresses::connections::{end_of_route, has_closed_after, primary_behind};
use crate::view::{ClusterView, Member};

pub(crate) fn close_misled_connections(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for (member, node) in v.responding().filter(|(m, node)| !node.is_released(&m.pod.uid)) {
        let Some(on) = member.target() else { continue };
        let mut after = Vec::new();
        let mut is_due = has_just_handed_over(v, member, node);
        for (target, seen) in v.snapshot.history.clients.visits.get(&node.id).into_iter().flatten() {
            let end = end_of_route(*seen);
            if has_closed_after(v, &node.id, end) {
                continue;
            }
            let primary = primary_behind(v, *target).filter(|primary| primary.pod.uid != member.pod.uid);
            let Some(primary) = primary.and_then(Member::target) else { continue };
            let message = format!("Moving the clients of {} to {}", member.pod.name, primary.pod);
            plan.wait(Some(member.pod.shard), Stage::HandingOver, message);
            if v.snapshot.now > end {
                is_due = true;
            } else if !has_closed_after(v, &node.id, *seen) {
                let service = v.snapshot.kubernetes.services.get(target).and_then(|state| state.present());
                after.extend(service.and_then(|service| service.ip).map(|ip| (ip, primary)));
            }
        }
        if is_due {
            after.clear();
        }
        if is_due || !after.is_empty() {
            let step = NodeStep::CloseClients { on, after };
            plan.steps.push(Proposal::new(step, Reason::Repair, "another node is their primary now"));
        }
    }
    plan
}

fn has_just_handed_over(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let former = v.snapshot.history.clients.primaries.get(&node.id);
    v.snapshot.recorded.formation_complete
        && member.link().is_some()
        && former.is_some_and(|former| !has_closed_after(v, &node.id, former.until))
}
