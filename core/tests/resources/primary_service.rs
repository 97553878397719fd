//! Tests the patch that closes the primary Service for a planned failover.

use serde_json::{Value, json};
use testkit::plan_world::parse_world;
use valkey_cluster_core::model::addresses::external::ServiceTarget;
use valkey_cluster_core::resources::addresses::services::route_patch;
use valkey_cluster_core::resources::labels::NODE_INDEX;

/// Returns the Pod index that the closed Service selects, and the port that it leads to.
fn closed_route(differences: &[&str]) -> [Value; 2] {
    let world = parse_world(&[&["cluster 1x1 healthy"], differences].concat()).unwrap();
    let spec = &route_patch(&world, ServiceTarget::Primary, None)["spec"];
    [spec["selector"][NODE_INDEX].clone(), spec["ports"][0]["targetPort"].clone()]
}

#[test]
fn leads_to_an_unused_port_of_all_members() {
    assert_eq!(closed_route(&[]), [json!(null), json!(6380)]);
    assert_eq!(closed_route(&["tls given=a/l"]), [json!(null), json!(6380)]);
}

#[test]
fn selects_no_member_while_one_listens_on_that_port() {
    assert_eq!(closed_route(&["tls given=a/l", "node 0-1 speaks=plain"]), [json!("none"), json!(6380)]);
}
