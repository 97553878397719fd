//! External access: what keeps a cluster from being exposed, and which external name and port
//! each node gets. See docs/contribute/design/external-access.md.

use super::host_names;
use crate::api::external::OPEN;
use crate::model::addresses::endpoint::Endpoint;
use crate::model::addresses::external::{
    CLIENT_PORTS_SINCE, External, ExternalMode, OpenUserHold, ServiceTarget,
};
use crate::model::tls_mode::CLIENT_PORT;
use crate::model::{Advice, BlockReason, NodeReport, Object, TlsMode, Version, known_faults};
use crate::plan::analysis::addresses;
use crate::plan::analysis::users::user_problems;
use crate::resources::addresses::external::{
    is_external_name, may_have_nopass_user, may_run, requires_certificates,
};
use crate::resources::addresses::services::external_name;
use crate::view::{ClusterView, Member};

/// Why the external access in the spec cannot be applied.
pub(crate) enum Obstacle {
    /// The user must fix a problem.
    Refused(BlockReason, Advice),
    /// The user must fix a problem that another rule reports.
    Reported,
    /// A temporary condition that resolves automatically.
    Pending(String),
}

/// Returns the node's announced endpoint if it is external.
pub(crate) fn external_endpoint(v: &ClusterView<'_>, node: &NodeReport) -> Option<Endpoint> {
    node.endpoint().filter(|endpoint| is_external_name(&v.snapshot.desired.key, &endpoint.host))
}

/// Whether the spec has `external`, and some node has an external name.
pub(crate) fn is_in_use(v: &ClusterView<'_>) -> bool {
    v.snapshot.desired.access.external.is_some()
        && v.responding().any(|(_, node)| external_endpoint(v, node).is_some())
}

/// Whether external clients can reach this member. Always true while external access is not in use.
pub(crate) fn is_member_reachable(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    if !is_in_use(v) {
        return true;
    }
    match ExternalNames::desired(v) {
        Some(names) => names.reach(v, member),
        None => true,
    }
}

/// Whether a node of this version would ignore its peers' announced ports when redirecting clients.
pub(crate) fn ignores_ports(v: &ClusterView<'_>, version: Version) -> bool {
    version < CLIENT_PORTS_SINCE && v.snapshot.desired.access.external.is_some() && are_ports_in_use(v)
}

/// Whether any node announces a port other than the default client port.
fn are_ports_in_use(v: &ClusterView<'_>) -> bool {
    v.responding().any(|(_, node)| node.endpoint().is_some_and(|endpoint| endpoint.port != CLIENT_PORT))
}

/// Returns the Service that clients reach this member through, if it has one.
pub(crate) fn service_target_of(v: &ClusterView<'_>, member: &Member<'_>) -> Option<ServiceTarget> {
    addresses::service_index(v, member).map(|index| ServiceTarget::Member(member.pod.shard, index))
}

/// Returns the port for external clients; `None` while its Service has no address.
pub(crate) fn port_of(v: &ClusterView<'_>, external: &External, target: ServiceTarget) -> Option<u16> {
    if let ExternalMode::Sni(port) = external.mode {
        return Some(port);
    }
    let service = v.snapshot.kubernetes.services.get(&target)?.present()?;
    service.port.filter(|_| Some(service.kind) == external.mode.service_kind())
}

/// Returns the problem that the user must fix before external access can be applied.
pub(crate) fn refusal(v: &ClusterView<'_>, external: &External) -> Option<Obstacle> {
    let desired = &v.snapshot.desired;
    if desired.is_open() || desired.open_user_hold == Some(OpenUserHold::SpecIsOpen) {
        return Some(Obstacle::Refused(BlockReason::ExternalRefused, format!("spec.{OPEN}").into()));
    }
    if is_too_old(v, external) {
        let problem = format!(
            "spec.networking.external: a port other than {CLIENT_PORT} requires Valkey 9.0 or newer on every node"
        );
        let next = "set spec.image, or choose mode LoadBalancer, or SNI without port";
        return Some(Obstacle::Refused(BlockReason::ExternalRefused, Advice::new(problem, next)));
    }
    let certificates = v.snapshot.secrets.certificates.as_ref()?;
    if let Some(problem) = &certificates.uncovered_external_names {
        let message =
            format!("{problem}; until then, clients are still redirected to the same names or addresses");
        return Some(Obstacle::Refused(BlockReason::CertificateRefused, message.into()));
    }
    (certificates.wanted.is_err() || certificates.uncovered_names.is_some()).then_some(Obstacle::Reported)
}

/// Whether a node or the image is too old to announce the ports that this mode needs.
fn is_too_old(v: &ClusterView<'_>, external: &External) -> bool {
    let image_version = known_faults::parse_image_version(&v.snapshot.desired.template.image);
    let mut versions = v.responding().map(|(_, node)| node.version).chain(image_version);
    external.mode.remaps_ports() && versions.any(|version| version < CLIENT_PORTS_SINCE)
}

/// Returns an obstacle if a running node may allow unauthenticated access, even if the spec requires
/// authentication.
pub(crate) fn unauthenticated_access_obstacle(v: &ClusterView<'_>) -> Option<Obstacle> {
    let (member, _) = v.responding().find(|(_, n)| may_have_nopass_user(n) && !requires_certificates(n))?;
    let name = &member.pod.name;
    Some(if user_problems(v).is_empty() {
        Obstacle::Pending(format!(
            "External access is on hold until {name} requires a password or a certificate"
        ))
    } else {
        let problem = format!(
            "spec.networking.external: {name} allows unauthenticated access because a user cannot be applied"
        );
        let next = "fix the problem in the UsersReady condition";
        Obstacle::Refused(BlockReason::ExternalRefused, Advice::new(problem, next))
    })
}

/// Returns what prevents exposing the cluster for the first time. Every node must be seen to require
/// authentication, and new Pods must require it at startup.
pub(crate) fn obstacle_to_exposing(v: &ClusterView<'_>, external: &External) -> Option<Obstacle> {
    if let Some(obstacle) = refusal(v, external).or_else(|| unauthenticated_access_obstacle(v)) {
        return Some(obstacle);
    }
    let s = v.snapshot;
    // New Pods start from the system users' Secret and the `ConfigMap`. Both must be up to date, with no password
    // rotation in progress.
    let has_current_files = s.secrets.system_users.as_ref().is_some_and(|u| u.renew.is_none() && !u.former)
        && !s.kubernetes.outdated_objects.contains(&Object::ConfigMap);
    let has_desired_mode = |node: &NodeReport| match s.desired.template.tls {
        Some(_) => TlsMode::of(node) == Some(TlsMode::Tls),
        None => s.secrets.certificates.is_none(),
    };
    let condition = if let Some(m) = v.all_members().find(|m| may_run(m.pod) && m.node().is_none()) {
        format!("{} responds", m.pod.name)
    } else if !v.responding().all(|(_, node)| has_desired_mode(node)) {
        "the TLS change is complete".to_owned()
    } else if !has_current_files {
        "new Pods would start with the users and settings in the spec".to_owned()
    } else {
        return None;
    };
    Some(Obstacle::Pending(format!("External access is on hold until {condition}")))
}

/// Whether nodes may start getting external names. An external port must not be announced while any node redirects
/// clients to IP addresses, because that node would combine the external port with a Pod address.
fn may_assign_names(v: &ClusterView<'_>, external: &External) -> bool {
    let targets = v.responding().filter_map(|(m, _)| service_target_of(v, m));
    host_names::are_in_use(v)
        && v.responding().all(|(m, node)| node.redirects_by_hostname() || m.is_unused())
        && certificates_cover_names(v)
        && obstacle_to_exposing(v, external).is_none()
        && targets.chain([ServiceTarget::AnyMember]).all(|target| port_of(v, external, target).is_some())
}

/// Whether every node's certificate covers the external names in the spec. Always true without TLS.
fn certificates_cover_names(v: &ClusterView<'_>) -> bool {
    let certificates = v.snapshot.secrets.certificates.as_ref();
    certificates.is_none_or(|c| c.uncovered_external_names.is_none())
        && host_names::are_covered_by_certificates(v)
}

/// The external names that nodes should announce. A node never loses its external name while the spec
/// has `external`, because that would lock out clients.
pub(crate) struct ExternalNames<'a> {
    pub(crate) external: &'a External,
    domain: String,
    /// Whether a spec change cannot be applied yet, so the nodes keep their current endpoints.
    pub(crate) is_frozen: bool,
    /// Whether the nodes keep the default port because some are too old to announce another.
    keeps_default_port: bool,
}

impl<'a> ExternalNames<'a> {
    /// Returns `None` if the nodes should announce their internal names.
    pub(crate) fn desired(v: &ClusterView<'a>) -> Option<Self> {
        let external = v.snapshot.desired.access.external.as_ref()?;
        let domain_of = |node| Some(external_endpoint(v, node)?.host.split_once('.')?.1.to_owned());
        let mut domains_in_use = v.responding().filter_map(|(_, node)| domain_of(node)).peekable();
        let Some(current_domain) = domains_in_use.peek().cloned() else {
            let domain = external.domain.clone();
            let names = Self { external, domain, is_frozen: false, keeps_default_port: false };
            return may_assign_names(v, external).then_some(names);
        };
        // Do not start moving to a new domain until the certificates cover it.
        let keeps_domain =
            !domains_in_use.any(|domain| domain == external.domain) && !certificates_cover_names(v);
        let is_too_old = is_too_old(v, external);
        Some(Self {
            external,
            domain: if keeps_domain { current_domain } else { external.domain.clone() },
            is_frozen: keeps_domain || is_too_old,
            keeps_default_port: is_too_old && !are_ports_in_use(v),
        })
    }

    /// Whether external clients can reach this member at the endpoint it announces.
    pub(crate) fn reach(&self, v: &ClusterView<'_>, member: &Member<'_>) -> bool {
        let Some(announced) = member.node().and_then(|node| external_endpoint(v, node)) else { return false };
        if self.is_frozen {
            return true;
        }
        let Some(target) = service_target_of(v, member) else { return false };
        port_of(v, self.external, target) == Some(announced.port)
    }

    /// Returns the endpoint that this node should announce for the Service `target`, or `None` while it
    /// is not externally reachable.
    pub(crate) fn endpoint_of(
        &self,
        v: &ClusterView<'_>,
        target: ServiceTarget,
        node: &NodeReport,
    ) -> Option<Endpoint> {
        let cluster = &v.snapshot.desired.key.name;
        let matches_target =
            |endpoint: &Endpoint| endpoint.host.starts_with(&external_name(cluster, target, ""));
        let current = external_endpoint(v, node).filter(matches_target);
        if self.is_frozen && current.is_some() {
            return current;
        }
        let port =
            if self.keeps_default_port { Some(CLIENT_PORT) } else { port_of(v, self.external, target) };
        let port = port.filter(|port| *port == CLIENT_PORT || node.version >= CLIENT_PORTS_SINCE);
        port.map(|port| Endpoint { host: external_name(cluster, target, &self.domain), port }).or(current)
    }
}
