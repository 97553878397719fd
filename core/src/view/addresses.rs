//! Updates the history of addresses and client connections.
//!
//! A Service's *route* is the member that it selects. Established connections survive a route change, so the history
//! also tracks which nodes may still have such clients.

use std::collections::BTreeMap;

use crate::model::addresses::external::{ServiceState, ServiceTarget};
use crate::model::addresses::history::{
    Announcement, ClientHistory, PrimaryRecord, RouteUse, SERVICE_TIMEOUT_MS,
};
use crate::model::addresses::probes::{Probe, Verdict};
use crate::model::ids::{Moment, NodeId, Shard};
use crate::model::leadership::LeadershipState;
use crate::model::node::{NodeReport, one_per_peer_list};
use crate::model::snapshot::Snapshot;

/// Initializes the history for nodes seen for the first time, assuming that a previous operator process did not
/// finish disconnecting their clients.
///
/// Only the Pods of current and former primaries have a role label. Such a node may still have clients that expect a
/// primary. It may also still have clients that connected through the primary Service, and so may a node that has
/// redirected clients or is refusing them.
fn record_new_nodes(history: &mut ClientHistory, s: &Snapshot) {
    for (pod, node) in s.reports().filter(|(_, node)| !history.announced.contains_key(&node.id)) {
        let was_primary = pod.role_label.is_some();
        if was_primary {
            history.primaries.insert(node.id.clone(), primary_record(node, s.now));
        }
        if s.desired.access.has_primary_service
            && (was_primary || node.redirects > 0 || node.refuses_clients())
        {
            // Backdate the end of the route beyond the timeout, so that nothing waits for it to propagate.
            let route_use = RouteUse::Ended(s.now.plus_ms(-SERVICE_TIMEOUT_MS - 1));
            history.visits.entry(node.id.clone()).or_default().insert(ServiceTarget::Primary, route_use);
            history.closed_at.insert(node.id.clone(), s.now.plus_ms(-1));
        }
    }
}

/// Updates the history with a snapshot.
pub(super) fn record_clients(history: &mut ClientHistory, s: &Snapshot) {
    history.probes.clone_from(&s.history.clients.probes);
    history.activity.clone_from(&s.history.clients.activity);
    record_new_nodes(history, s);
    record_primaries(history, s);
    record_announcements(history, s);
    record_services(history, s);
    record_route_uses(history, s);
    record_unsettled_nodes(history, s);
    assume_leader_disconnects(history, s);
}

/// How long until a standby assumes that the leader has performed any pending client disconnects, in
/// milliseconds. This is twice the time it takes to acquire the Lease from a dead leader.
const ASSUME_DISCONNECTED_MS: i64 = 30_000;

/// On a standby, marks old client disconnects as done, so that it neither waits for them nor repeats
/// them when it becomes the leader. Nodes do not report when they last disconnected their clients.
fn assume_leader_disconnects(history: &mut ClientHistory, s: &Snapshot) {
    if s.leadership != LeadershipState::Standby {
        return;
    }
    let assumed_closed_at = s.now.plus_ms(-ASSUME_DISCONNECTED_MS);
    for (_, node) in s.reports() {
        let closed_at = history.closed_at.entry(node.id.clone()).or_insert(assumed_closed_at);
        *closed_at = assumed_closed_at.max(*closed_at);
    }
}

impl ClientHistory {
    /// Drops the entries for nodes that do not match `is_known`.
    pub(super) fn retain(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.pod_addresses.0.retain(|id, _| is_known(id));
        self.announced.retain(|id, _| is_known(id));
        self.primaries.retain(|id, _| is_known(id));
        self.visits.retain(|id, _| is_known(id));
        self.closed_at.retain(|id, _| is_known(id));
    }
}

fn primary_record(node: &NodeReport, now: Moment) -> PrimaryRecord {
    PrimaryRecord { until: now, redirects: node.redirects, redirected_at: now }
}

/// Records when each node last owned slots, and when a former primary last redirected a client.
fn record_primaries(history: &mut ClientHistory, s: &Snapshot) {
    for (_, node) in s.reports() {
        if !node.slots().is_empty() {
            history.primaries.insert(node.id.clone(), primary_record(node, s.now));
        } else if let Some(former) = history.primaries.get_mut(&node.id)
            && former.redirects != node.redirects
        {
            (former.redirects, former.redirected_at) = (node.redirects, s.now);
        }
    }
}

/// Records changes to the address that each node announces, and the Pod IP of a node that announces a stable address.
fn record_announcements(history: &mut ClientHistory, s: &Snapshot) {
    for (pod, node) in s.reports() {
        let (ip, endpoint) = (node.announced_ip(), node.endpoint());
        let known = history.announced.get(&node.id);
        if known.is_some_and(|known| known.ip == ip && known.endpoint == endpoint) {
            continue;
        }
        // If a node is already in service when this process first sees it, assume that its address is not new.
        let is_unchanged = known.is_none() && pod.gate == Some(true);
        let since = (s.recorded.formation_complete && !is_unchanged).then_some(s.now);
        history.announced.insert(node.id.clone(), Announcement { ip, endpoint, since });
        if let Some(pod_ip) = pod.ip.filter(|_| ip.is_some()) {
            history.pod_addresses.0.insert(node.id.clone(), pod_ip);
            history.progress_at = Some(s.now);
        }
    }
}

/// Records each Service's IP and route, or since when the Service has been missing. Also records when stable
/// addresses were last in use.
fn record_services(history: &mut ClientHistory, s: &Snapshot) {
    history.pod_addresses = history.pod_addresses.with_holders(s.kubernetes.routes().map(|(_, route)| route));
    if !s.desired.access.has_stable_addresses() {
        history.services.retain(|target, _| *target == ServiceTarget::Primary);
    }
    for (target, state) in &s.kubernetes.services {
        if let Some((ip, route)) = state.present().and_then(|service| service.ip.zip(service.route.clone())) {
            history.services.insert(*target, (ip, route));
        }
        if *state == ServiceState::Absent {
            history.missing_since.entry(*target).or_insert(s.now);
        } else {
            history.missing_since.remove(target);
        }
    }
    let lists_stable_address = |node: &NodeReport| node.peers.values().any(|peer| peer.announced.is_some());
    let is_used = || {
        s.reports().any(|(_, node)| node.announced_ip().is_some())
            || one_per_peer_list(s.reports().map(|(_, node)| node)).any(lists_stable_address)
    };
    if s.kubernetes.has_stable_addresses()
        && (history.last_used.is_none() || s.desired.access.has_stable_addresses() || is_used())
    {
        history.last_used = Some(s.now);
    }
}

/// Records in `history.visits` which node each Service routes to. A previous route counts as ended once a probe
/// confirms the new one, the Service is gone, or `SERVICE_TIMEOUT_MS` has passed.
fn record_route_uses(history: &mut ClientHistory, s: &Snapshot) {
    let nodes: BTreeMap<(Shard, u16), &NodeId> =
        s.reports().map(|(pod, node)| (pod.place(), &node.id)).collect();
    let is_new_route_working = |target: ServiceTarget| {
        let Some(service) = s.kubernetes.service(target) else { return true };
        let next = target.selected_place(service.route.as_ref()).and_then(|place| nodes.get(&place));
        let (Some(ip), Some(&next)) = (service.ip, next) else { return false };
        s.history.clients.probes.verdict(&Probe::Route(ip, next.clone())) == Verdict::Works
    };
    for (target, route_use) in history.visits.values_mut().flatten() {
        if let RouteUse::Open(selected_at) = *route_use
            && (is_new_route_working(*target) || s.now.since(selected_at) >= SERVICE_TIMEOUT_MS)
        {
            *route_use = RouteUse::Ended(s.now);
        }
    }
    // Clients can connect through the primary Service before the first primary is chosen.
    let has_clients =
        |target: &ServiceTarget| s.recorded.formation_complete || *target == ServiceTarget::Primary;
    for (target, route) in s.kubernetes.routes().filter(|(target, _)| has_clients(target)) {
        if let Some(&id) = nodes.get(&route.to) {
            history.visits.entry(id.clone()).or_default().insert(target, RouteUse::Open(s.now));
        }
    }
}

/// Records since when each node with replication enabled has been *unsettled*: it does not announce a stable address,
/// or that address is not the only one assigned to it.
fn record_unsettled_nodes(history: &mut ClientHistory, s: &Snapshot) {
    let before = std::mem::take(&mut history.unsettled_since);
    if !s.desired.access.has_stable_addresses() {
        return;
    }
    // The Service IPs assigned to each node. A route's `holder` is the node that may announce the Service's IP.
    let mut assigned_ips: BTreeMap<&NodeId, Vec<_>> = BTreeMap::new();
    for (_, state) in s.kubernetes.services.iter().filter(|(target, _)| **target != ServiceTarget::Primary) {
        let Some(service) = state.present() else { continue };
        if let Some(holder) = service.route.as_ref().and_then(|route| route.holder.as_ref()) {
            assigned_ips.entry(&holder.node).or_default().push(service.ip);
        }
    }
    for (_, node) in s.reports().filter(|(_, node)| node.replication_enabled) {
        let announced = node.announced_ip();
        if announced.is_none()
            || assigned_ips.get(&node.id).is_none_or(|assigned_ips| *assigned_ips != [announced])
        {
            let since = match before.get(&node.id) {
                Some(since) => *since,
                // The timeout does not start until reconciliation resumes.
                None if s.desired.paused => continue,
                None => s.now,
            };
            history.unsettled_since.insert(node.id.clone(), since);
        }
    }
}
