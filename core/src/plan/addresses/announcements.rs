//! What nodes announce to clients: their addresses, zones, hostnames and ports, and whether redirects use
//! hostnames or IP addresses.
//!
//! A node returns `?` for a hostname that it does not know. Every node therefore gets its name first, and
//! redirects clients by name only once it knows the names of all its peers. When switching back, the names
//! are removed once no node redirects clients to them.

use std::collections::BTreeMap;

use crate::model::addresses::announcement::{
    BY_ADDRESS, BY_NAME, ENDPOINT_TYPE, HOST_NAME, ZONE, address_settings,
};
use crate::model::addresses::endpoint::Endpoint;
use crate::model::addresses::probes::Verdict;
use crate::model::quantity::format_count;
use crate::model::{NodeReport, NodeStep, Plan, Proposal, Reason, Stage};
use crate::plan::analysis::addresses;
use crate::plan::analysis::addresses::endpoints::DesiredEndpoints;
use crate::plan::analysis::addresses::host_names;
use crate::plan::analysis::addresses::{external, reach};
use crate::view::{ClusterView, Member};

/// How long a node keeps announcing a stable address that is no longer assigned to it, in milliseconds. This is
/// long enough for a deleted Service to be recreated.
const UNASSIGNED_ADDRESS_GRACE_MS: i64 = 3_000;

pub(crate) fn update_announcements(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    let endpoints = DesiredEndpoints::new(v);
    for (member, node) in v.responding() {
        let endpoint =
            endpoints.of(v, member, node).filter(|_| !announces_unassigned_address(v, member, node));
        let endpoint = endpoint.into_iter().flat_map(Endpoint::settings);
        let zone = v.snapshot.worker_of(member.pod).and_then(|worker| worker.zone.as_ref());
        let settings = endpoint.chain(zone.map(|zone| (ZONE, zone.as_str().to_owned())));
        plan.steps.extend(configure_step(v, member, node, settings, "what the node announces to clients"));
        plan.steps.extend(address_step(v, &endpoints, member, node));
    }
    switch_endpoint_type(v, &endpoints, &mut plan);
    let remaining = endpoints.count_switching_members(v);
    if remaining > 0 {
        let name_kind = if v.snapshot.desired.access.external.is_some() { "external" } else { "internal" };
        plan.wait(
            None,
            Stage::SwitchingEndpoints,
            format!("Switching clients to {name_kind} names: {} left", format_count(remaining, "node")),
        );
    }
    plan
}

/// Whether the node announces a stable address that is not assigned to it, for example because the Service was deleted.
/// Its hostname is then left unchanged.
fn announces_unassigned_address(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    node.announced_ip().is_some() && addresses::announced_by(v, member).is_none()
}

/// Returns the step that changes the node's announced address, along with the matching hostname and
/// port.
fn address_step(
    v: &ClusterView<'_>,
    endpoints: &DesiredEndpoints<'_>,
    member: &Member<'_>,
    node: &NodeReport,
) -> Option<Proposal> {
    let desired = addresses::desired_for(v, member);
    let ip = desired.map(|address| address.ip);
    if ip == node.announced_ip() {
        return None;
    }
    // Announce a stable address only once it reaches this node and any DNS lookup of its name has finished. Stop
    // announcing one at once if stable addresses are disabled, and otherwise after a grace period.
    let is_due = match desired {
        Some(address) => {
            let awaits_name = endpoints.uses_host_names()
                && host_names::name_verdict(v, address.target()) == Verdict::Pending;
            address.leads_to(member)
                && addresses::route_verdict(v, address.ip, node) == Verdict::Works
                && !awaits_name
        }
        None => !addresses::are_enabled(v) || reach::address_wait_ms(v, node) >= UNASSIGNED_ADDRESS_GRACE_MS,
    };
    let target = desired.map(|address| address.target()).or_else(|| external::service_target_of(v, member));
    let endpoint = endpoints.with_service(v, member, node, target).into_iter().flat_map(Endpoint::settings);
    let explanation = if ip.is_some() { "it has a stable address" } else { "it has no stable address" };
    let step = configure_step(v, member, node, endpoint.chain(address_settings(ip)), explanation)
        .filter(|_| is_due)?;
    // A change is routine unless a member that is in service switches between its Pod address and a stable address.
    let is_routine = member.pod.gate != Some(true) || (ip.is_some() && node.announced_ip().is_some());
    Some(if is_routine { Proposal { why: Reason::Capacity, ..step } } else { step })
}

/// Switches redirects between hostnames and IP addresses, and reports how many nodes have yet to
/// switch.
fn switch_endpoint_type(v: &ClusterView<'_>, endpoints: &DesiredEndpoints<'_>, plan: &mut Plan) {
    let use_host_names = endpoints.uses_host_names();
    let (endpoint_type, noun) =
        if use_host_names { (BY_NAME, "hostnames") } else { (BY_ADDRESS, "addresses") };
    let remaining = host_names::count_members_to_switch(v);
    if remaining == 0 {
        return;
    }
    // A node switches to hostnames only once it knows its peers' names and announces the right name itself.
    for list in v.peer_lists().iter().filter(|list| !use_host_names || host_names::has_all_names(v, list)) {
        for (member, node) in
            list.reported_by.iter().filter(|(m, n)| host_names::needs_switch(v, use_host_names, m, n))
        {
            if !use_host_names
                || node.config.get(HOST_NAME).cloned() == endpoints.of(v, member, node).map(|own| own.host)
            {
                let note = format!("clients should connect to {noun}");
                plan.steps.extend(configure_step(
                    v,
                    member,
                    node,
                    [(ENDPOINT_TYPE, endpoint_type.to_owned())],
                    &note,
                ));
            }
        }
    }
    let message = format!("Switching clients to {noun}: {} left", format_count(remaining, "node"));
    plan.wait(None, Stage::SwitchingEndpoints, message);
}

/// Returns a step that applies the settings whose values differ on the node. Settings that the node
/// does not report are skipped.
fn configure_step<'k>(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
    desired: impl IntoIterator<Item = (&'k str, String)>,
    explanation: &str,
) -> Option<Proposal> {
    let differs =
        |(key, value): &(&str, String)| node.config.get(*key).is_some_and(|reported| reported != value);
    let settings: BTreeMap<String, String> =
        desired.into_iter().filter(differs).map(|(key, value)| (key.to_owned(), value)).collect();
    let on = member.target().filter(|_| !settings.is_empty())?;
    let category = if v.snapshot.recorded.formation_complete { Reason::Settings } else { Reason::Form };
    Some(Proposal::new(NodeStep::Configure { on, settings, only_empty: false }, category, explanation))
}
