//! Parses the test case lines for stable addresses (a Service IP for each member) and client connections.
//! The parent module documents their syntax.

use valkey_cluster_core::model::addresses::activity::{Activity, ClientSample};
use valkey_cluster_core::model::addresses::announcement::{HOST_NAME, address_settings};
use valkey_cluster_core::model::addresses::external::{
    ExistingService, ServiceKind, ServiceState, ServiceTarget,
};
use valkey_cluster_core::model::addresses::history::{Announcement, PrimaryRecord, RouteUse};
use valkey_cluster_core::model::addresses::probes::Probe;
use valkey_cluster_core::model::addresses::refusal::marker_name;
use valkey_cluster_core::model::addresses::{Addresses, Holder, Route};
use valkey_cluster_core::model::{Moment, NodeReport, Observed, Pod, PodUid, Shard, Snapshot};
use valkey_cluster_core::plan::analysis::addresses::services::desired_targets;
use valkey_cluster_core::view::ClusterView;

use super::base::{NOW, ip, node_id, pod_name, rebuild_peer_lists, service_ip};
use super::external::{existing_service, reports};
use super::words::{ParseResult, parse, parse_member, split_pair};

/// A member's shard and index.
type Place = (Shard, u16);

/// Applies one word of an `addresses` line, which configures stable addresses for the whole cluster.
pub(super) fn apply_addresses(s: &mut Snapshot, word: &str) -> ParseResult {
    for node in reports(s) {
        for (key, value) in address_settings(None) {
            node.config.entry(key.to_owned()).or_insert(value);
        }
    }
    match split_pair(word) {
        ("Service", "") => s.desired.access.addresses = Some(Addresses::Service),
        ("Pod", "") => s.desired.access.addresses = Some(Addresses::Pod),
        ("primary", "") => s.desired.access.has_primary_service = true,
        ("reachable", ms) => s.desired.access.min_reachable_ms = parse(ms)?,
        ("absent", "") => {
            let targets = desired_targets(&ClusterView::new(s));
            s.kubernetes.services =
                targets.into_iter().map(|target| (target, ServiceState::Absent)).collect();
        }
        ("served", "") => {
            for target in desired_targets(&ClusterView::new(s)) {
                add_service(s, target);
            }
        }
        ("used", "") => {
            let places: Vec<Place> = s.kubernetes.pods.values().map(Pod::place).collect();
            for place in places {
                assign_address(s, place, ServiceTarget::Member(place.0, place.1))?;
            }
        }
        ("unresolved", ms) => {
            record_probe_failure(s, Probe::Domain(s.desired.host_names.clone().ok_or("no names")?), ms)?;
        }
        ("unused", ms) => s.history.clients.last_used = Some(ago(ms)?),
        _ => return Err(format!("unknown word {word:?}")),
    }
    Ok(())
}

/// Adds a Service that routes to its shard's first member, unless the Service already exists.
fn add_service(s: &mut Snapshot, target: ServiceTarget) {
    let (to, holder) = match target {
        ServiceTarget::Member(shard, _) => ((shard, 0), None),
        ServiceTarget::Primary => ((Shard(0), 0), Some(holder((Shard(0), 0)))),
        ServiceTarget::AnyMember => return,
    };
    let present = s.kubernetes.services.get(&target).and_then(ServiceState::present).cloned();
    let service = present.unwrap_or_else(|| existing_service(target, ServiceKind::ClusterIp));
    let route = service.route.clone().or(Some(Route { to, holder }));
    s.kubernetes.services.insert(target, ServiceState::Present(ExistingService { route, ..service }));
}

/// Applies one word of an `address` line, which changes one Service. `address` is a member or `primary`.
pub(super) fn apply_address(s: &mut Snapshot, address: &str, word: &str) -> ParseResult {
    let target = target(address)?;
    add_service(s, target);
    match split_pair(word) {
        ("of", member) => assign_address(s, parse_member(member)?, target)?,
        ("to", member) => route(s, target)?.to = parse_member(member)?,
        ("holder", "none") => route(s, target)?.holder = None,
        ("holder", member) => route(s, target)?.holder = Some(holder(parse_member(member)?)),
        ("failing", ms) => {
            let (shard, index) = route(s, target)?.to;
            record_probe_failure(s, Probe::Route(service_ip(target), node_id(shard, index)), ms)?;
        }
        ("unresolved", ms) => {
            let (shard, index) = parse_member(address)?;
            record_probe_failure(s, Probe::Name(shard, index), ms)?;
        }
        ("withdrawn", "") => service(s, target)?.route = None,
        ("readiness", "changed") => service(s, target)?.follows_readiness = false,
        ("deleted", ms) => {
            s.history.clients.missing_since.insert(target, ago(ms)?);
            let last_known = (service_ip(target), route(s, target)?.clone());
            s.history.clients.services.insert(target, last_known);
            s.kubernetes.services.insert(target, ServiceState::Absent);
        }
        _ => return Err(format!("unknown word {word:?}")),
    }
    Ok(())
}

/// Routes the Service to the member and makes the member announce its address. A member with a hostname
/// also announces the Service's hostname.
fn assign_address(s: &mut Snapshot, member: Place, target: ServiceTarget) -> ParseResult {
    add_service(s, target);
    *route(s, target)? = Route { to: member, holder: Some(holder(member)) };
    let node = node(s, member)?;
    node.config
        .extend(address_settings(Some(service_ip(target))).map(|(key, value)| (key.to_owned(), value)));
    if let (Some(endpoint), ServiceTarget::Member(shard, index)) = (node.endpoint(), target) {
        let (_, domain) = endpoint.host.split_once('.').ok_or("no domain")?;
        node.config.insert(HOST_NAME.to_owned(), format!("{}.{domain}", pod_name(shard, index)));
    }
    s.history.clients.announced.remove(&node_id(member.0, member.1));
    rebuild_peer_lists(s);
    Ok(())
}

/// Applies one word of a `clients` line, which sets what the operator knows about the clients of the member
/// named by `address`. Times are in milliseconds ago.
pub(super) fn apply_clients(s: &mut Snapshot, address: &str, word: &str) -> ParseResult {
    let member = parse_member(address)?;
    let node = node(s, member)?;
    // The operator has locked clients out by disabling the `default` user and adding its marker user.
    if word == "refused" {
        node.users
            .get_or_insert_default()
            .extend([marker_name("default"), "default".to_owned()].map(|user| (user, "off".to_owned())));
        return Ok(());
    }
    let (id, ip, endpoint) = (node.id.clone(), node.announced_ip(), node.endpoint());
    let history = &mut s.history.clients;
    match split_pair(word) {
        ("announced", ms) => {
            history.announced.insert(id, Announcement { ip, endpoint, since: Some(ago(ms)?) });
        }
        ("unsettled", ms) => drop(history.unsettled_since.insert(id, ago(ms)?)),
        // A client has connected since a sample taken `ms` ago. With `rejected`, the node has also sent a `MOVED`
        // reply or an authentication error.
        ("rejected" | "arrived", ms) => {
            let mut activity = Activity::new(ago("30000")?);
            let before = ClientSample { has_client_list: true, ..ClientSample::default() };
            activity.record(before, ago(ms)?);
            let (rejections, newest_connection) =
                (word.starts_with("rejected").into(), Some((1, [10, 9, 9, 9].into())));
            activity.record(ClientSample { rejections, newest_connection, ..before }, Moment(NOW));
            history.activity.insert(id, activity);
        }
        ("closed", ms) => drop(history.closed_at.insert(id, ago(ms)?)),
        ("led", ms) => {
            history
                .primaries
                .insert(id, PrimaryRecord { until: ago(ms)?, redirects: 0, redirected_at: ago(ms)? });
        }
        ("redirected", ms) => {
            history.primaries.get_mut(&id).ok_or("put led= first")?.redirected_at = ago(ms)?;
        }
        // through=<Service>[:<ms>]: the Service routes to this node, or did until `ms` ago
        ("through", route_use) => {
            let (service, route_use) = match route_use.split_once(':') {
                Some((service, ms)) => (service, RouteUse::Ended(ago(ms)?)),
                None => (route_use, RouteUse::Open(Moment(NOW))),
            };
            history.visits.entry(id).or_default().insert(target(service)?, route_use);
        }
        _ => return Err(format!("unknown word {word:?}")),
    }
    Ok(())
}

/// Records that a probe has been failing for this many milliseconds.
fn record_probe_failure(s: &mut Snapshot, probe: Probe, ms: &str) -> ParseResult {
    s.history.clients.probes.record(probe.clone(), Some(false), ago(ms)?);
    s.history.clients.probes.record(probe, Some(false), Moment(NOW));
    Ok(())
}

/// Returns the time this many milliseconds before now.
fn ago(ms: &str) -> Result<Moment, String> {
    Ok(Moment(NOW - parse::<i64>(ms)?))
}

/// Parses a Service's name in a test case: `primary`, or a member such as `0-1`.
fn target(address: &str) -> Result<ServiceTarget, String> {
    if address == "primary" {
        return Ok(ServiceTarget::Primary);
    }
    parse_member(address).map(|(shard, index)| ServiceTarget::Member(shard, index))
}

/// Returns the record saying that this member announces a Service's address.
fn holder((shard, index): Place) -> Holder {
    Holder { node: node_id(shard, index), pod_ip: ip(shard, index) }
}

fn route(s: &mut Snapshot, target: ServiceTarget) -> Result<&mut Route, String> {
    service(s, target)?.route.as_mut().ok_or_else(|| "the Service has no route".to_owned())
}

fn service(s: &mut Snapshot, target: ServiceTarget) -> Result<&mut ExistingService, String> {
    match s.kubernetes.services.get_mut(&target) {
        Some(ServiceState::Present(service)) => Ok(service),
        _ => Err("no such Service".to_owned()),
    }
}

fn node(s: &mut Snapshot, (shard, index): Place) -> Result<&mut NodeReport, String> {
    match s.valkey.nodes.get_mut(&PodUid::new(format!("u{shard}-{index}"))) {
        Some(Observed::Reported(node)) => Ok(node),
        _ => Err("no such node".to_owned()),
    }
}
