//! The `EndpointSlices` of stable addresses. Pure.
//!
//! - **Names** are endpoints of the Service that lists all nodes. The host name of a stable address
//!   is therefore in the same domain as those of the Pods, which certificates cover already.
//! - **Fallbacks** are further endpoints of a stable address. They are marked as terminating, so
//!   kube-proxy uses them only while the selected Pod is gone, and needs no operator for that
//!   (<https://kubernetes.io/docs/reference/networking/virtual-ips/#traffic-to-terminating-endpoints>).

use std::collections::BTreeMap;
use std::net::IpAddr;

use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice};

use super::services::{PORTS, service_name};
use crate::model::addresses::external::ServiceTarget;
use crate::model::{Desired, Phase, Pod, Shard, Snapshot};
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
    let names = host_names(s).into_iter().filter_map(|(shard, names)| names_slice(&s.desired, shard, names));
    names.chain(fallback_slices(s)).collect()
}

/// Returns the address for each index of each shard that Kubernetes gives no host name to. After a
/// switch to Pod addresses, these are the Pods that were created without their own names.
fn host_names(s: &Snapshot) -> BTreeMap<Shard, BTreeMap<u16, IpAddr>> {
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

fn names_slice(desired: &Desired, shard: Shard, names: BTreeMap<u16, IpAddr>) -> Option<EndpointSlice> {
    let cluster = &desired.key.name;
    let endpoints = names.into_iter().map(|(index, ip)| {
        let hostname = Some(labels::pod_name(cluster, shard, index).to_string());
        (ip, Endpoint { hostname, ..endpoint(ip, false) })
    });
    slice(desired, format!("internal-{cluster}-names-{shard}"), labels::nodes_name(cluster), endpoints)
}

/// Returns a slice for each address that a node holds, with the other ready members of its shard.
fn fallback_slices(s: &Snapshot) -> Vec<EndpointSlice> {
    let mut ready: BTreeMap<Shard, Vec<&Pod>> = BTreeMap::new();
    for pod in s.kubernetes.pods.values() {
        if pod.gate == Some(true) && pod.phase == Phase::Running && !pod.terminating {
            ready.entry(pod.shard).or_default().push(pod);
        }
    }
    let cluster = &s.desired.key.name;
    let held = s.kubernetes.routes().filter(|(_, route)| route.holder.is_some());
    held.filter_map(|(target, route)| {
        let ServiceTarget::Member(shard, index) = target else { return None };
        let others = ready.get(&shard)?.iter().filter(|pod| pod.place() != route.to);
        let endpoints = others.filter_map(|pod| pod.ip).map(|ip| (ip, endpoint(ip, true)));
        let name = format!("internal-{cluster}-fallback-{shard}-{index}");
        slice(&s.desired, name, service_name(cluster, target), endpoints)
    })
    .collect()
}

fn endpoint(ip: IpAddr, is_fallback: bool) -> Endpoint {
    let conditions =
        EndpointConditions { ready: Some(!is_fallback), serving: Some(true), terminating: Some(is_fallback) };
    Endpoint { addresses: vec![ip.to_string()], conditions: Some(conditions), ..Endpoint::default() }
}

/// Returns a slice of this Service; `None` without endpoints. A slice has one IP family.
fn slice(
    desired: &Desired,
    name: String,
    service: String,
    endpoints: impl Iterator<Item = (IpAddr, Endpoint)>,
) -> Option<EndpointSlice> {
    let mut endpoints = endpoints.peekable();
    let is_ipv4 = endpoints.peek()?.0.is_ipv4();
    let mut metadata = labels::object_metadata(desired, name);
    metadata.owner_references = Some(labels::owned_by(&desired.key));
    metadata
        .labels
        .get_or_insert_default()
        .extend([(MANAGED_BY.to_owned(), OPERATOR.to_owned()), (SERVICE.to_owned(), service)]);
    let ports = PORTS.map(|(name, port)| EndpointPort {
        name: Some(name.to_owned()),
        port: Some(i32::from(port)),
        protocol: Some("TCP".to_owned()),
        app_protocol: None,
    });
    Some(EndpointSlice {
        metadata,
        address_type: if is_ipv4 { "IPv4" } else { "IPv6" }.to_owned(),
        endpoints: endpoints
            .filter(|(ip, _)| ip.is_ipv4() == is_ipv4)
            .map(|(_, endpoint)| endpoint)
            .collect(),
        ports: Some(ports.into()),
    })
}
