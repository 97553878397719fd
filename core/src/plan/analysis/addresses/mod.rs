//! A shard's stable addresses: which member holds each one, and which one suits a member best. See
//! docs/contribute/design/stable-addresses.md.
//!
//! Each address is a Service with an index within its shard. Indexes 0 to `spec.replicas` are the regular
//! addresses, which a shard announces in steady state. The next index is the spare, used by a member that is being
//! added.

pub mod connections;
pub(crate) mod endpoints;
pub(crate) mod external;
pub(crate) mod host_names;
pub mod probes;
pub(crate) mod reach;
pub mod services;

use std::net::IpAddr;

use crate::model::addresses::external::ServiceTarget;
use crate::model::addresses::probes::{Probe, Verdict};
use crate::model::addresses::{Holder, Route};
use crate::model::history::DNS_CACHE;
use crate::model::{NodeReport, Phase, Shard};
use crate::view::{ClusterView, Member};

/// A per-node Service and its cluster IP.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Address<'a> {
    pub(crate) shard: Shard,
    pub(crate) index: u16,
    pub(crate) ip: IpAddr,
    /// The Pod that the operator has pointed the Service at, and the node that holds (is assigned) the
    /// address. `None` if the Service still selects the Pod with the same name.
    pub(crate) route: Option<&'a Route>,
}

impl Address<'_> {
    pub(crate) fn target(&self) -> ServiceTarget {
        ServiceTarget::Member(self.shard, self.index)
    }

    pub(crate) fn holder(&self) -> Option<&Holder> {
        self.route?.holder.as_ref()
    }

    pub(crate) fn is_held_by(&self, member: &Member<'_>) -> bool {
        self.holder().zip(member.node()).is_some_and(|(holder, node)| holder.node == node.id)
    }

    /// Whether the operator has pointed the Service at this member's Pod, whichever node holds the address.
    pub(crate) fn leads_to(&self, member: &Member<'_>) -> bool {
        self.route.is_some_and(|route| route.to == member.pod.place())
    }
}

/// How well an address suits a member. Smaller is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Fit {
    /// The member can keep the address permanently.
    Permanent,
    /// The member can use the address until a permanent one is free.
    Temporary,
    /// The address is named after another Pod, which needs it.
    Reserved,
}

/// Whether the nodes should announce stable addresses.
pub(crate) fn are_enabled(v: &ClusterView<'_>) -> bool {
    v.snapshot.desired.access.has_stable_addresses()
}

/// Whether the operator routes the per-node Services. After the spec switches to Pod addresses, the operator keeps
/// routing them for as long as a DNS cache may hold a stable address.
pub(crate) fn are_routed(v: &ClusterView<'_>) -> bool {
    let s = v.snapshot;
    let is_recent = s.history.clients.last_used.is_none_or(|at| s.now.duration_since(at) < DNS_CACHE);
    are_enabled(v) || (is_recent && s.kubernetes.has_stable_addresses())
}

/// Returns the addresses of a shard, by index.
pub(crate) fn of_shard<'a>(v: &ClusterView<'a>, shard: Shard) -> impl Iterator<Item = Address<'a>> + use<'a> {
    let range = ServiceTarget::Member(shard, 0)..=ServiceTarget::Member(shard, u16::MAX);
    v.snapshot.kubernetes.services.range(range).filter_map(move |(target, state)| {
        let ServiceTarget::Member(_, index) = *target else { return None };
        let service = state.present().filter(|service| !service.terminating)?;
        Some(Address { shard, index, ip: service.ip?, route: service.route.as_ref() })
    })
}

/// Returns the address that the member holds and announces.
pub(crate) fn announced_by<'a>(v: &ClusterView<'a>, member: &Member<'_>) -> Option<Address<'a>> {
    let ip = member.node()?.announced_ip()?;
    of_shard(v, member.pod.shard).find(|address| address.ip == ip && address.is_held_by(member))
}

/// Returns the best address that the member holds.
pub(crate) fn best_held_address<'a>(v: &ClusterView<'a>, member: &Member<'_>) -> Option<Address<'a>> {
    let announced = member.node()?.announced_ip();
    let held = of_shard(v, member.pod.shard).filter(|address| address.is_held_by(member));
    held.min_by_key(|address| (fit(v, member, address.index), Some(address.ip) != announced))
}

/// Returns the address that the member should announce.
pub(crate) fn desired_for<'a>(v: &ClusterView<'a>, member: &Member<'_>) -> Option<Address<'a>> {
    best_held_address(v, member).filter(|_| are_needed(v, member.pod.shard))
}

/// Whether the shard's members should hold stable addresses. With hostnames, a switch to Pod addresses waits
/// until each member holds the address named after its Pod. That way no name moves to another node, which
/// would misdirect clients until their DNS caches expire.
pub(crate) fn are_needed(v: &ClusterView<'_>, shard: Shard) -> bool {
    are_enabled(v)
        || (uses_host_names(v, shard) && v.members(shard).iter().any(|m| has_mismatched_index(v, m)))
}

/// Whether the member announces an address whose index differs from its Pod's.
fn has_mismatched_index(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    announced_by(v, member).is_some_and(|address| address.index != member.pod.index)
}

fn uses_host_names(v: &ClusterView<'_>, shard: Shard) -> bool {
    v.snapshot.desired.host_names.is_some()
        || v.members(shard).iter().filter_map(Member::node).any(NodeReport::redirects_by_hostname)
}

/// Whether the member needs the address whose Service has the same name as its Pod. That hostname resolves to
/// the Pod itself (now, or after a switch to Pod addresses), so no other member may use it.
pub(crate) fn is_bound_to_name(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let has_ended = matches!(member.pod.phase, Phase::Finished { .. });
    (member.pod.hostname_is_pod_name || !are_enabled(v)) && !has_ended && uses_host_names(v, member.pod.shard)
}

/// Returns how well the address with this index suits the member.
pub(crate) fn fit(v: &ClusterView<'_>, member: &Member<'_>, index: u16) -> Fit {
    let name_owner =
        v.members(member.pod.shard).iter().find(|m| m.pod.index == index && is_bound_to_name(v, m));
    match name_owner {
        Some(name_owner) if name_owner.pod.uid == member.pod.uid => Fit::Permanent,
        Some(_) => Fit::Reserved,
        None if index <= v.snapshot.desired.replicas && !is_bound_to_name(v, member) => Fit::Permanent,
        None => Fit::Temporary,
    }
}

/// Whether the member announces an address that it cannot keep, usually the spare, which most clients do not know.
pub(crate) fn uses_spare_address(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    announced_by(v, member).is_some_and(|address| fit(v, member, address.index) != Fit::Permanent)
}

/// Whether the member announces an address that is named after another Pod, so that its hostname would resolve to
/// two nodes.
pub(crate) fn has_ambiguous_name(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    announced_by(v, member).is_some_and(|address| fit(v, member, address.index) == Fit::Reserved)
}

/// Returns the index of the Service that clients reach the member through, if it has one.
pub(crate) fn service_index(v: &ClusterView<'_>, member: &Member<'_>) -> Option<u16> {
    let pod_index = (member.pod.hostname_is_pod_name || !are_enabled(v)).then_some(member.pod.index);
    announced_by(v, member).map(|address| address.index).or(pod_index)
}

/// Returns whether connections to this cluster IP reach the node.
pub(crate) fn route_verdict(v: &ClusterView<'_>, ip: IpAddr, node: &NodeReport) -> Verdict {
    v.snapshot.history.clients.probes.verdict(&Probe::Route(ip, node.id.clone()))
}
