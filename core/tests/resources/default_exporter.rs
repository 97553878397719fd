//! Tests which exporter is used when `spec.exporter.image` is unset.

use serde_json::{Value, json};
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::resources::pod::sidecars::wants_built_in_exporter;
use valkey_cluster_core::{api, resources};

fn desired(exporter: &Value, containers: &Value) -> Desired {
    let cluster = json!({ "apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster",
        "metadata": { "name": "a", "namespace": "b", "uid": "c", "generation": 1 },
        "spec": { "shards": 1, "exporter": exporter, "containers": containers } });
    api::desired(&serde_json::from_value(cluster).unwrap()).unwrap()
}

#[test]
fn custom_settings_select_redis_exporter() {
    let (enabled, none) = (json!({ "enabled": true }), json!([]));
    assert!(wants_built_in_exporter(&desired(&enabled, &none)));
    let variables = json!([{ "name": "metrics-exporter", "env": [{ "name": "A", "value": "b" }] }]);
    for customized in [
        desired(&enabled, &variables),
        desired(&json!({ "enabled": true, "args": ["--is-cluster"] }), &none),
        desired(&json!({ "enabled": true, "image": api::DEFAULT_EXPORTER_IMAGE }), &none),
    ] {
        assert!(!wants_built_in_exporter(&customized));
        assert_eq!(customized.template.exporter.unwrap().image, api::DEFAULT_EXPORTER_IMAGE);
    }
}

/// The first release's CRD writes its default exporter image into the spec, including after a rollback to that release.
/// That image must give the same Pod revision as an unset one, or the Pods would be replaced.
#[test]
fn legacy_default_image_keeps_revision() {
    let revision = |exporter| resources::pod_revision(&desired(&exporter, &json!([])));
    let stored = json!({ "enabled": true, "image": "docker.io/oliver006/redis_exporter:v1.80.0" });
    assert_eq!(revision(json!({ "enabled": true })), revision(stored));
}
