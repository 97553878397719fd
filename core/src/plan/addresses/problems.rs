//! Reports addresses and hostnames that are broken or still pending.

use crate::model::addresses::external::ServiceTarget;
use crate::model::addresses::probes::Verdict;
use crate::model::quantity::format_count;
use crate::model::{Advice, BlockReason, Object, Plan, Shard, Stage};
use crate::plan::analysis::addresses::{self, Address, host_names, reach};
use crate::resources::addresses::services::service_name;
use crate::view::ClusterView;

const USE_POD_ADDRESSES: &str = "set spec.networking.addresses to Pod";

pub(crate) fn report_address_problems(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    report_members_awaiting_address(v, &mut plan);
    if host_names::domain_verdict(v) == Verdict::Pending && !host_names::are_in_use(v) {
        let message = "Waiting for the cluster domain to resolve".to_owned();
        plan.wait(None, Stage::SwitchingEndpoints, message);
    }
    for advice in [broken_route(v), wrong_domain(v).or_else(|| unresolved_name(v))].into_iter().flatten() {
        plan.block(BlockReason::AddressUnusable, None, advice);
    }
    plan
}

/// Describes a Service that does not route to its node. The node keeps announcing the address, because
/// the fault may affect only the operator's worker.
fn broken_route(v: &ClusterView<'_>) -> Option<Advice> {
    if !addresses::are_enabled(v) {
        return None;
    }
    let announced =
        v.responding().filter_map(|(m, node)| Some((addresses::announced_by(v, m)?.target(), m, node)));
    let primary = v.primary(Shard(0)).map(|(m, node)| (ServiceTarget::Primary, m, node));
    let (target, member, _) = announced.chain(primary).find(|(target, _, node)| {
        let ip = v.snapshot.kubernetes.service(*target).and_then(|service| service.ip);
        ip.is_some_and(|ip| addresses::route_verdict(v, ip, node) == Verdict::Broken)
    })?;
    let service = service_name(&v.snapshot.desired.key.name, target);
    Some(Advice::new(
        format!("Connections to Service {service} do not reach {}", member.pod.name),
        format!("check its EndpointSlices, kube-proxy and the NetworkPolicies, or {USE_POD_ADDRESSES}"),
    ))
}

/// Describes the problem if the cluster domain in the spec does not resolve.
fn wrong_domain(v: &ClusterView<'_>) -> Option<Advice> {
    let domain = v
        .snapshot
        .desired
        .host_names
        .as_ref()
        .filter(|_| host_names::domain_verdict(v) == Verdict::Broken)?;
    Some(Advice::new(
        format!("Hostnames in {domain} do not resolve, so the nodes keep what they announce"),
        "set spec.networking.clusterDomain to the domain in a Pod's /etc/resolv.conf",
    ))
}

/// Describes an announced stable address whose hostname does not resolve to its Service, if there is one.
fn unresolved_name(v: &ClusterView<'_>) -> Option<Advice> {
    let mut announced = v.all_members().filter_map(|m| addresses::announced_by(v, m));
    let address =
        announced.find(|address| host_names::name_verdict(v, address.target()) == Verdict::Broken)?;
    let remedy = if v.snapshot.kubernetes.outdated_objects.contains(&Object::Endpoints) {
        "allow the operator to write its EndpointSlice"
    } else {
        "use a cluster DNS that reads EndpointSlices, which kube-dns does not"
    };
    let name = service_name(&v.snapshot.desired.key.name, address.target());
    Some(Advice::new(
        format!("The hostname {name} does not resolve to its Service, so clients are given Pod hostnames"),
        format!("{remedy}, or {USE_POD_ADDRESSES}"),
    ))
}

/// Reports members that are still switching addresses or have timed out waiting for a stable address.
fn report_members_awaiting_address(v: &ClusterView<'_>, plan: &mut Plan) {
    if !addresses::are_routed(v) {
        return;
    }
    let (mut switching, mut overdue) = (Vec::new(), Vec::new());
    // `replication_enabled` shows that the operator has set up the node.
    for (member, node) in v.responding().filter(|(m, node)| m.is_staying() && node.replication_enabled) {
        let desired = addresses::desired_for(v, member).map(|address| address.ip);
        let has_desired = node.announced_ip() == desired && (desired.is_some() || !addresses::are_enabled(v));
        let is_routed = |address: Address<'_>| {
            address.leads_to(member) && addresses::route_verdict(v, address.ip, node) == Verdict::Works
        };
        if !has_desired
            && reach::is_address_overdue(v, node)
            && !addresses::desired_for(v, member).is_some_and(is_routed)
        {
            overdue.push(member);
        } else if !has_desired || !reach::is_address_known(v, member, node) {
            switching.push(member);
        }
    }
    if let Some(first) = switching.first() {
        // Distinguish a change of `spec.networking.addresses` from a new member that is getting its address.
        let is_mode_switch = !addresses::are_enabled(v)
            || (first.is_in_service() && first.node().is_some_and(|node| node.announced_ip().is_none()));
        let stage = if is_mode_switch { Stage::SwitchingEndpoints } else { Stage::Agreeing };
        let kind = if addresses::are_enabled(v) { "stable addresses" } else { "Pod addresses" };
        plan.wait(
            None,
            stage,
            format!("Switching clients to {kind}: {} left", format_count(switching.len(), "node")),
        );
    }
    if let Some(member) = overdue.first() {
        let (cause, remedy) = match addresses::desired_for(v, member) {
            Some(address) => {
                let service = service_name(&v.snapshot.desired.key.name, address.target());
                (
                    format!("the operator cannot reach it through Service {service}"),
                    "check kube-proxy and the NetworkPolicies",
                )
            }
            None => ("its shard has no free Service".to_owned(), "allow the operator to create one"),
        };
        let problem = format!("{} has no stable address because {cause}", member.pod.name);
        let next = format!("{remedy}, or {USE_POD_ADDRESSES}");
        plan.block(BlockReason::AddressUnusable, None, Advice::new(problem, next));
    }
}
