//! Parses the test case lines for external access and per-node Services.

use valkey_cluster_core::model::acl::{Passwords, User, expected_line};
use valkey_cluster_core::model::addresses::endpoint::Endpoint;
use valkey_cluster_core::model::addresses::external::{
    CLIENT_PORTS_SINCE, ExistingService, External, ExternalMode, ServiceKind, ServiceState, ServiceTarget,
};
use valkey_cluster_core::model::{EffectiveSpec, NodeReport, Observed, Snapshot};
use valkey_cluster_core::plan::analysis::addresses::services::desired_services;
use valkey_cluster_core::plan::analysis::users::user_acl_rules;
use valkey_cluster_core::resources::addresses::external;
use valkey_cluster_core::resources::start_settings::Running;
use valkey_cluster_core::resources::{Credentials, build_password_secret, labels};
use valkey_cluster_core::view::ClusterView;

use super::base::{rebuild_peer_lists, service_ip};
use super::words::{ParseResult, parse, parse_member, split_pair};

/// Applies one word of an `external` line.
pub(super) fn apply_external(s: &mut Snapshot, word: &str) -> ParseResult {
    "cluster.local".clone_into(&mut s.desired.access.cluster_domain);
    match split_pair(word) {
        ("SNI", "") => set_mode(s, ExternalMode::Sni(6379)),
        ("SNI", port) => set_mode(s, ExternalMode::Sni(parse(port)?)),
        ("NodePort", "") => set_mode(s, ExternalMode::NodePort),
        ("LoadBalancer", "") => set_mode(s, ExternalMode::LoadBalancer),
        ("domain", domain) => {
            domain.clone_into(&mut s.desired.access.external.as_mut().ok_or("no mode")?.domain);
        }
        ("off", "") => s.desired.access.external = None,
        ("perNode", on) => s.desired.access.has_node_services = on != "false",
        ("closed", "") => close_default_user(s),
        ("opened", "") => drop(s.desired.users.remove("default")),
        ("unlisted", user) => {
            let line = format!("on #{} ~* resetchannels +@all", "a".repeat(64));
            for node in reports(s) {
                node.users.get_or_insert_default().insert(user.to_owned(), line.clone());
            }
        }
        ("absent", "") => add_services(s, |_, _| ServiceState::Absent)?,
        ("served", "") => {
            add_services(s, |target, kind| ServiceState::Present(existing_service(target, kind)))?;
        }
        ("used", "") => announce_everywhere(s, true)?,
        ("unused", "") => announce_everywhere(s, false)?,
        // Adjusts the spec as the operator would, so that an exposed cluster keeps its protections. With
        // `observed=open-file`, the existing password Secret was built from a default spec, which has none.
        ("observed", variant) => {
            let unprotected = EffectiveSpec::default();
            let secret = (variant == "open-file")
                .then(|| build_password_secret(&unprotected, &Credentials::new("a", "b", "c")));
            let running =
                Running { pods: &s.kubernetes.pods, nodes: &s.valkey.nodes, applied: &s.valkey.applied };
            let is_exposed = external::has_external_services(&s.kubernetes);
            s.desired.open_user_hold = external::keep_auth_while_exposed(
                &mut s.desired,
                running,
                is_exposed,
                &s.recorded,
                secret.as_ref(),
            );
        }
        _ => return Err(format!("unknown word {word:?}")),
    }
    Ok(())
}

fn set_mode(s: &mut Snapshot, mode: ExternalMode) {
    let (domain, service_annotations) = ("example.com".to_owned(), [].into());
    s.desired.access.external = Some(External {
        mode,
        domain,
        service_annotations,
        source_ranges: Vec::new(),
        load_balancer_class: None,
    });
    for node in reports(s).filter(|node| node.version >= CLIENT_PORTS_SINCE) {
        for (key, value) in (Endpoint { host: String::new(), port: 6379 }).settings() {
            node.config.entry(key.to_owned()).or_insert(value);
        }
    }
}

/// Returns the reports of all reachable members.
pub(super) fn reports(s: &mut Snapshot) -> impl Iterator<Item = &mut NodeReport> {
    s.valkey
        .nodes
        .values_mut()
        .filter_map(|observed| if let Observed::Reported(node) = observed { Some(node) } else { None })
}

/// Disables the `default` user, in the spec and on every node.
fn close_default_user(s: &mut Snapshot) {
    let rules = vec!["resetchannels".to_owned()];
    let user = User { enabled: false, passwords: Passwords::None, rules, databases: None };
    let line = expected_line(&user_acl_rules(&user, &[])).unwrap_or_default();
    s.desired.users.insert("default".to_owned(), user);
    for node in reports(s) {
        node.users.get_or_insert_default().insert("default".to_owned(), line.clone());
    }
}

/// Returns a Service with an address. Its node port is 30000 + 10 × shard + index.
pub(super) fn existing_service(target: ServiceTarget, kind: ServiceKind) -> ExistingService {
    let port = match (kind, target) {
        (ServiceKind::NodePort, ServiceTarget::Member(shard, index)) => 30000 + 10 * shard.0 + index,
        (ServiceKind::NodePort, ServiceTarget::AnyMember) => 31000,
        _ => 6379,
    };
    ExistingService {
        kind,
        port: Some(port),
        is_current: true,
        follows_readiness: true,
        terminating: false,
        ip: Some(service_ip(target)),
        route: None,
        version: None,
        uid: None,
    }
}

/// Replaces the Services with those that the spec needs. `state` returns each one's state.
fn add_services(s: &mut Snapshot, state: impl Fn(ServiceTarget, ServiceKind) -> ServiceState) -> ParseResult {
    let wanted = desired_services(&ClusterView::new(s)).ok_or("the spec needs no Services")?;
    s.kubernetes.services =
        wanted.targets.iter().map(|target| (*target, state(*target, wanted.kind))).collect();
    Ok(())
}

/// Makes all nodes announce either their external hostnames and ports, or their internal hostnames.
fn announce_everywhere(s: &mut Snapshot, is_external: bool) -> ParseResult {
    let external = s.desired.access.external.clone().filter(|_| is_external);
    let internal_domain = format!("{}.default.svc.cluster.local", labels::all_nodes_name("c"));
    for pod in s.kubernetes.pods.values() {
        let port = match external.as_ref().map(|external| external.mode) {
            Some(ExternalMode::Sni(port)) => Some(port),
            Some(ExternalMode::NodePort) => {
                existing_service(ServiceTarget::Member(pod.shard, pod.index), ServiceKind::NodePort).port
            }
            Some(ExternalMode::LoadBalancer) | None => Some(6379),
        };
        let host = format!(
            "{}.{}",
            pod.name,
            external.as_ref().map_or(&internal_domain, |external| &external.domain)
        );
        let endpoint = Endpoint { host, port: port.ok_or("no port")? };
        if let Some(Observed::Reported(node)) = s.valkey.nodes.get_mut(&pod.uid) {
            let supported = endpoint.settings().into_iter().filter(|(key, _)| node.config.contains_key(*key));
            let supported: Vec<_> = supported.map(|(key, value)| (key.to_owned(), value)).collect();
            node.config.extend(supported);
        }
    }
    rebuild_peer_lists(s);
    Ok(())
}

/// Applies one word of a `service` line.
pub(super) fn apply_service(s: &mut Snapshot, member_name: &str, word: &str) -> ParseResult {
    let member = |(shard, index)| ServiceTarget::Member(shard, index);
    let target =
        if member_name == "external" { ServiceTarget::AnyMember } else { member(parse_member(member_name)?) };
    let kind = s.desired.access.external.as_ref().and_then(|external| external.mode.service_kind());
    let base = existing_service(target, kind.unwrap_or(ServiceKind::ClusterIp));
    let state = match split_pair(word) {
        ("absent", "") => ServiceState::Absent,
        ("foreign", "") => ServiceState::Foreign(format!("Service {member_name} is managed by Helm").into()),
        ("served", "") => ServiceState::Present(base),
        ("pending", "") => ServiceState::Present(ExistingService { port: None, ..base }),
        ("port", port) => ServiceState::Present(ExistingService { port: Some(parse(port)?), ..base }),
        ("outdated", "") => ServiceState::Present(ExistingService { is_current: false, ..base }),
        ("terminating", "") => {
            ServiceState::Present(ExistingService { port: None, terminating: true, ..base })
        }
        _ => return Err(format!("unknown word {word:?}")),
    };
    s.kubernetes.services.insert(target, state);
    Ok(())
}
