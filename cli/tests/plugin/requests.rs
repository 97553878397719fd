//! Tests for repeated requests, request patches, API error classification and manifest selection.

use kube::core::Status;
use kubectl_valkey::commands::request::{is_repeated_request, pause_patch};
use kubectl_valkey::connection::{lacks_permission, parse_cluster};
use kubectl_valkey::forecast::manifest::{self, parse_documents};
use serde_json::{Value, json};

#[test]
fn detects_repeated_failover_request() {
    let cluster = |annotations: Value, status: Value| {
        let metadata = json!({ "name": "demo", "annotations": annotations });
        let object = json!({ "metadata": metadata, "spec": { "shards": 3 }, "status": status });
        parse_cluster(serde_json::from_value(object).unwrap()).unwrap()
    };
    let done = json!({ "handOver": { "request": "0", "state": "Done", "message": "" } });
    assert!(is_repeated_request(&cluster(json!({}), done.clone()), "0"));
    assert!(is_repeated_request(&cluster(json!({ "valkey.io/hand-over": "0" }), json!({})), "0"));
    assert!(!is_repeated_request(&cluster(json!({}), done), "1"));
    assert!(!is_repeated_request(&cluster(json!({}), json!({})), "0"));
}

#[test]
fn resume_removes_pause_annotation() {
    let annotation = "/metadata/annotations/valkey.io~1pause-reconciliation";
    let (pause, resume) = (pause_patch(true), pause_patch(false));
    assert_eq!((pause["spec"]["paused"].as_bool(), pause.pointer(annotation)), (Some(true), None));
    assert_eq!(
        (resume["spec"]["paused"].as_bool(), resume.pointer(annotation)),
        (Some(false), Some(&Value::Null))
    );
}

#[test]
fn distinguishes_rbac_from_admission_denials() {
    let forbidden = |why: &str| {
        let message = format!("valkeyclusters.valkey.io \"demo\" is forbidden: {why}");
        lacks_permission(&Status::failure(&message, "Forbidden").with_code(403))
    };
    assert!(forbidden(r#"User "app" cannot patch resource "valkeyclusters" in API group "valkey.io""#));
    assert!(!forbidden("ValidatingAdmissionPolicy 'size' denied request: a team cannot have 5 shards"));
}

#[test]
fn selects_manifest_by_name_and_namespace() {
    let select_cluster = |text: &str, name, namespace| {
        manifest::select_cluster(&parse_documents(text.as_bytes()).unwrap(), name, namespace)
    };
    let cluster_yaml =
        |name: &str| format!("kind: ValkeyCluster\nmetadata: {{name: {name}, namespace: shop}}\n---\n");
    let both = format!("kind: Secret\n---\n{}{}", cluster_yaml("a"), cluster_yaml("b"));
    let name = |selected: anyhow::Result<Value>| selected.unwrap()["metadata"]["name"].clone();
    assert_eq!(name(select_cluster(&both, Some("b"), None)), "b");
    assert_eq!(name(select_cluster(&cluster_yaml("a"), None, Some("shop"))), "a");
    let list = "kind: List\nitems: [{kind: ValkeyCluster, metadata: {name: a}}]";
    assert_eq!(name(select_cluster(list, Some("a"), None)), "a");
    for (text, requested, namespace, expected) in [
        (&both, None, None, "several"),
        (&both, Some("c"), None, "the file has Secret without a name, ValkeyCluster a, ValkeyCluster b"),
        (&cluster_yaml("a"), None, Some("other"), "for namespace shop"),
    ] {
        let error = select_cluster(text, requested, namespace).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
