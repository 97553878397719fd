//! Tests that a cluster's referenced objects and quota usage are derived correctly for every spec
//! field.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use testkit::every_field::{fields_without_example, leaves, open_network_specs, permitted_specs};
use valkey_cluster_core::resources::PodIds;
use valkey_cluster_core::resources::needs::Needs;

use super::crd::admission_errors;
use super::security::desired;

/// Fields that admission always rejects, or that no valid Pod can use.
const NEVER_VALID_FIELDS: [&str; 12] = [
    "spec.acl.users[].enabled",
    "spec.acl.users[].nopass",
    "spec.acl.users[].passwordSecret",
    "spec.acl.users[].resetpass",
    "spec.containers[].restartPolicyRules",
    "spec.containers[].volumeDevices",
    "spec.containers[].volumeMounts",
    "spec.exporter.resources.claims",
    "spec.resources.claims",
    "spec.restore.rdb.storage.encryption",
    "spec.users[].password",
    "spec.users[].state",
];

fn needs(spec: &Value) -> Needs {
    Needs::of(&desired(spec), "operator", PodIds::default())
}

/// Fails when a new spec field has no example in `testkit::every_field`. The examples also feed the next test and the
/// `shared_cluster` scenario.
#[test]
fn every_field_has_a_valid_example() {
    let mut missing = fields_without_example();
    missing.retain(|field| !NEVER_VALID_FIELDS.contains(&field.as_str()));
    assert!(missing.is_empty(), "add these to testkit::every_field: {missing:?}");
    for spec in permitted_specs().into_iter().chain(open_network_specs()) {
        let object = json!({ "apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster",
            "metadata": { "name": "c" }, "spec": spec });
        assert_eq!(admission_errors(&object), Vec::<String>::new(), "{spec}");
    }
}

#[test]
fn references_match_objects_named_in_spec() {
    for spec in permitted_specs() {
        let texts = leaves(&spec).into_iter().filter_map(|(_, value)| value.as_str());
        // PriorityClasses are cluster-scoped, and are checked by the Pod dry run instead.
        let named: BTreeSet<&str> =
            texts.filter(|text| text.starts_with("valkey-") && *text != "valkey-priority").collect();
        let needs = needs(&spec);
        let references = needs.pods.iter().flat_map(|pod| &pod.references);
        assert_eq!(references.map(|reference| reference.name.as_str()).collect::<BTreeSet<_>>(), named);
    }
}

#[test]
fn computes_quota_usage() {
    let external = json!({ "mode": "NodePort", "domain": "valkey.example.com" });
    let spec = json!({ "shards": 3, "replicas": 1,
        "resources": { "limits": { "memory": "1Gi", "cpu": 1 }, "requests": { "cpu": "100m" } },
        "networking": { "discovery": { "preferredEndpointType": "Hostname" }, "external": external } });
    let usage = needs(&spec).steady_state_usage(&desired(&spec));
    for (resource, thousandths) in [
        ("pods", 6000),
        ("count/services", 12_000),
        ("services.nodeports", 10_000),
        ("services.loadbalancers", 0),
        ("cpu", 600),
        ("limits.cpu", 6000),
        ("requests.memory", 6000 << 30),
    ] {
        assert_eq!(usage.of(resource), thousandths, "{resource}");
    }
}
