//! Tests the `EndpointSlices` that make node hostnames resolve to stable addresses (per-node Service IPs).

use k8s_openapi::api::discovery::v1::{Endpoint, EndpointSlice};
use kube::ResourceExt as _;
use testkit::plan_world::parse_world;
use valkey_cluster_core::resources::addresses::name_slices::build_endpoint_slices;

/// Returns a line for each slice of a cluster with one shard and one replica.
fn slice_lines(differences: &[&str]) -> Vec<String> {
    let world = parse_world(&[&["cluster 1x1 healthy"], differences].concat()).unwrap();
    build_endpoint_slices(&world).iter().map(describe).collect()
}

fn describe(slice: &EndpointSlice) -> String {
    let endpoint = |endpoint: &Endpoint| {
        assert_eq!(endpoint.conditions.as_ref().unwrap().ready, Some(true));
        let name = endpoint.hostname.as_deref().unwrap();
        format!("{name} {}", endpoint.addresses.join("+"))
    };
    let endpoints: Vec<String> = slice.endpoints.iter().map(endpoint).collect();
    format!("{}: {}", slice.labels()["kubernetes.io/service-name"], endpoints.join(", "))
}

#[test]
fn pod_addresses_need_no_slice() {
    assert_eq!(slice_lines(&["names used"]), [""; 0]);
}

#[test]
fn stable_addresses_without_hostnames_need_no_slice() {
    assert_eq!(slice_lines(&["addresses Service used served"]), [""; 0]);
}

#[test]
fn hostnames_resolve_to_service_ips() {
    assert_eq!(
        slice_lines(&["names used", "addresses Service used served"])[0],
        "internal-c-nodes: valkey-c-0-0 10.96.0.0, valkey-c-0-1 10.96.0.1, valkey-c-0-2 10.96.0.2"
    );
}
