//! Routes: gives each member a stable address, and points each stable address and the primary Service at a serving
//! node. See docs/contribute/design/stable-addresses.md.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use crate::model::addresses::external::ServiceTarget;
use crate::model::addresses::{Holder, Route};
use crate::model::{ApiStep, NodeReport, Observed, Phase, Plan, ProbeFailure, Proposal, Reason, Shard, Step};
use crate::plan::analysis::addresses::connections::{is_being_demoted, is_departing};
use crate::plan::analysis::addresses::services::MAX_SERVICES_PER_PASS;
use crate::plan::analysis::addresses::{self, Address, Fit};
use crate::plan::analysis::liveness::Liveness;
use crate::plan::analysis::members::is_retired;
use crate::plan::analysis::shards::has_slots;
use crate::resources::addresses::services::{publishes_unready, service_name};
use crate::view::{ClusterView, Member};

/// How long a member may be unresponsive before its address is routed to another member.
const UNRESPONSIVE: Duration = Duration::from_secs(1);

pub(crate) fn route_services(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    plan.steps.extend(route_to_primary(v));
    let shard_of = |target: &ServiceTarget| {
        if let ServiceTarget::Member(shard, _) = target { Some(*shard) } else { None }
    };
    let shards: BTreeSet<Shard> = v.snapshot.kubernetes.services.keys().filter_map(shard_of).collect();
    if addresses::are_routed(v) {
        let listed = listed_addresses(v);
        for shard in shards {
            route_shard(v, shard, &listed, &mut plan);
        }
        plan.steps.sort_by_key(|proposal| !proposal.is_urgent);
    } else {
        let routed = shards.into_iter().flat_map(|shard| addresses::of_shard(v, shard));
        plan.steps.extend(routed.filter(|address| address.route.is_some()).map(|address| {
            route_step(v, address.target(), None, Reason::Settings, "no node announces it any more")
        }));
    }
    sync_publish_not_ready(v, &mut plan);
    plan.steps.truncate(2 * MAX_SERVICES_PER_PASS);
    plan
}

/// Updates `publishNotReadyAddresses`, except on Services where a planned route change already does.
fn sync_publish_not_ready(v: &ClusterView<'_>, plan: &mut Plan) {
    let (cluster, kubernetes) = (&v.snapshot.desired.key.name, &v.snapshot.kubernetes);
    for (&target, state) in &kubernetes.services {
        let Some(service) = state.present().filter(|service| !service.follows_readiness) else { continue };
        let reroutes = |p: &Proposal| matches!(p.step, Step::Api(ApiStep::RouteService { target: other, .. }) if other == target);
        if !plan.steps.iter().any(reroutes) {
            let publish = publishes_unready(cluster, kubernetes, target, service.route.as_ref());
            let step = ApiStep::PublishUnready { name: service_name(cluster, target), target, publish };
            plan.steps.push(Proposal::new(step, Reason::Report, "the readiness of its Pod has changed"));
        }
    }
}

fn route_step(
    v: &ClusterView<'_>,
    target: ServiceTarget,
    route: Option<Route>,
    reason: Reason,
    note: &str,
) -> Proposal {
    let name = service_name(&v.snapshot.desired.key.name, target);
    Proposal::new(ApiStep::RouteService { name, target, route }, reason, note)
}

/// Identifies the member as an address's holder.
fn as_holder(member: &Member<'_>) -> Option<Holder> {
    Some(Holder { node: member.node()?.id.clone(), pod_ip: member.pod.ip? })
}

/// Points the primary Service at shard 0's primary. Does nothing while that primary rejects clients because a
/// planned failover is about to demote it.
fn route_to_primary(v: &ClusterView<'_>) -> Option<Proposal> {
    let target = ServiceTarget::Primary;
    let service = v.snapshot.kubernetes.service(target)?;
    let (primary, node) = v.primary(Shard(0))?;
    if node.refuses_clients() && is_being_demoted(v, node) {
        return None;
    }
    let route = Some(Route { to: primary.pod.place(), holder: as_holder(primary) });
    (route != service.route)
        .then(|| route_step(v, target, route, Reason::Repair, "it follows the primary").urgent())
}

/// Returns the stable addresses that any node advertises to clients.
fn listed_addresses(v: &ClusterView<'_>) -> BTreeSet<IpAddr> {
    let lists = v.peer_lists().iter().filter(|list| list.reported_by.iter().any(|(m, _)| m.takes_part()));
    let listed = lists.flat_map(|list| list.lines().filter_map(|(_, peer)| peer.announced));
    listed.chain(v.responding().filter_map(|(_, node)| node.announced_ip())).collect()
}

/// Assigns the shard's free addresses to members, and updates the routes that have changed. `listed` holds the
/// addresses that any node still advertises.
fn route_shard(v: &ClusterView<'_>, shard: Shard, listed: &BTreeSet<IpAddr>, plan: &mut Plan) {
    let shard_addresses: Vec<Address<'_>> = addresses::of_shard(v, shard).collect();
    let mut holder_by_index: BTreeMap<u16, Holder> = shard_addresses
        .iter()
        .filter_map(|address| Some((address.index, remaining_holder(v, address, listed)?)))
        .collect();
    let mut claimed = BTreeSet::new();
    for member in members_that_may_claim(v, shard) {
        let announced_ip = member.node().and_then(NodeReport::announced_ip);
        let is_free = |address: &&Address<'_>| {
            !holder_by_index.contains_key(&address.index)
                && (!listed.contains(&address.ip) || announced_ip == Some(address.ip))
        };
        if let Some(address) = better_address(v, member, shard_addresses.iter().filter(is_free)) {
            holder_by_index.extend(as_holder(member).map(|holder| (address.index, holder)));
            claimed.insert(address.index);
        }
    }
    for address in
        shard_addresses.iter().filter(|address| address.route.is_some() || addresses::are_enabled(v))
    {
        let holder = holder_by_index.remove(&address.index);
        let route = Route { to: destination(v, address, holder.as_ref()), holder };
        if address.route == Some(&route) {
            continue;
        }
        let (target, route) = (address.target(), Some(route));
        plan.steps.push(if claimed.contains(&address.index) || address.route.is_none() {
            route_step(v, target, route, Reason::Settings, "a member needs an address")
        } else {
            route_step(v, target, route, Reason::Repair, "it must point to a serving node").urgent()
        });
    }
}

/// Returns the address's holder, or `None` if the address can be reassigned. It can be once the holder should no longer
/// announce it or has been forgotten, and no node lists the address any more. Two nodes must never be listed at the
/// same address.
fn remaining_holder(v: &ClusterView<'_>, address: &Address<'_>, listed: &BTreeSet<IpAddr>) -> Option<Holder> {
    let holder = address.holder()?;
    let is_needed = match v.by_id(&holder.node) {
        Some(member) => {
            addresses::desired_for(v, member).is_some_and(|desired| desired.index == address.index)
        }
        // The nodes that list the holder may be unresponsive too, and only the route leads them back to its Pod.
        None => {
            v.responding().next().is_none()
                || v.listed_ids_without_reply().contains(&holder.node)
                || v.members_at(holder.pod_ip).iter().any(|m| Liveness::of(v, m).may_hold_data())
        }
    };
    (is_needed || listed.contains(&address.ip)).then(|| holder.clone())
}

/// Returns the members that may claim an address. Those that already hold one go first, so that a replacement can
/// move from the shard's spare address (the extra one for joining members) to the regular address that its
/// predecessor released.
fn members_that_may_claim<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> Vec<&'v Member<'a>> {
    if !addresses::are_needed(v, shard) {
        return Vec::new();
    }
    let may_claim = |m: &&Member<'_>| {
        // The operator has set up the node, and has not excluded it from elections in order to remove it.
        let is_active = m.node().is_some_and(|node| node.replication_enabled) && !is_retired(m);
        is_active
            && m.takes_part()
            && (addresses::are_enabled(v) || addresses::best_held_address(v, m).is_some())
    };
    let mut eligible: Vec<_> = v.members(shard).iter().filter(may_claim).collect();
    eligible.sort_by_key(|m| (addresses::best_held_address(v, m).is_none(), m.pod.index));
    eligible
}

/// Returns the free address that the member should take, or `None` if it should keep what it has.
///
/// A new member starts on the spare address. The regular addresses, which clients already know,
/// therefore never route to a node that has not joined or has no data.
fn better_address<'f, 'a>(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    free: impl Iterator<Item = &'f Address<'a>>,
) -> Option<&'f Address<'a>> {
    let fit = |address: &Address<'_>| addresses::fit(v, member, address.index);
    let is_joining = v.snapshot.recorded.formation_complete
        && has_slots(v, member.pod.shard)
        && !has_data(v, member)
        && !addresses::is_bound_to_name(v, member);
    let held = addresses::best_held_address(v, member);
    if held.is_some() && is_joining {
        return None;
    }
    let announced = member.node().and_then(NodeReport::announced_ip);
    let better = free.filter(|address| fit(address) < held.as_ref().map_or(Fit::Reserved, fit));
    better.min_by_key(|address| {
        // A joining member prefers a temporary address, and any other member a permanent one.
        let is_wrong_kind = (fit(address) == Fit::Permanent) == is_joining;
        (Some(address.ip) != announced, is_wrong_kind, address.index != member.pod.index)
    })
}

/// Whether the member is its shard's primary or a connected replica.
fn has_data(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let primary = v.primary(member.pod.shard).map(|(primary, _)| primary);
    primary.into_iter().chain(v.connected_replicas(member.pod.shard)).any(|m| m.pod.uid == member.pod.uid)
}

/// Whether clients may be routed to the member: it is running and not about to exit.
fn can_serve(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    match member.observed {
        Observed::Reported(_) => !is_departing(member),
        Observed::Unreachable(ProbeFailure::Refused) => false,
        Observed::Unreachable(_) | Observed::NotProbed => {
            let is_brief_outage =
                v.snapshot.history.unreachable_for(&member.pod.uid, v.snapshot.now) < UNRESPONSIVE;
            member.pod.phase == Phase::Running && (is_brief_outage || v.is_alive(member))
        }
    }
}

/// Returns the shard and index of the Pod that the address should route to: its holder's Pod, or else another
/// serving Pod. If there is none, the route stays as it is.
fn destination(v: &ClusterView<'_>, address: &Address<'_>, holder: Option<&Holder>) -> (Shard, u16) {
    let current = address.route.map_or((address.shard, address.index), |route| route.to);
    let members = v.members(address.shard);
    let holder_member = match holder {
        Some(holder) => v.by_id(&holder.node).or_else(|| {
            members
                .iter()
                .find(|m| m.node().is_none() && m.pod.ip == Some(holder.pod_ip) && address.leads_to(m))
        }),
        None => members.iter().find(|m| m.pod.index == address.index && addresses::is_bound_to_name(v, m)),
    };
    holder_member
        .filter(|member| can_serve(v, member))
        .or_else(|| next_holder(v, address))
        .or_else(|| v.primary(address.shard).map(|(primary, _)| primary))
        .or_else(|| member_of_other_shard(v, address.shard, current))
        .map_or(current, |member| member.pod.place())
}

/// Returns the member that will claim this regular address once it is free. Routing there early means
/// that new connections already reach the right node.
fn next_holder<'v, 'a>(v: &'v ClusterView<'a>, address: &Address<'_>) -> Option<&'v Member<'a>> {
    v.staying(address.shard).find(|m| {
        addresses::uses_spare_address(v, m)
            && addresses::fit(v, m, address.index) == Fit::Permanent
            && has_data(v, m)
    })
}

/// Returns a fallback backend for an address whose shard has no slots. A replica is preferred, because
/// it can disconnect its clients without disturbing writers if the shard gets slots again.
fn member_of_other_shard<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
    current: (Shard, u16),
) -> Option<&'v Member<'a>> {
    // A new shard is about to have its own members, and the fallback would then have to disconnect its clients.
    let is_new = v.snapshot.desired.wants(shard) && current.0 == shard;
    if !v.snapshot.recorded.formation_complete || has_slots(v, shard) || is_new {
        return None;
    }
    let is_usable_current =
        |m: &&Member<'_>| m.pod.place() == current && current.0 != shard && can_serve(v, m);
    let with_primary = (0..v.snapshot.desired.shards).map(Shard).filter(|other| v.primary(*other).is_some());
    v.members(current.0).iter().find(is_usable_current).or_else(|| {
        let other = with_primary.cycle().nth(shard.0.into())?;
        v.synced_replicas(other).first().or(v.primary(other).map(|(primary, _)| primary))
    })
}
