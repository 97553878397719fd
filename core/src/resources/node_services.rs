//! The Services of single nodes, and the one for the first contact from outside. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::diff::has_drifted;
use super::labels::{self, ADDED_METADATA, CLUSTER_UID, COMPONENT, NODE_INDEX, SHARD_INDEX};
use super::metadata;
use crate::model::external::{External, PresentService, ServiceKind, ServiceTarget};
use crate::model::tls_mode::CLIENT_PORT;
use crate::model::{Desired, Metadata};

/// Annotation from which external-dns makes a DNS record for a load balancer.
pub const DNS_NAME: &str = "external-dns.alpha.kubernetes.io/hostname";

/// Name of the client port, in the Pods and in the Services.
const PORT_NAME: &str = "client";

/// Returns the name of a Service. That of a node has the name of its Pod.
pub fn service_name(cluster: &str, target: ServiceTarget) -> String {
    match target {
        ServiceTarget::AnyMember => format!("{}-external", labels::common_name(cluster)),
        ServiceTarget::Member(shard, index) => labels::pod_name(cluster, shard, index).to_string(),
    }
}

/// Returns where the Service with this name leads; `None` if it is none of these Services.
pub fn target_of_service(cluster: &str, name: &str) -> Option<ServiceTarget> {
    let member = labels::shard_and_index(name).map(|(shard, index)| ServiceTarget::Member(shard, index));
    Some(member.unwrap_or(ServiceTarget::AnyMember)).filter(|target| service_name(cluster, *target) == name)
}

/// Returns the name under which clients from outside find a node, or any member.
pub fn outside_name(cluster: &str, target: ServiceTarget, domain: &str) -> String {
    match target {
        ServiceTarget::AnyMember => format!("{}.{domain}", labels::common_name(cluster)),
        ServiceTarget::Member(..) => format!("{}.{domain}", service_name(cluster, target)),
    }
}

/// Returns a Service. `publish_all` is as for the Service for clients.
///
/// The Service of a node lists its Pod even if that is not ready: a terminating primary still
/// serves. The traffic policy stays `Cluster`, because a balancer that checks the workers for a Pod
/// may learn of it only after it has become a primary.
pub fn build_node_service(
    desired: &Desired,
    target: ServiceTarget,
    kind: ServiceKind,
    publish_all: bool,
) -> Service {
    let external = desired.access.external.as_ref().filter(|_| kind.is_outside());
    let is_balanced = kind == ServiceKind::LoadBalancer;
    let mut selector = BTreeMap::from([(CLUSTER_UID.to_owned(), desired.key.uid.clone())]);
    let mut component = "external";
    if let ServiceTarget::Member(shard, index) = target {
        selector.insert(SHARD_INDEX.to_owned(), shard.to_string());
        selector.insert(NODE_INDEX.to_owned(), index.to_string());
        component = "node-service";
    }
    let mut meta = labels::object_metadata(desired, service_name(&desired.key.name, target));
    meta.owner_references = Some(labels::owned_by(&desired.key));
    meta.labels.get_or_insert_default().insert(COMPONENT.to_owned(), component.to_owned());
    let annotations = external.map(|external| annotations(desired, external, target, is_balanced));
    metadata::add_metadata(
        &mut meta,
        &Metadata { annotations: annotations.unwrap_or_default(), ..Metadata::default() },
    );
    // Always present, so that this annotation also shows when nothing is wanted any more.
    meta.annotations.get_or_insert_default().entry(ADDED_METADATA.to_owned()).or_default();
    let port = ServicePort {
        name: Some(PORT_NAME.to_owned()),
        port: i32::from(CLIENT_PORT),
        protocol: Some("TCP".to_owned()),
        target_port: Some(IntOrString::String(PORT_NAME.to_owned())),
        ..Default::default()
    };
    let spec = ServiceSpec {
        type_: Some(kind.to_string()),
        publish_not_ready_addresses: Some(publish_all || target != ServiceTarget::AnyMember),
        selector: Some(selector),
        ports: Some(vec![port]),
        load_balancer_source_ranges: external.filter(|_| is_balanced).map(|e| e.source_ranges.clone()),
        ..Default::default()
    };
    Service { metadata: meta, spec: Some(spec), status: None }
}

fn annotations(
    desired: &Desired,
    external: &External,
    target: ServiceTarget,
    is_balanced: bool,
) -> BTreeMap<String, String> {
    let mut all = external.service_annotations.clone();
    if is_balanced {
        all.insert(DNS_NAME.to_owned(), outside_name(&desired.key.name, target, &external.domain));
    }
    all
}

/// Returns the same Service with a request for this node port.
pub fn with_node_port(mut service: Service, node_port: u16) -> Service {
    for port in service.spec.iter_mut().flat_map(|spec| spec.ports.iter_mut().flatten()) {
        port.node_port = Some(i32::from(node_port));
    }
    service
}

/// Returns the facts of a live Service of the cluster.
pub fn observed_service(
    desired: &Desired,
    target: ServiceTarget,
    live: &Service,
    publish_all: bool,
) -> PresentService {
    let type_ = live.spec.as_ref().and_then(|spec| spec.type_.as_deref());
    let outside = [ServiceKind::NodePort, ServiceKind::LoadBalancer];
    let kind =
        outside.into_iter().find(|kind| type_ == Some(&kind.to_string())).unwrap_or(ServiceKind::ClusterIp);
    let port = match kind {
        ServiceKind::ClusterIp => Some(CLIENT_PORT),
        ServiceKind::NodePort => node_port(live),
        ServiceKind::LoadBalancer => has_balancer_address(live).then_some(CLIENT_PORT),
    };
    let terminating = live.metadata.deletion_timestamp.is_some();
    let is_current = !has_drifted(&build_node_service(desired, target, kind, publish_all), live);
    PresentService { kind, port: port.filter(|_| !terminating), is_current, terminating }
}

fn node_port(live: &Service) -> Option<u16> {
    let mut ports = live.spec.as_ref()?.ports.iter().flatten();
    u16::try_from(ports.find(|port| port.port == i32::from(CLIENT_PORT))?.node_port?).ok()
}

fn has_balancer_address(live: &Service) -> bool {
    let points = live.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    let mut addresses = points.into_iter().flatten().flat_map(|point| point.ip.iter().chain(&point.hostname));
    addresses.any(|address| !address.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::model::Shard;
    use crate::model::external::ExternalMode;

    const MEMBER: ServiceTarget = ServiceTarget::Member(Shard(1), 2);

    fn balanced() -> Desired {
        let mut desired = Desired::default();
        desired.key.name = "c".to_owned();
        desired.access.external = Some(External {
            mode: ExternalMode::LoadBalancer,
            domain: "example.com".to_owned(),
            service_annotations: [("a".to_owned(), "b".to_owned())].into(),
            source_ranges: vec!["192.0.2.0/24".to_owned()],
        });
        desired
    }

    #[test]
    fn only_the_names_of_these_services_have_a_target() {
        assert_eq!(target_of_service("c", "valkey-c-1-2"), Some(MEMBER));
        assert_eq!(target_of_service("c", "valkey-c-external"), Some(ServiceTarget::AnyMember));
        for (cluster, name) in [("c", "valkey-c"), ("c-1-2", "valkey-c-1-2"), ("c", "internal-c-nodes")] {
            assert_eq!(target_of_service(cluster, name), None, "{name}");
        }
    }

    #[test]
    fn a_service_has_a_port_once_clients_can_reach_it() {
        let desired = balanced();
        let port = |live: &Service| observed_service(&desired, MEMBER, live, false).port;
        let build = |kind| with_node_port(build_node_service(&desired, MEMBER, kind, false), 30001);
        assert_eq!(port(&build(ServiceKind::NodePort)), Some(30001));
        let mut live = build(ServiceKind::LoadBalancer);
        assert_eq!(port(&live), None);
        live.status =
            serde_json::from_value(json!({"loadBalancer": {"ingress": [{"hostname": "lb"}]}})).unwrap();
        assert_eq!(port(&live), Some(6379));
        live.metadata.deletion_timestamp = serde_json::from_value(json!("2026-01-01T00:00:00Z")).unwrap();
        assert_eq!(port(&live), None);
    }

    #[test]
    fn what_is_removed_from_the_spec_makes_a_service_outdated() {
        let live = build_node_service(&balanced(), MEMBER, ServiceKind::LoadBalancer, false);
        assert_eq!(live.metadata.annotations.as_ref().unwrap()[DNS_NAME], "valkey-c-1-2.example.com");
        let is_current_after = |change: fn(&mut External)| {
            let mut desired = balanced();
            change(desired.access.external.as_mut().unwrap());
            observed_service(&desired, MEMBER, &live, false).is_current
        };
        assert!(is_current_after(|_| {}));
        assert!(!is_current_after(|external| external.service_annotations.clear()));
        assert!(!is_current_after(|external| external.source_ranges.clear()));
        assert!(!is_current_after(|external| external.domain.push('m')));
    }
}
