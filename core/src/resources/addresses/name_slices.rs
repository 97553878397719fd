//! Builds the `EndpointSlices` that provide hostnames for [stable addresses](crate::model::addresses).
//!
//! The slices belong to the headless Service that lists all nodes, so the hostnames share the Pods' domain,
//! which certificates already cover. Only DNS reads them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice};

use super::services::PORTS;
use crate::model::addresses::external::ServiceTarget;
use crate::model::{Desired, Phase, Shard, Snapshot};
use crate::resources::labels::{self, OPERATOR};

/// Label that names an `EndpointSlice`'s controller. Kubernetes does not modify other controllers'
/// slices.
const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
/// Label that names an `EndpointSlice`'s Service.
const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";

/// Returns the label selector for operator-managed slices. The usual labels are not enough, because the
/// slices that Kubernetes creates inherit them from their Service.
pub fn managed_selector() -> String {
    format!("{MANAGED_BY}={OPERATOR}")
}

/// Returns the cluster's desired slices.
pub fn build_endpoint_slices(s: &Snapshot) -> Vec<EndpointSlice> {
    host_names(s).into_iter().filter_map(|(shard, names)| names_slice(&s.desired, shard, &names)).collect()
}

/// Returns the IPs that need a DNS record from the operator, by shard and Pod index. These are normally Service
/// IPs. After a switch from stable addresses to Pod addresses, they include the IPs of older Pods whose hostname
/// differs from their Pod name, because Kubernetes only creates a record for the hostname.
pub(crate) fn host_names(s: &Snapshot) -> BTreeMap<Shard, BTreeMap<u16, IpAddr>> {
    let mut by_shard: BTreeMap<Shard, BTreeMap<u16, IpAddr>> = BTreeMap::new();
    let lacking_dns = s.kubernetes.pods.values().filter(|pod| pod.has_host_name && !pod.hostname_is_pod_name);
    for pod in
        lacking_dns.filter(|pod| pod.phase == Phase::Running && !s.desired.access.has_stable_addresses())
    {
        by_shard.entry(pod.shard).or_default().extend(pod.ip.map(|ip| (pod.index, ip)));
    }
    // No records are needed unless the spec asks for hostnames or a node still announces one.
    let mut nodes = s.valkey.nodes.values().filter_map(|report| report.reported());
    if s.desired.host_names.is_none() && !nodes.any(|node| node.endpoint().is_some()) {
        return BTreeMap::new();
    }
    for (target, state) in &s.kubernetes.services {
        let (ServiceTarget::Member(shard, index), Some(service)) = (target, state.present()) else {
            continue;
        };
        let Some(route) = &service.route else { continue };
        // After stable addresses are turned off, keep the record while the holder may still announce the Service's IP.
        if s.desired.access.has_stable_addresses() || route.holder.is_some() {
            by_shard.entry(*shard).or_default().extend(service.ip.map(|ip| (*index, ip)));
        }
    }
    by_shard
}

/// Returns a shard's slice, or `None` if it has no hostnames. A slice is limited to one IP family.
fn names_slice(desired: &Desired, shard: Shard, names: &BTreeMap<u16, IpAddr>) -> Option<EndpointSlice> {
    let cluster = &desired.key.name;
    let is_ipv4 = names.values().next()?.is_ipv4();
    let endpoints = names.iter().filter(|(_, ip)| ip.is_ipv4() == is_ipv4).map(|(index, ip)| Endpoint {
        addresses: vec![ip.to_string()],
        hostname: Some(labels::pod_name(cluster, shard, *index).to_string()),
        conditions: Some(EndpointConditions {
            ready: Some(true),
            serving: Some(true),
            terminating: Some(false),
        }),
        ..Endpoint::default()
    });
    let mut metadata = labels::object_metadata(desired, format!("internal-{cluster}-names-{shard}"));
    metadata.owner_references = Some(labels::owned_by(&desired.key));
    metadata.labels.get_or_insert_default().extend([
        (MANAGED_BY.to_owned(), OPERATOR.to_owned()),
        (SERVICE_NAME_LABEL.to_owned(), labels::all_nodes_name(cluster)),
    ]);
    let ports = PORTS.map(|(name, port)| EndpointPort {
        name: Some(name.to_owned()),
        port: Some(i32::from(port)),
        protocol: Some("TCP".to_owned()),
        app_protocol: None,
    });
    Some(EndpointSlice {
        metadata,
        address_type: if is_ipv4 { "IPv4" } else { "IPv6" }.to_owned(),
        endpoints: endpoints.collect(),
        ports: Some(ports.into()),
    })
}
