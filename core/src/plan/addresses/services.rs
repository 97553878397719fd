//! Per-node Services and the primary Service: creates them once the cluster may be exposed, and removes them
//! when no node redirects clients to them any more. Also reports what blocks external access.

use std::time::Duration;

use crate::model::addresses::Route;
use crate::model::addresses::external::{
    ExistingService, KnownAddress, ServiceKind, ServiceState, ServiceTarget,
};
use crate::model::tls_mode::CLIENT_PORT;
use crate::model::{ApiStep, BlockReason, Plan, Proposal, Reason, Shard, Stage};
use crate::plan::analysis::addresses;
use crate::plan::analysis::addresses::endpoints::DesiredEndpoints;
use crate::plan::analysis::addresses::external::{self, Obstacle};
use crate::plan::analysis::addresses::services::{self, DesiredServices, MAX_SERVICES_PER_PASS};
use crate::resources::addresses::external::has_external_services;
use crate::resources::addresses::services::service_name;
use crate::view::ClusterView;

/// How long to retry recreating a deleted Service with its previous address before accepting a new one. The API server
/// usually releases the address within milliseconds, but takes longer under load.
const IP_RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn apply_node_services(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    report_obstacle(v, &mut plan);
    if v.snapshot.desired.access.has_primary_service {
        write_service(v, ServiceTarget::Primary, ServiceKind::ClusterIp, true, &mut plan);
    }
    let desired = services::desired_services(v);
    let is_removing_external = has_external_services(&v.snapshot.kubernetes)
        && desired.as_ref().is_none_or(|desired| !desired.kind.is_external());
    if is_removing_external {
        let message = "Removing the external Services once no node redirects clients to them";
        plan.wait(None, Stage::SwitchingEndpoints, message.to_owned());
        if !DesiredEndpoints::new(v).is_switch_complete(v) {
            return plan;
        }
    }
    if let Some(desired) = &desired {
        write_services(v, desired, &mut plan);
        // Do not wait here for internal Services that provide stable addresses. `report_address_problems` reports
        // that wait, which has a timeout.
        if desired.kind.is_external() || !addresses::are_enabled(v) {
            wait_for_addresses(v, desired, &mut plan);
        }
    }
    remove_unneeded_services(v, &mut plan);
    plan.steps.truncate(MAX_SERVICES_PER_PASS);
    plan
}

/// Reports what keeps the external access in the spec from being applied.
fn report_obstacle(v: &ClusterView<'_>, plan: &mut Plan) {
    let Some(external) = &v.snapshot.desired.access.external else { return };
    let obstacle = if external::is_in_use(v) {
        external::refusal(v, external).or_else(|| external::unauthenticated_access_obstacle(v))
    } else {
        external::obstacle_to_exposing(v, external)
    };
    match obstacle {
        Some(Obstacle::Refused(reason, advice)) => plan.block(reason, None, advice),
        Some(Obstacle::Pending(message)) => plan.wait(None, Stage::SwitchingEndpoints, message),
        Some(Obstacle::Reported) | None => {}
    }
}

/// Creates or updates the desired Services. No Service becomes external while a node allows unauthenticated access.
fn write_services(v: &ClusterView<'_>, desired: &DesiredServices, plan: &mut Plan) {
    let may_expose = !desired.kind.is_external() || external::unauthenticated_access_obstacle(v).is_none();
    for target in &desired.targets {
        let may_write = match v.snapshot.kubernetes.services.get(target).and_then(ServiceState::present) {
            Some(service) => !desired.is_frozen && (may_expose || service.kind.is_external()),
            None => may_expose,
        };
        write_service(v, *target, desired.kind, may_write, plan);
    }
}

/// Creates or updates the Service, or reports a conflict if it has a different owner.
fn write_service(
    v: &ClusterView<'_>,
    target: ServiceTarget,
    kind: ServiceKind,
    may_write: bool,
    plan: &mut Plan,
) {
    let (note, previous_address, route) = match v.snapshot.kubernetes.services.get(&target) {
        Some(ServiceState::Absent) if may_write => {
            let history = &v.snapshot.history.clients;
            let last_known = history.services.get(&target);
            let route = last_known.map(|(_, route)| route.clone()).or_else(|| initial_route(v, target));
            let node_port =
                announced_port(v, target, route.as_ref()).filter(|_| kind == ServiceKind::NodePort);
            let missing_since = history.missing_since.get(&target);
            let waits_for_release = missing_since.is_none_or(|at| v.snapshot.now < *at + IP_RELEASE_TIMEOUT);
            let previous_address =
                KnownAddress { ip: last_known.map(|(ip, _)| *ip), node_port, waits_for_release };
            ("the Service is missing", previous_address, route)
        }
        Some(ServiceState::Present(service)) if may_write && needs_update(service, kind) => {
            let route = service.route.clone().or_else(|| initial_route(v, target));
            ("the Service differs from the spec", KnownAddress::default(), route)
        }
        Some(ServiceState::Foreign(conflict)) => {
            // An internal Service that the operator routes is optional, so a conflict only makes its address
            // unusable.
            let is_optional = !kind.is_external() && initial_route(v, target).is_some();
            let reason =
                if is_optional { BlockReason::AddressUnusable } else { BlockReason::ForeignOperator };
            return plan.block(reason, None, conflict.clone());
        }
        Some(ServiceState::Absent | ServiceState::Present(_)) | None => return,
    };
    let name = service_name(&v.snapshot.desired.key.name, target);
    let step = ApiStep::ApplyService { name, target, kind, known: previous_address, route };
    plan.steps.push(Proposal::new(step, Reason::Settings, note));
}

fn needs_update(service: &ExistingService, kind: ServiceKind) -> bool {
    (service.kind != kind || !service.is_current) && !service.terminating
}

/// Returns the Pod that a new Service should point at, or `None` if the operator does not choose its backend.
fn initial_route(v: &ClusterView<'_>, target: ServiceTarget) -> Option<Route> {
    let to = match target {
        ServiceTarget::AnyMember => None,
        ServiceTarget::Primary => Some(v.primary(Shard(0)).map_or((Shard(0), 0), |(m, _)| m.pod.place())),
        ServiceTarget::Member(shard, index) => addresses::are_enabled(v).then_some((shard, index)),
    };
    to.map(|to| Route { to, holder: None })
}

/// Returns the port that clients know for this target, so that a recreated Service can reuse it. Returns `None` for
/// the default client port.
fn announced_port(v: &ClusterView<'_>, target: ServiceTarget, route: Option<&Route>) -> Option<u16> {
    let port = match target {
        ServiceTarget::AnyMember => v.snapshot.recorded.external_port,
        ServiceTarget::Primary => None,
        ServiceTarget::Member(shard, index) => {
            let member = match route {
                Some(route) => v.by_id(&route.holder.as_ref()?.node)?,
                None => v.members(shard).iter().find(|m| m.pod.index == index)?,
            };
            Some(member.node()?.endpoint()?.port)
        }
    };
    port.filter(|port| *port != CLIENT_PORT)
}

fn wait_for_addresses(v: &ClusterView<'_>, desired: &DesiredServices, plan: &mut Plan) {
    let is_foreign =
        |target| matches!(v.snapshot.kubernetes.services.get(target), Some(ServiceState::Foreign(_)));
    let mut without_address =
        desired.targets.iter().filter(|t| !services::has_address(v, **t) && !is_foreign(*t));
    let Some(first) = without_address.next() else { return };
    let name = service_name(&v.snapshot.desired.key.name, *first);
    let others_suffix = match without_address.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    // A member joining an exposed cluster counts as being added until its Service has an address.
    let awaits_external_address =
        |(m, node)| external::external_endpoint(v, node).is_none() && !external::is_member_reachable(v, m);
    let stage = if v.responding().any(awaits_external_address) {
        Stage::AddingPods
    } else {
        Stage::SwitchingEndpoints
    };
    plan.wait(None, stage, format!("Waiting for an address to be assigned to Service {name}{others_suffix}"));
}

/// Deletes Services that are no longer needed. While the operator routes stable addresses, a Service that provides
/// one is kept, since a client may know no other address. It only loses its node port and load balancer.
fn remove_unneeded_services(v: &ClusterView<'_>, plan: &mut Plan) {
    let (desired, are_routed) = (services::desired_targets(v), addresses::are_routed(v));
    for (target, state) in
        v.snapshot.kubernetes.services.iter().filter(|(target, _)| !desired.contains(target))
    {
        let Some(service) = state.present().filter(|service| !service.terminating) else { continue };
        if are_routed && service.route.is_some() && *target != ServiceTarget::Primary {
            write_service(v, *target, ServiceKind::ClusterIp, true, plan);
        } else {
            let step = ApiStep::DeleteService { name: service_name(&v.snapshot.desired.key.name, *target) };
            plan.steps.push(Proposal::new(step, Reason::Settings, "clients no longer need it"));
        }
    }
}
