//! Detects clients that are still connected to a node they should no longer use.
//!
//! Existing connections survive a change to their Service. A client that is redirected to an address it is
//! already connected to reuses that connection, and would be redirected forever.

use crate::model::addresses::external::ServiceTarget;
use crate::model::addresses::history::{CLIENT_WATCH_MS, RouteUse, SERVICE_TIMEOUT_MS};
use crate::model::{Moment, NodeId, NodeReport, Shard, Snapshot};
use crate::plan::analysis::addresses;
use crate::plan::analysis::members::is_retired;
use crate::plan::analysis::shards::{has_slots, primary_or_designated};
use crate::view::{ClusterView, Member};

/// How long a previous primary must go without redirecting a client before it may exit, in milliseconds.
const NO_REDIRECTS_MS: i64 = 5_000;

/// The maximum time that a previous primary is kept running to redirect clients, in milliseconds. The Lettuce
/// client refreshes its topology at most every 30 s (`adaptiveRefreshTriggersTimeout`).
const MAX_REDIRECTING_MS: i64 = 35_000;

/// How long a departing node must go without a new client connection before it counts as unused, in
/// milliseconds.
const NO_NEW_CLIENTS_MS: i64 = 2_500;

/// Returns the primary that clients expect behind this Service, once the Service routes to it.
pub(crate) fn primary_behind<'v, 'a>(
    v: &'v ClusterView<'a>,
    target: ServiceTarget,
) -> Option<&'v Member<'a>> {
    let route = v.snapshot.kubernetes.service(target)?.route.as_ref()?;
    let primary = match target {
        ServiceTarget::AnyMember => None,
        ServiceTarget::Primary => v.primary(Shard(0)),
        ServiceTarget::Member(shard, _) => primary_or_designated(v, shard)
            .filter(|(m, _)| addresses::announced_by(v, m).is_some_and(|address| address.target() == target)),
    };
    primary.map(|(member, _)| member).filter(|member| member.pod.place() == route.to)
}

/// Returns the Services that route to the node or used to, each with the state of that route.
pub(crate) fn visits<'a>(
    v: &ClusterView<'a>,
    node: &NodeId,
) -> impl Iterator<Item = (ServiceTarget, RouteUse)> + use<'a> {
    v.snapshot
        .history
        .clients
        .visits
        .get(node)
        .into_iter()
        .flatten()
        .map(|(target, route_use)| (*target, *route_use))
}

/// Returns when a route change should have reached all workers. `ended` is when the operator saw the new route
/// replace the old one.
pub(crate) fn propagation_deadline(v: &ClusterView<'_>, ended: Moment) -> Moment {
    ended.plus_ms(v.snapshot.desired.access.min_reachable_ms.min(SERVICE_TIMEOUT_MS))
}

/// Returns the Services whose clients may be stuck on this member, each with the time its route
/// changed.
///
/// Except for the primary Service, a Service is only returned for `CLIENT_WATCH_MS` after the change, because some
/// cluster clients cause redirects indefinitely.
pub(crate) fn rerouted_services(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    node: &NodeReport,
) -> Vec<(ServiceTarget, Moment)> {
    let mut rerouted = Vec::new();
    for (target, route_use) in visits(v, &node.id) {
        // Also count a route whose replacement the operator has not verified yet (`Open`), because the clients'
        // workers may have applied the change already.
        let (RouteUse::Open(at) | RouteUse::Ended(at)) = route_use;
        let has_ended = route_use == RouteUse::Ended(at);
        let is_recent = target == ServiceTarget::Primary || v.snapshot.now.since(at) < CLIENT_WATCH_MS;
        let has_other_primary =
            primary_behind(v, target).is_some_and(|primary| primary.pod.uid != member.pod.uid);
        if is_recent && (has_other_primary || (has_ended && is_departing(member))) {
            rerouted.push((target, at));
        }
    }
    rerouted
}

/// Whether the member owns no slots and is about to exit: its Pod is stopping, or it is retired.
pub fn is_departing(member: &Member<'_>) -> bool {
    (member.is_stopping() || is_retired(member)) && member.node().is_some_and(|node| node.slots().is_empty())
}

/// Whether a route has changed so recently that stuck clients must be noticed quickly.
pub fn is_watching_clients(s: &Snapshot) -> bool {
    let history = &s.history.clients;
    let is_recent =
        |route_use: &RouteUse| matches!(route_use, RouteUse::Ended(at) if s.now.since(*at) < CLIENT_WATCH_MS);
    history
        .activity
        .keys()
        .filter_map(|node| history.visits.get(node))
        .any(|visits| visits.values().any(is_recent))
}

/// Whether the node has disconnected its clients since `moment`.
pub(crate) fn has_disconnected_clients_since(v: &ClusterView<'_>, node: &NodeId, moment: Moment) -> bool {
    v.snapshot.history.clients.closed_at.get(node).is_some_and(|at| *at > moment)
}

/// Whether a worker may still route new connections to this member although another member can serve
/// them. Once its Pod is gone, such a connection would hang until the client times out.
pub(crate) fn is_still_routed_to(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let (s, shard) = (v.snapshot, member.pod.shard);
    let has_other_backend = if has_slots(v, shard) {
        v.primary(shard).is_some()
    } else {
        s.desired.shards().any(|other| v.primary(other).is_some())
    };
    // Monitoring has only just started, so there is no connection history yet.
    let is_unobserved =
        s.history.clients.activity.get(&node.id).is_some_and(|activity| activity.since == s.now);
    let may_have_clients = is_unobserved || has_new_connections(v, node);
    let is_in_use = |(_, route_use)| match route_use {
        RouteUse::Open(_) => true,
        RouteUse::Ended(at) => {
            s.now < propagation_deadline(v, at) || (s.now.since(at) < SERVICE_TIMEOUT_MS && may_have_clients)
        }
    };
    node.slots().is_empty() && has_other_backend && visits(v, &node.id).any(is_in_use)
}

/// Whether clients still connect to a node after its Services were rerouted.
pub(crate) fn has_new_connections(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let used_after =
        v.snapshot.history.clients.activity.get(&node.id).and_then(|activity| activity.used_after);
    used_after.is_some_and(|at| v.snapshot.now.since(at) < NO_NEW_CLIENTS_MS)
}

/// Whether the node is a previous primary whose clients still need its redirects. Unless it has a stable
/// address, its address disappears when it exits.
pub(crate) fn is_still_redirecting(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let s = v.snapshot;
    let Some(former_primary) = s.history.clients.primaries.get(&node.id) else { return false };
    let has_had_clients = node.keys > 0 || node.redirects > 0;
    let is_used = node.redirects != former_primary.redirects
        || s.now.since(former_primary.redirected_at) < NO_REDIRECTS_MS;
    node.slots().is_empty()
        && node.announced_ip().is_none()
        && has_had_clients
        && is_used
        && s.now.since(former_primary.until) < MAX_REDIRECTING_MS
}

/// Whether a planned failover may be about to demote this primary: one was recently started to promote another
/// responsive node. That node's shard is not checked.
pub(crate) fn is_being_demoted(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    v.snapshot.history.recent_planned_failovers(v.snapshot.now).any(|change| {
        let successor = v.by_id(&change.new_primary).and_then(Member::node);
        change.new_primary != node.id && successor.is_some()
    })
}
