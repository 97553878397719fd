//! Builds the per-node Services, the primary Service, and the seed Service that external clients connect to first. A
//! Service's route records its holder and the Pod that it selects.
//!
//! A primary Service without a route is *closed*: it leads to a port on which no node listens, so the Pods refuse new
//! connections as they do after a crash. It must keep its endpoints, because kube-proxy refuses connections to a
//! Service without any only unreliably. See docs/contribute/design/stable-addresses.md.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::{Value, json};

use crate::model::addresses::external::{
    ExistingService, External, KnownAddress, ServiceKind, ServiceTarget,
};
use crate::model::addresses::{Holder, Route};
use crate::model::tls_mode::{CLIENT_PORT, SEPARATE_TLS_PORT, TlsMode};
use crate::model::{Desired, KubernetesState, Metadata, NodeId, Phase, Shard, Snapshot};
use crate::resources::diff::has_drifted;
use crate::resources::labels::{
    self, ADDED_METADATA, COMPONENT, HOLDER, NODE_INDEX, SELECTED_POD, SHARD_INDEX,
};
use crate::resources::metadata;

/// Annotations that tell external-dns to create a DNS record for a load balancer. By default, 0.22 and
/// later only read the first, and older versions only the second (kubernetes-sigs/external-dns#6424).
const DNS_ANNOTATIONS: [&str; 2] =
    ["external-dns.kubernetes.io/hostname", "external-dns.alpha.kubernetes.io/hostname"];

/// Name of the client port, in the Pods and in the Services.
const PORT_NAME: &str = "client";

/// The ports of a Service whose IP a node announces to clients. Nodes announce the second port while TLS is
/// being enabled or disabled.
pub(super) const PORTS: [(&str, u16); 2] = [(PORT_NAME, CLIENT_PORT), ("switching", SEPARATE_TLS_PORT)];

/// Returns a Service's name. Per-node Services are named after their Pods.
pub fn service_name(cluster: &str, target: ServiceTarget) -> String {
    match target {
        ServiceTarget::AnyMember => format!("{}-external", labels::common_name(cluster)),
        ServiceTarget::Primary => format!("{}-primary", labels::common_name(cluster)),
        ServiceTarget::Member(shard, index) => labels::pod_name(cluster, shard, index).to_string(),
    }
}

/// The inverse of [`service_name`]. Returns `None` for any other name.
pub fn parse_service_target(cluster: &str, name: &str) -> Option<ServiceTarget> {
    let member = labels::shard_and_index(name).map(|(shard, index)| ServiceTarget::Member(shard, index));
    let mut targets = member.into_iter().chain([ServiceTarget::AnyMember, ServiceTarget::Primary]);
    targets.find(|target| service_name(cluster, *target) == name)
}

/// Returns the external hostname for a Service target.
pub fn external_name(cluster: &str, target: ServiceTarget, domain: &str) -> String {
    match target {
        ServiceTarget::AnyMember => format!("{}.{domain}", labels::common_name(cluster)),
        ServiceTarget::Primary | ServiceTarget::Member(..) => {
            format!("{}.{domain}", service_name(cluster, target))
        }
    }
}

/// Returns the Pod indexes needed for a shard's copies plus one replacement.
pub(crate) fn baseline_indexes(desired: &Desired) -> RangeInclusive<u16> {
    0..=desired.replicas.saturating_add(1)
}

/// Returns the Services of type `kind` that these shards always need, regardless of which Pods exist.
pub(crate) fn baseline_targets(
    desired: &Desired,
    shards: impl IntoIterator<Item = Shard>,
    kind: ServiceKind,
) -> impl Iterator<Item = ServiceTarget> {
    let shard_targets =
        |shard| baseline_indexes(desired).map(move |index| ServiceTarget::Member(shard, index));
    let seed_service = kind.is_external().then_some(ServiceTarget::AnyMember);
    shards.into_iter().flat_map(shard_targets).chain(seed_service)
}

/// Whether a Service must set `publishNotReadyAddresses`, because the Pod that it selects is starting, syncing or
/// terminating.
///
/// It must not be set for a Ready Pod, or the Service would keep routing to the Pod's IP address after a crash.
/// Kubernetes updates the endpoints when the Pod turns unready, but not when it later fails and releases that
/// address (`podEndpointsChanged`). The seed Service selects all members, and only needs the setting once none of
/// them is ready any more.
pub fn publishes_unready(
    cluster: &str,
    state: &KubernetesState,
    target: ServiceTarget,
    route: Option<&Route>,
) -> bool {
    if target == ServiceTarget::AnyMember {
        return state.has_lost_all_ready_members();
    }
    let Some((shard, index)) = target.selected_place(route) else { return false };
    let Some(pod) = state.pods.get(&labels::pod_name(cluster, shard, index)) else { return true };
    let has_ended = matches!(pod.phase, Phase::Finished { .. });
    !has_ended && (pod.gate != Some(true) || pod.lacks_ready_condition || pod.terminating)
}

/// Builds the per-node, primary or seed Service for `target`. `publish_all` comes from [`publishes_unready`].
///
/// The traffic policy stays `Cluster`, so that the health checks of a load balancer pass on every worker as long
/// as the Service has an endpoint.
pub fn build_node_service(
    desired: &Desired,
    target: ServiceTarget,
    (kind, route): (ServiceKind, Option<&Route>),
    publish_all: bool,
) -> Service {
    let external = desired.access.external.as_ref().filter(|_| kind.is_external());
    let load_balanced = external.filter(|_| kind == ServiceKind::LoadBalancer);
    let component = match target {
        ServiceTarget::AnyMember => "external",
        ServiceTarget::Primary => "primary-service",
        ServiceTarget::Member(..) => "node-service",
    };
    let mut meta = labels::object_metadata(desired, service_name(&desired.key.name, target));
    meta.owner_references = Some(labels::owned_by(&desired.key));
    meta.labels.get_or_insert_default().insert(COMPONENT.to_owned(), component.to_owned());
    let annotations =
        external.map(|external| annotations(desired, external, target, load_balanced.is_some()));
    metadata::add_metadata(
        &mut meta,
        &Metadata { annotations: annotations.unwrap_or_default(), ..Metadata::default() },
    );
    let all_annotations = meta.annotations.get_or_insert_default();
    // `ADDED_METADATA` lists the custom annotations. Set it even if empty, so that removing the last one from
    // the spec is detected as drift.
    all_annotations.entry(ADDED_METADATA.to_owned()).or_default();
    all_annotations.extend(present(route_annotations(desired, route)));
    let spec = ServiceSpec {
        type_: Some(kind.to_string()),
        publish_not_ready_addresses: Some(publish_all),
        selector: Some(selector(desired, target, route)),
        ports: Some(ports(target, kind, route)),
        load_balancer_source_ranges: load_balanced.map(|external| external.source_ranges.clone()),
        load_balancer_class: load_balanced.and_then(|external| external.load_balancer_class.clone()),
        ..Default::default()
    };
    Service { metadata: meta, spec: Some(spec), status: None }
}

/// Returns a strategic merge patch that sets a Service's route. It conflicts if the Service has changed since the
/// snapshot.
pub fn route_patch(s: &Snapshot, target: ServiceTarget, route: Option<&Route>) -> Value {
    // A patch that leaves the Service without a specific Pod to select omits `resourceVersion`, because it
    // records no state and must not conflict with another patch in the same reconciliation.
    let unsets_selected_pod = target.selected_place(route).is_none();
    let mut selector = pod_labels(target, route);
    // While a node listens on the closed Service's port, only a selector that matches no Pod closes it.
    if is_closed(target, route) && s.reports().any(|(_, node)| TlsMode::of(node) == Some(TlsMode::Plain)) {
        selector.insert(NODE_INDEX, Some("none".to_owned()));
    }
    let mut spec = BTreeMap::from([
        ("selector", json!(selector)),
        (
            "publishNotReadyAddresses",
            json!(publishes_unready(&s.desired.key.name, &s.kubernetes, target, route)),
        ),
    ]);
    if target == ServiceTarget::Primary {
        spec.insert("ports", json!(ports(target, ServiceKind::ClusterIp, route)));
    }
    json!({
        "metadata": {
            "resourceVersion": s.kubernetes.service_version(target).filter(|_| !unsets_selected_pod),
            "annotations": route_annotations(&s.desired, route),
        },
        "spec": spec,
    })
}

fn is_closed(target: ServiceTarget, route: Option<&Route>) -> bool {
    target == ServiceTarget::Primary && route.is_none()
}

/// Closing a Service only changes a target port, so that kube-proxy needs a single update. Network policies admit
/// clients to that port, and nodes only listen on it while TLS is being enabled or disabled.
fn ports(target: ServiceTarget, kind: ServiceKind, route: Option<&Route>) -> Vec<ServicePort> {
    let is_routed = route.is_some() || target == ServiceTarget::Primary;
    let ports = PORTS.into_iter().take(if is_routed && !kind.is_external() { PORTS.len() } else { 1 });
    let service_port = |(name, port): (&str, u16)| ServicePort {
        name: Some(name.to_owned()),
        port: i32::from(port),
        protocol: Some("TCP".to_owned()),
        target_port: Some(if name == PORT_NAME && !is_closed(target, route) {
            IntOrString::String(name.to_owned())
        } else {
            IntOrString::Int(SEPARATE_TLS_PORT.into())
        }),
        ..Default::default()
    };
    ports.map(service_port).collect()
}

fn selector(desired: &Desired, target: ServiceTarget, route: Option<&Route>) -> BTreeMap<String, String> {
    let mut selector = labels::member_selector(&desired.key);
    selector.extend(present(pod_labels(target, route)));
    selector
}

/// Returns the labels that narrow a Service's selector from all members to one Pod. `None` means that the label must
/// be removed.
fn pod_labels(target: ServiceTarget, route: Option<&Route>) -> BTreeMap<&'static str, Option<String>> {
    let (shard, index) =
        target.selected_place(route).map(|(shard, index)| (shard.to_string(), index.to_string())).unzip();
    [(SHARD_INDEX, shard), (NODE_INDEX, index)].into()
}

fn present(entries: BTreeMap<&str, Option<String>>) -> impl Iterator<Item = (String, String)> {
    entries.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)))
}

/// Returns the annotations that record a route. `None` means that the annotation must be removed.
fn route_annotations(desired: &Desired, route: Option<&Route>) -> BTreeMap<&'static str, Option<String>> {
    let pod = route.map(|route| labels::pod_name(&desired.key.name, route.to.0, route.to.1).to_string());
    let holder = route.and_then(|route| route.holder.as_ref());
    [(SELECTED_POD, pod), (HOLDER, holder.map(|holder| format!("{} {}", holder.node, holder.pod_ip)))].into()
}

/// Parses the route from a Service's annotations.
pub fn recorded_route(live: &Service) -> Option<Route> {
    let annotations = live.metadata.annotations.as_ref()?;
    let holder = annotations.get(HOLDER).and_then(|text| {
        let (node, ip) = text.split_once(' ')?;
        Some(Holder { node: NodeId::new(node), pod_ip: ip.parse().ok()? })
    });
    Some(Route { to: labels::shard_and_index(annotations.get(SELECTED_POD)?)?, holder })
}

fn annotations(
    desired: &Desired,
    external: &External,
    target: ServiceTarget,
    is_load_balancer: bool,
) -> BTreeMap<String, String> {
    let mut all = external.service_annotations.clone();
    if is_load_balancer {
        let name = external_name(&desired.key.name, target, &external.domain);
        all.extend(DNS_ANNOTATIONS.map(|key| (key.to_owned(), name.clone())));
    }
    all
}

/// Requests the cluster IP and node port that clients already know for this Service.
pub fn with_known_address(mut service: Service, known: KnownAddress) -> Service {
    if let Some(spec) = &mut service.spec {
        spec.cluster_ip = known.ip.map(|ip| ip.to_string());
        for port in spec.ports.iter_mut().flatten() {
            port.node_port = known.node_port.map(i32::from);
        }
    }
    service
}

/// Converts a live Service into its observed state.
pub fn observed_service(
    desired: &Desired,
    target: ServiceTarget,
    live: &Service,
    state: &KubernetesState,
) -> ExistingService {
    let kind = service_kind(live);
    let port = match kind {
        ServiceKind::ClusterIp => Some(CLIENT_PORT),
        ServiceKind::NodePort => node_port(live),
        ServiceKind::LoadBalancer => has_balancer_address(live).then_some(CLIENT_PORT),
    };
    let terminating = live.metadata.deletion_timestamp.is_some();
    let route = recorded_route(live);
    let publish_all = live.spec.as_ref().and_then(|spec| spec.publish_not_ready_addresses).unwrap_or(false);
    let expected = build_node_service(desired, target, (kind, route.as_ref()), publish_all);
    ExistingService {
        kind,
        port: port.filter(|_| !terminating),
        is_current: !has_drifted(&expected, live),
        follows_readiness: publish_all == publishes_unready(&desired.key.name, state, target, route.as_ref()),
        terminating,
        ip: live.spec.as_ref().and_then(|spec| spec.cluster_ip.as_ref()?.parse().ok()),
        route,
        version: live.metadata.resource_version.clone(),
        uid: live.metadata.uid.clone(),
    }
}

pub(super) fn service_kind(live: &Service) -> ServiceKind {
    let type_ = live.spec.as_ref().and_then(|spec| spec.type_.as_deref());
    let external_kinds = [ServiceKind::NodePort, ServiceKind::LoadBalancer];

    external_kinds.into_iter().find(|kind| type_ == Some(&kind.to_string())).unwrap_or(ServiceKind::ClusterIp)
}

fn node_port(live: &Service) -> Option<u16> {
    let mut ports = live.spec.as_ref()?.ports.iter().flatten();
    u16::try_from(ports.find(|port| port.port == i32::from(CLIENT_PORT))?.node_port?).ok()
}

fn has_balancer_address(live: &Service) -> bool {
    let ingresses = live.status.as_ref().and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref());
    let mut addresses =
        ingresses.into_iter().flatten().flat_map(|ingress| ingress.ip.iter().chain(&ingress.hostname));
    addresses.any(|address| !address.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::model::addresses::external::ExternalMode;

    const MEMBER: ServiceTarget = ServiceTarget::Member(Shard(1), 2);

    fn load_balanced() -> Desired {
        let mut desired = Desired::default();
        desired.key.name = "c".to_owned();
        desired.access.external = Some(External {
            mode: ExternalMode::LoadBalancer,
            domain: "example.com".to_owned(),
            service_annotations: [("a".to_owned(), "b".to_owned())].into(),
            source_ranges: vec!["192.0.2.0/24".to_owned()],
            load_balancer_class: Some("example.com/internal".to_owned()),
        });
        desired
    }

    #[test]
    fn parses_target_from_service_name() {
        assert_eq!(parse_service_target("c", "valkey-c-1-2"), Some(MEMBER));
        assert_eq!(parse_service_target("c", "valkey-c-external"), Some(ServiceTarget::AnyMember));
        for (cluster, name) in [("c", "valkey-c"), ("c-1-2", "valkey-c-1-2"), ("c", "internal-c-nodes")] {
            assert_eq!(parse_service_target(cluster, name), None, "{name}");
        }
    }

    #[test]
    fn port_is_reported_once_reachable() {
        let desired = load_balanced();
        let port =
            |live: &Service| observed_service(&desired, MEMBER, live, &KubernetesState::default()).port;
        let known = KnownAddress { node_port: Some(30001), ..KnownAddress::default() };
        let build =
            |kind| with_known_address(build_node_service(&desired, MEMBER, (kind, None), false), known);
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
    fn route_round_trips_and_sets_selector() {
        let desired = load_balanced();
        let holder = Holder { node: NodeId::new("a"), pod_ip: "fd00::7".parse().unwrap() };
        let route = Route { to: (Shard(1), 0), holder: Some(holder) };
        let mut live = build_node_service(&desired, MEMBER, (ServiceKind::ClusterIp, Some(&route)), false);
        let observed = observed_service(&desired, MEMBER, &live, &KubernetesState::default());
        assert_eq!((observed.route, observed.is_current), (Some(route), true));
        let selector = live.spec.as_mut().unwrap().selector.as_mut().unwrap();
        assert_eq!(selector.insert(NODE_INDEX.to_owned(), "2".to_owned()).as_deref(), Some("0"));
        assert!(
            !observed_service(&desired, MEMBER, &live, &KubernetesState::default()).is_current,
            "a manually edited selector should count as drift"
        );
    }

    #[test]
    fn closed_primary_service_keeps_its_endpoints_and_ports() {
        let (desired, route) = (Desired::default(), Route { to: (Shard(0), 1), holder: None });
        let build = |route| {
            let service =
                build_node_service(&desired, ServiceTarget::Primary, (ServiceKind::ClusterIp, route), false);
            service.spec.unwrap()
        };
        let closed = build(None);
        assert_eq!(closed.selector, Some(labels::member_selector(&desired.key)));
        let mut ports = build(Some(&route)).ports.unwrap();
        assert_eq!(
            ports[0].target_port.replace(IntOrString::Int(6380)),
            Some(IntOrString::String("client".into()))
        );
        assert_eq!(closed.ports, Some(ports));
    }

    #[test]
    fn detects_removed_spec_fields() {
        let live = build_node_service(&load_balanced(), MEMBER, (ServiceKind::LoadBalancer, None), false);
        assert_eq!(live.spec.as_ref().unwrap().load_balancer_class.as_deref(), Some("example.com/internal"));
        for key in ["external-dns.kubernetes.io/hostname", "external-dns.alpha.kubernetes.io/hostname"] {
            assert_eq!(live.metadata.annotations.as_ref().unwrap()[key], "valkey-c-1-2.example.com");
        }
        let is_current_after = |change: fn(&mut External)| {
            let mut desired = load_balanced();
            change(desired.access.external.as_mut().unwrap());
            observed_service(&desired, MEMBER, &live, &KubernetesState::default()).is_current
        };
        assert!(is_current_after(|_| {}));
        assert!(!is_current_after(|external| external.service_annotations.clear()));
        assert!(!is_current_after(|external| external.source_ranges.clear()));
        assert!(!is_current_after(|external| external.domain.push('m')));
    }

    #[test]
    fn publishes_only_live_unready_pods() {
        use crate::model::{Pod, PodUid, Revision};
        let publishes = |change: fn(&mut Pod)| {
            let name = labels::pod_name("c", Shard(1), 2);
            let mut pod = Pod::new(name.clone(), PodUid::new("u"), (Shard(1), 2), Revision::default());
            (pod.phase, pod.gate) = (Phase::Running, Some(true));
            change(&mut pod);
            let state = KubernetesState { pods: [(name, pod)].into(), ..KubernetesState::default() };
            publishes_unready("c", &state, MEMBER, None)
        };
        assert!(!publishes(|_| {}));
        assert!(publishes(|pod| pod.terminating = true));
        assert!(publishes(|pod| pod.gate = None));
        assert!(publishes(|pod| pod.lacks_ready_condition = true));
    }
}
