//! Services of single nodes: creates them once the cluster may be exposed, and removes them when no
//! node refers clients to them any more. Also reports what keeps the cluster from being exposed.

use crate::model::external::{PresentService, ServiceKind, ServiceState, ServiceTarget};
use crate::model::tls_mode::CLIENT_PORT;
use crate::model::{ApiStep, BlockReason, Plan, Proposal, Reason, Stage};
use crate::plan::analysis::endpoints::WantedEndpoints;
use crate::plan::analysis::outside::{self, Obstacle};
use crate::plan::analysis::services::{self, MOST_IN_A_PASS, WantedServices};
use crate::resources::exposure::has_outside_services;
use crate::resources::node_services::service_name;
use crate::view::ClusterView;

pub(crate) fn apply_node_services(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    report_obstacle(v, &mut plan);
    let wanted = services::wanted_services(v);
    let is_withdrawn = has_outside_services(&v.snapshot.kubernetes)
        && wanted.as_ref().is_none_or(|wanted| !wanted.kind.is_outside());
    if is_withdrawn {
        let message = "Removing the Services for outside clients, once no node refers clients to them";
        plan.wait(None, Stage::SwitchingEndpoints, message.to_owned());
        if !WantedEndpoints::new(v).are_settled(v) {
            return plan;
        }
    }
    if let Some(wanted) = &wanted {
        write_services(v, wanted, &mut plan);
        wait_for_addresses(v, wanted, &mut plan);
    }
    delete_needless_services(v, wanted.as_ref(), &mut plan);
    plan.steps.truncate(MOST_IN_A_PASS);
    plan
}

fn report_obstacle(v: &ClusterView<'_>, plan: &mut Plan) {
    let Some(external) = &v.snapshot.desired.access.external else { return };
    let obstacle = if outside::is_in_use(v) {
        outside::refusal(v, external).or_else(|| outside::open_node(v))
    } else {
        outside::exposure_obstacle(v, external)
    };
    match obstacle {
        Some(Obstacle::Refused(reason, message)) => plan.block(reason, None, message),
        Some(Obstacle::Pending(message)) => plan.wait(None, Stage::SwitchingEndpoints, message),
        Some(Obstacle::Reported) | None => {}
    }
}

fn write_services(v: &ClusterView<'_>, wanted: &WantedServices, plan: &mut Plan) {
    let may_expose = !wanted.kind.is_outside() || outside::open_node(v).is_none();
    let differs = |service: &PresentService| {
        let is_outdated = service.kind != wanted.kind || !service.is_current;
        is_outdated && !service.terminating && !wanted.is_frozen
    };
    for target in &wanted.targets {
        let (note, node_port) = match v.snapshot.kubernetes.services.get(target) {
            Some(ServiceState::Absent) if may_expose => {
                let node_port = announced_port(v, *target).filter(|_| wanted.kind == ServiceKind::NodePort);
                ("the Service is missing", node_port)
            }
            Some(ServiceState::Present(service))
                if differs(service) && (may_expose || service.kind.is_outside()) =>
            {
                ("the Service differs from the spec", None)
            }
            Some(ServiceState::Foreign(sentence)) => {
                plan.block(BlockReason::ForeignOperator, None, sentence.clone());
                continue;
            }
            Some(ServiceState::Absent | ServiceState::Present(_)) | None => continue,
        };
        let name = service_name(&v.snapshot.desired.key.name, *target);
        let step = ApiStep::ApplyService { name, target: *target, kind: wanted.kind, node_port };
        plan.steps.push(Proposal::new(step, Reason::Settings, note));
    }
}

/// Returns the port that clients know for this target. A Service that was deleted gets it again.
fn announced_port(v: &ClusterView<'_>, target: ServiceTarget) -> Option<u16> {
    let port = match target {
        ServiceTarget::AnyMember => v.snapshot.recorded.outside_port,
        ServiceTarget::Member(shard, index) => {
            let member = v.members(shard).iter().find(|m| m.pod.index == index)?;
            Some(member.node()?.endpoint()?.port)
        }
    };
    port.filter(|port| *port != CLIENT_PORT)
}

fn wait_for_addresses(v: &ClusterView<'_>, wanted: &WantedServices, plan: &mut Plan) {
    let is_foreign =
        |target| matches!(v.snapshot.kubernetes.services.get(target), Some(ServiceState::Foreign(_)));
    let mut lacking = wanted.targets.iter().filter(|t| !services::has_address(v, **t) && !is_foreign(*t));
    let Some(first) = lacking.next() else { return };
    let name = service_name(&v.snapshot.desired.key.name, *first);
    let more = match lacking.count() {
        0 => String::new(),
        count => format!(" and of {count} more"),
    };
    // A member that joins an exposed cluster is not complete without it.
    let is_awaited =
        |(m, node)| outside::outside_endpoint(v, node).is_none() && !outside::can_take_clients(v, m);
    let stage = if v.responding().any(is_awaited) { Stage::AddingPods } else { Stage::SwitchingEndpoints };
    plan.wait(None, stage, format!("Waiting for an address of Service {name}{more}"));
}

fn delete_needless_services(v: &ClusterView<'_>, wanted: Option<&WantedServices>, plan: &mut Plan) {
    for (target, state) in &v.snapshot.kubernetes.services {
        let is_wanted = wanted.is_some_and(|wanted| wanted.targets.contains(target));
        if !is_wanted && state.present().is_some_and(|service| !service.terminating) {
            let step = ApiStep::DeleteService { name: service_name(&v.snapshot.desired.key.name, *target) };
            plan.steps.push(Proposal::new(step, Reason::Settings, "no client needs it any more"));
        }
    }
}
