//! The hostname and port that each node should announce, and whether the other nodes know them.

use super::external::{self, ExternalNames};
use super::host_names;
use crate::model::addresses::announcement::HOST_NAME;
use crate::model::addresses::endpoint::Endpoint;
use crate::model::addresses::external::ServiceTarget;
use crate::model::addresses::probes::Verdict;
use crate::model::tls_mode::{CLIENT_PORT, SEPARATE_TLS_PORT};
use crate::model::{NodeReport, Phase};
use crate::resources::addresses::external::is_external_name;
use crate::resources::addresses::services;
use crate::resources::labels;
use crate::view::{ClusterView, Member};

/// The hostnames and ports that nodes should announce.
pub(crate) struct DesiredEndpoints<'a> {
    internal: InternalNames,
    external: Option<ExternalNames<'a>>,
}

/// The hostnames for nodes without an external name.
enum InternalNames {
    /// Hostnames in this domain.
    InDomain(String),
    /// Each node keeps its current domain, because the domain in the spec may not resolve or be covered by the
    /// certificates. A node without an internal hostname gets one in the given domain, which other nodes already
    /// use.
    Kept(String),
    /// No hostnames.
    Disabled,
    /// Names are left unchanged: they cannot be used yet, or a node may still redirect clients to them.
    Unchanged,
}

impl<'a> DesiredEndpoints<'a> {
    pub(crate) fn new(v: &ClusterView<'a>) -> Self {
        let internal = match labels::host_domain(&v.snapshot.desired) {
            Some(domain) if host_names::are_enabled(v) => {
                let used = host_names::domain_in_use(v).filter(|_| !host_names::is_domain_usable(v));
                used.map_or(InternalNames::InDomain(domain), |used| InternalNames::Kept(used.to_owned()))
            }
            None if !host_names::are_in_use(v) && !has_unresponsive_member(v) => InternalNames::Disabled,
            Some(_) | None => InternalNames::Unchanged,
        };
        let desired = Self { internal, external: None };
        if !desired.uses_host_names() {
            return desired;
        }
        Self { external: ExternalNames::desired(v), ..desired }
    }

    /// Whether clients should be redirected to hostnames.
    pub(crate) fn uses_host_names(&self) -> bool {
        matches!(self.internal, InternalNames::InDomain(_) | InternalNames::Kept(_))
    }

    /// Returns the endpoint that this node should announce, or `None` to leave it unchanged. An empty
    /// host means no hostname.
    pub(crate) fn of(&self, v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> Option<Endpoint> {
        self.with_service(v, member, node, external::service_target_of(v, member))
    }

    /// Like [`Self::of`], but assumes that clients reach the node through the Service `target`, if any.
    pub(crate) fn with_service(
        &self,
        v: &ClusterView<'_>,
        member: &Member<'_>,
        node: &NodeReport,
        target: Option<ServiceTarget>,
    ) -> Option<Endpoint> {
        let external = self.external.as_ref().zip(target);
        if let Some(endpoint) = external.and_then(|(names, target)| names.endpoint_of(v, target, node)) {
            return Some(endpoint);
        }
        let name_in = |domain: &str| Some(format!("{}.{domain}", first_dns_label(v, member, target)?));
        let host = match &self.internal {
            InternalNames::InDomain(domain) => name_in(domain)?,
            InternalNames::Kept(domain) => {
                let is_internal =
                    |name: &&String| !name.is_empty() && !is_external_name(&v.snapshot.desired.key, name);
                let current =
                    node.config.get(HOST_NAME).filter(is_internal).and_then(|name| name.split_once('.'));
                name_in(current.map_or(domain, |(_, own_domain)| own_domain))?
            }
            InternalNames::Disabled => String::new(),
            InternalNames::Unchanged => return None,
        };
        Some(Endpoint { host, port: CLIENT_PORT })
    }

    /// Counts the members that are switching to or from an external name or port: they still announce a
    /// different endpoint, or another node still lists one.
    pub(crate) fn count_switching_members(&self, v: &ClusterView<'_>) -> usize {
        if !self.uses_host_names() {
            return 0;
        }
        let is_external = |endpoint: &Endpoint| is_external_name(&v.snapshot.desired.key, &endpoint.host);
        let is_switching = |(member, node): &(&Member<'_>, &NodeReport)| {
            let current = node.endpoint();
            let listed = v.peer_lists().iter().filter_map(|list| list.line(&node.id)?.endpoint.as_deref());
            let mut advertised = current.iter().chain(listed);
            // There is no desired endpoint until the internal hostname has been looked up. Until then, the
            // member counts as switching if an external name is still advertised for it.
            let Some(desired) = self.of(v, member, node) else { return advertised.any(is_external) };
            advertised.any(|advertised| {
                !endpoints_match(&desired, advertised) && (is_external(&desired) || is_external(advertised))
            })
        };
        v.responding().filter(|(m, _)| !m.is_unused()).filter(is_switching).count()
    }

    /// Whether no node, even an unresponsive one, can redirect clients to a previous external endpoint.
    pub(crate) fn is_switch_complete(&self, v: &ClusterView<'_>) -> bool {
        !has_unresponsive_member(v) && self.count_switching_members(v) == 0
    }
}

/// Returns the first label of the member's hostname: its Service's name if that resolves, and otherwise its Pod's
/// hostname. Returns `None` while the DNS lookup is pending.
fn first_dns_label(
    v: &ClusterView<'_>,
    member: &Member<'_>,
    target: Option<ServiceTarget>,
) -> Option<String> {
    match target.map(|target| (target, host_names::name_verdict(v, target))) {
        Some((target, Verdict::Works)) => Some(services::service_name(&v.snapshot.desired.key.name, target)),
        Some((_, Verdict::Pending)) => None,
        _ if member.pod.hostname_is_pod_name => Some(member.pod.name.to_string()),
        _ => Some(labels::alternate_host_name(member.pod.shard, member.pod.index)),
    }
}

/// Whether the endpoints match. TLS clients see a plaintext node listed with its separate TLS port, so
/// that port also matches.
fn endpoints_match(desired: &Endpoint, advertised: &Endpoint) -> bool {
    desired.host == advertised.host
        && (desired.port == advertised.port
            || (desired.port, advertised.port) == (CLIENT_PORT, SEPARATE_TLS_PORT))
}

fn has_unresponsive_member(v: &ClusterView<'_>) -> bool {
    v.all_members().any(|m| m.pod.phase == Phase::Running && m.node().is_none())
}

/// Returns the endpoint that external clients connect to first. Returns `None` until every member in service is
/// reachable at the external endpoint that the spec asks for.
pub(crate) fn seed_endpoint(v: &ClusterView<'_>) -> Option<Endpoint> {
    let desired = external::is_in_use(v).then(|| DesiredEndpoints::new(v))?;
    let names = desired.external.as_ref().filter(|names| !names.is_frozen)?;
    let mut in_service = v.responding().filter(|(m, _)| m.is_in_service());
    let is_complete = desired.count_switching_members(v) == 0 && in_service.all(|(m, _)| names.reach(v, m));
    let port = external::port_of(v, names.external, ServiceTarget::AnyMember).filter(|_| is_complete)?;
    let cluster = &v.snapshot.desired.key.name;
    Some(Endpoint {
        host: services::external_name(cluster, ServiceTarget::AnyMember, &names.external.domain),
        port,
    })
}
