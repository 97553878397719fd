//! The `EndpointSlices` that give the stable addresses their hostnames. This module is pure.
//!
//! They belong to the headless Service that lists all nodes, so the names are in the same domain as those of the
//! Pods, which certificates already cover. Only DNS reads them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice};

use super::services::PORTS;
use crate::model::addresses::external::ServiceTarget;
use crate::model::{Desired, Phase, Shard, Snapshot};
use crate::resources::labels::{self, OPERATOR};

/// Label with the controller of an `EndpointSlice`. Kubernetes leaves those of others alone.
const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
/// Label with the Service of an `EndpointSlice`.
const SERVICE: &str = "kubernetes.io/service-name";

/// Returns the label selector of the operator's own slices. Those that Kubernetes makes for its
/// Services have all of its other labels, too.
pub fn managed_selector() -> String {
    format!("{MANAGED_BY}={OPERATOR}")
}

/// Returns all slices that the cluster is to have.
pub fn build_endpoint_slices(s: &Snapshot) -> Vec<EndpointSlice> {
    host_names(s).into_iter().filter_map(|(shard, names)| names_slice(&s.desired, shard, &names)).collect()
}

/// Returns the address for each index of each shard that Kubernetes gives no host name to. After a
/// switch to Pod addresses, these are the Pods that were created without their own names.
pub(crate) fn host_names(s: &Snapshot) -> BTreeMap<Shard, BTreeMap<u16, IpAddr>> {
    let mut all: BTreeMap<Shard, BTreeMap<u16, IpAddr>> = BTreeMap::new();
    let unnamed = s.kubernetes.pods.values().filter(|pod| pod.has_host_name && !pod.has_own_name);
    for pod in unnamed.filter(|pod| pod.phase == Phase::Running && !s.desired.access.has_stable_addresses()) {
        all.entry(pod.shard).or_default().extend(pod.ip.map(|ip| (pod.index, ip)));
    }
    let mut nodes = s.valkey.nodes.values().filter_map(|seen| seen.reported());
    if s.desired.host_names.is_none() && !nodes.any(|node| node.endpoint().is_some()) {
        return BTreeMap::new();
    }
    for (target, state) in &s.kubernetes.services {
        let (ServiceTarget::Member(shard, index), Some(service)) = (target, state.present()) else {
            continue;
        };
        let Some(route) = &service.route else { continue };
        if s.desired.access.has_stable_addresses() || route.holder.is_some() {
            all.entry(*shard).or_default().extend(service.ip.map(|ip| (*index, ip)));
        }
    }
    all
}

/// Returns the slice of a shard, or `None` if it has no names. A slice has one IP family.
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
        (SERVICE.to_owned(), labels::nodes_name(cluster)),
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
