//! Each fault that `check` must name.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::jiff::Timestamp;
use kubectl_valkey::checks::facts::{ClusterFacts, Installation};
use kubectl_valkey::checks::judge::{cluster, installation};
use kubectl_valkey::checks::{Finding, Level};
use serde_json::{Value, json};
use valkey_cluster_core::api::crd;
use valkey_cluster_core::model::Memory;

const NOW: i64 = 1_000_000;

fn now() -> Timestamp {
    Timestamp::from_second(NOW).unwrap()
}

fn deployment(namespace: &str, available: i32, only: &str) -> Deployment {
    let variables = json!([{ "name": "VALKEY_OPERATOR_NAMESPACES", "value": only }]);
    let pod = json!({ "containers": [{ "name": "operator", "env": variables }] });
    let spec = json!({ "selector": {}, "template": { "spec": pod } });
    let metadata = json!({ "name": "valkey-cluster-operator", "namespace": namespace });
    serde_json::from_value(
        json!({ "metadata": metadata, "spec": spec, "status": { "availableReplicas": available } }),
    )
    .unwrap()
}

/// An installation without a problem.
fn healthy() -> Installation {
    Installation {
        namespace: "shop".to_owned(),
        definition: Ok(Some(crd())),
        deployments: Ok(vec![deployment("valkey-operator-system", 2, "")]),
        lease: Ok(Some(("pod-1".to_owned(), Some(now())))),
        lease_seconds: 15,
        denied: Ok(Vec::new()),
        workers: Ok(Vec::new()),
    }
}

/// The texts of everything that is not as it should be.
fn wrong(findings: Vec<Finding>) -> String {
    let texts =
        findings.into_iter().filter(|f| f.level != Level::Ok).map(|f| format!("{:?}: {}", f.level, f.text));
    texts.collect::<Vec<_>>().join("\n")
}

fn with(change: impl FnOnce(&mut Installation)) -> String {
    let mut found = healthy();
    change(&mut found);
    wrong(installation(&found, now()))
}

#[test]
fn each_fault_of_an_installation_is_named() {
    assert_eq!(with(|_| ()), "");
    assert_eq!(with(|f| f.deployments = Ok(Vec::new())), "Failure: no operator is installed");
    let two = || Ok(vec![deployment("a", 1, ""), deployment("b", 1, "")]);
    assert_eq!(
        with(|f| f.deployments = two()),
        "Failure: 2 operators manage the same clusters: a/valkey-cluster-operator, b/valkey-cluster-operator"
    );
    let other = || deployment("b", 0, "y");
    assert_eq!(with(|f| f.deployments = Ok(vec![other(), deployment("a", 1, "x,shop")])), "");
    let none = with(|f| f.deployments = Ok(vec![other()]));
    assert_eq!(none, "Failure: no operator manages namespace shop");
    assert!(with(|f| f.deployments = Ok(vec![deployment("a", 0, "")])).starts_with("Failure: no Pod of a/"));
    let old = Timestamp::from_second(NOW - 60).unwrap();
    assert!(with(|f| f.lease = Ok(Some(("pod-1".into(), Some(old))))).starts_with("Failure: no leader"));
    assert!(with(|f| f.lease = Ok(None)).starts_with("Failure: no leader"));
    let denied = with(|f| f.denied = Ok(vec!["create pods".to_owned()]));
    assert_eq!(denied, "Failure: the operator lacks rights: create pods");
    let missing = with(|f| f.definition = Err("needs get customresourcedefinitions".to_owned()));
    assert_eq!(missing, "Unchecked: CustomResourceDefinition: needs get customresourcedefinitions");
}

#[test]
fn an_operator_is_updated_as_it_was_installed() {
    let next = |deployments: Vec<Deployment>| {
        let found = Installation { deployments: Ok(deployments), denied: Ok(vec!["x".into()]), ..healthy() };
        let findings = installation(&found, now()).into_iter();
        findings.filter(|f| f.text.contains("lacks rights")).map(|f| f.next).collect::<String>()
    };
    let mut helm = deployment("team", 1, "shop");
    helm.metadata.labels = Some([("app.kubernetes.io/managed-by".to_owned(), "Helm".to_owned())].into());
    helm.metadata.annotations = Some([("meta.helm.sh/release-name".to_owned(), "mine".to_owned())].into());
    let other = deployment("a", 1, "x");
    assert!(next(vec![other.clone(), helm]).contains("helm upgrade mine "));
    for restricted in [vec![other.clone(), deployment("b", 1, "shop")], vec![other]] {
        assert!(next(restricted).contains("manifests/namespaced.yaml"));
    }
    assert!(next(vec![deployment("a", 1, "")]).ends_with("kubectl apply --server-side -k manifests"));
}

#[test]
fn an_old_or_foreign_definition_is_named() {
    let changed = |change: fn(&mut Value)| {
        let mut definition = serde_json::to_value(crd()).unwrap();
        change(&mut definition);
        let definition = serde_json::from_value(definition).unwrap();
        with(|f| f.definition = Ok(Some(definition)))
    };
    let old = changed(|definition| {
        let status = "/spec/versions/0/schema/openAPIV3Schema/properties/status/properties";
        definition.pointer_mut(status).unwrap().as_object_mut().unwrap().remove("waiting");
    });
    assert_eq!(old, "Failure: the CustomResourceDefinition is too old: it lacks status.waiting");
    let foreign = changed(|definition| definition["metadata"]["labels"] = json!({}));
    assert_eq!(foreign, "Failure: the kind ValkeyCluster belongs to another operator");
}

fn facts(conditions: &Value) -> ClusterFacts {
    let primary = json!({ "pod": "valkey-demo-0-0", "worker": "w1" });
    let replicas = json!([{ "pod": "valkey-demo-0-1", "worker": "w2", "inSync": true }]);
    let topology = json!([{ "shard": 0, "slots": "0-16383", "primary": primary, "replicas": replicas }]);
    let object = json!({
        "apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster", "metadata": { "name": "demo" },
        "spec": { "shards": 1 },
        "status": { "state": "Ready", "conditions": conditions, "topology": topology },
    });
    ClusterFacts {
        cluster: serde_json::from_value(object).unwrap(),
        memory: Ok(BTreeMap::new()),
        certificate: None,
    }
}

fn judged(found: &ClusterFacts) -> String {
    wrong(cluster(found, &Ok(Vec::new()), now()))
}

#[test]
fn each_fault_of_a_cluster_is_named() {
    let none = json!([]);
    assert_eq!(judged(&facts(&none)), "");
    for (reason, expected) in [
        ("ImagePullBackOff", "Failure: it says why (ImagePullBackOff)"),
        ("NodeSilent", "Failure: network: it says why (NodeSilent)"),
        ("MemoryFull", "Failure: it says why (MemoryFull)"),
    ] {
        let condition = json!([{ "type": "Degraded", "status": "True", "reason": reason,
            "message": "it says why", "lastTransitionTime": "2026-01-02T03:04:05Z" }]);
        assert_eq!(judged(&facts(&condition)), expected);
    }
    let full = Memory { used: 95, limit: 100, ..Memory::default() };
    let memory = Ok([("valkey-demo-0-0".to_owned(), full)].into());
    assert!(judged(&ClusterFacts { memory, ..facts(&none) }).ends_with("in use on valkey-demo-0-0"));
    for (seconds, expected) in [(-1, "Failure: the certificate has expired"), (7 * 86_400, "Warning: ")] {
        let end = Timestamp::from_second(NOW + seconds).unwrap();
        let text = judged(&ClusterFacts { certificate: Some(Ok(end)), ..facts(&none) });
        assert!(text.starts_with(expected), "{text}");
    }
    let cordoned = json!({ "metadata": { "name": "w2" }, "spec": { "unschedulable": true } });
    let workers = Ok(vec![serde_json::from_value(cordoned).unwrap()]);
    let text = wrong(cluster(&facts(&none), &workers, now()));
    assert_eq!(text, "Warning: members are on cordoned workers: w2");
}
