//! Hostnames: whether nodes redirect clients to them, and which nodes are known by name.

use crate::model::addresses::announcement::{ENDPOINT_TYPE, HOST_NAME};
use crate::model::addresses::external::ServiceTarget;
use crate::model::addresses::probes::{Probe, Verdict};
use crate::model::{NodeReport, Phase};
use crate::plan::analysis::addresses;
use crate::plan::analysis::tls::nodes_with_old_certificates;
use crate::resources::addresses::external::is_external_name;
use crate::view::peer_lists::PeerList;
use crate::view::{ClusterView, Member};

/// Whether nodes should redirect clients to hostnames: the spec enables them, every member has a unique
/// DNS name, and any TLS certificates cover the names.
///
/// The domain must also resolve. Once hostnames are in use, they stay enabled despite a certificate problem, a
/// domain that does not resolve or a name that is not unique.
pub(crate) fn are_enabled(v: &ClusterView<'_>) -> bool {
    let has_name = |m: &Member<'_>| m.pod.has_host_name || matches!(m.pod.phase, Phase::Finished { .. });
    v.snapshot.desired.host_names.is_some()
        && v.all_members().all(has_name)
        && (are_in_use(v)
            || (is_domain_usable(v) && !v.all_members().any(|m| addresses::has_ambiguous_name(v, m))))
}

/// Whether the domain in the spec resolves and is covered by the certificates.
pub(crate) fn is_domain_usable(v: &ClusterView<'_>) -> bool {
    are_covered_by_certificates(v) && domain_verdict(v) == Verdict::Works
}

/// Returns whether `spec.networking.clusterDomain` resolves.
pub(crate) fn domain_verdict(v: &ClusterView<'_>) -> Verdict {
    v.snapshot
        .history
        .clients
        .probes
        .verdict(&Probe::Domain(v.snapshot.desired.host_names.clone().unwrap_or_default()))
}

/// Returns whether the hostname of a stable address resolves. Other Services are not checked and count as working.
pub(crate) fn name_verdict(v: &ClusterView<'_>, target: ServiceTarget) -> Verdict {
    let ServiceTarget::Member(shard, index) = target else { return Verdict::Works };
    v.snapshot.history.clients.probes.verdict(&Probe::Name(shard, index))
}

/// Whether any node redirects clients to hostnames.
pub(crate) fn are_in_use(v: &ClusterView<'_>) -> bool {
    v.responding().any(|(_, n)| n.redirects_by_hostname())
}

/// Returns the domain of the internal hostnames that clients are currently redirected to.
pub(crate) fn domain_in_use<'a>(v: &ClusterView<'a>) -> Option<&'a str> {
    let domain = |(_, n): (&Member<'a>, &'a NodeReport)| {
        let name = n.config.get(HOST_NAME).filter(|name| !is_external_name(&v.snapshot.desired.key, name))?;
        Some(name.split_once('.')?.1)
    };
    v.responding().filter(|(_, n)| n.redirects_by_hostname()).find_map(domain)
}

/// Whether every node's certificate covers the hostnames in the spec.
pub(crate) fn are_covered_by_certificates(v: &ClusterView<'_>) -> bool {
    let Some(certificates) = v.snapshot.secrets.certificates.as_ref() else { return true };
    let published = certificates.published.as_ref().map(|g| &g.current);
    certificates.uncovered_names.is_none()
        && published.is_some()
        && certificates.wanted.as_ref().ok() == published
        && nodes_with_old_certificates(v) == 0
}

/// Whether the member must switch from IP addresses to hostnames (if `use_host_names` is true) or back. A new
/// node must join the cluster first.
pub(crate) fn needs_switch(
    v: &ClusterView<'_>,
    use_host_names: bool,
    m: &Member<'_>,
    n: &NodeReport,
) -> bool {
    v.snapshot.recorded.formation_complete
        && n.config.contains_key(ENDPOINT_TYPE)
        && n.redirects_by_hostname() != use_host_names
        && !m.is_unused()
}

/// Counts the members that must switch between IP addresses and hostnames.
pub(crate) fn count_members_to_switch(v: &ClusterView<'_>) -> usize {
    let use_host_names = are_enabled(v);
    v.responding().filter(|(m, n)| needs_switch(v, use_host_names, m, n)).count()
}

/// Whether this peer list (a `CLUSTER NODES` view, which several nodes may share) has a hostname for every node.
/// Nodes marked as failed are ignored unless they respond to the operator.
pub(crate) fn has_all_names(v: &ClusterView<'_>, list: &PeerList<'_>) -> bool {
    // A list that only one node reports has no entry for that node.
    let is_own_list = |n: &NodeReport| matches!(list.reported_by.as_slice(), [(_, only)] if only.id == n.id);
    let lists_host_name =
        |n: &NodeReport| list.line(&n.id).is_some_and(|p| p.endpoint.is_some() && !p.handshake);
    list.lines().all(|(_, p)| p.endpoint.is_some() || p.handshake || p.failed)
        && v.responding().filter(|(m, _)| !m.is_unused()).all(|(_, n)| is_own_list(n) || lists_host_name(n))
}

/// Whether clients can be redirected to this node: every peer that redirects by hostname knows its
/// name.
pub(crate) fn is_known_by_name(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let is_own_list =
        |list: &PeerList<'_>| matches!(list.reported_by.as_slice(), [(_, only)] if only.id == node.id);
    let needs_name = |list: &&PeerList<'_>| {
        !is_own_list(list) && list.reported_by.iter().any(|(_, n)| n.redirects_by_hostname())
    };
    v.snapshot.desired.host_names.is_none()
        || v.peer_lists()
            .iter()
            .filter(needs_name)
            .all(|list| list.line(&node.id).is_some_and(|p| p.endpoint.is_some()))
}
