//! Tests that a shard's Pods stay on different workers under Karpenter, given the order in which it relaxes a Pod's
//! preferences (`Relax` in kubernetes-sigs/karpenter, `scheduling/preferences.go`).

use std::cmp::Reverse;
use std::sync::Arc;

use serde_json::{Value, json};
use testkit::defaults;
use valkey_cluster_core::model::{Desired, KubernetesState, PlacementConstraints, Shard};
use valkey_cluster_core::resources::pod::scheduling::{HOSTNAME, ZONE};
use valkey_cluster_core::resources::worker::worker_from_node;
use valkey_cluster_core::resources::{self, PodIds, PodPlan};

const PREFERRED_TERMS_KEY: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// Returns the affinity of a Pod planned for the worker `plain`, when a second worker has `labels`.
fn affinity_with_other_worker(desired: &Desired, labels: &Value) -> Value {
    let workers = [("plain", &json!({ "pool": "cache" })), ("other", labels)].map(|(name, labels)| {
        let node = json!({ "metadata": { "name": name, "labels": labels } });
        (name.into(), worker_from_node(&serde_json::from_value(node).unwrap(), &desired.template))
    });
    let state = KubernetesState { workers: Arc::new(workers.into()), ..KubernetesState::default() };
    let plan = PodPlan {
        name: "valkey-c-0-1".into(),
        shard: Shard(0),
        index: 1,
        worker: Some("plain".into()),
        worker_hostname: state.preferred_hostname(&"plain".into()),
        constraints: PlacementConstraints::default(),
        ids: PodIds::default(),
        failures: 0,
    };
    json!(resources::build_pod(desired, &"r".into(), &plan).spec.unwrap().affinity)
}

/// Lists the preferences in the order that Karpenter relaxes them: anti-affinity terms by descending
/// weight, then node affinity terms.
fn relaxation_order(affinity: &Value) -> Vec<&str> {
    let terms = |kind: &str| affinity[kind][PREFERRED_TERMS_KEY].as_array().into_iter().flatten();
    let mut anti_affinity: Vec<&Value> = terms("podAntiAffinity").collect();
    anti_affinity.sort_by_key(|term| Reverse(term["weight"].as_i64()));
    let keys = anti_affinity.into_iter().map(|term| term["podAffinityTerm"]["topologyKey"].as_str().unwrap());
    keys.chain(terms("nodeAffinity").map(|_| "the chosen worker")).collect()
}

#[test]
fn worker_anti_affinity_is_relaxed_last() {
    let affinity =
        affinity_with_other_worker(&defaults::desired(3, 1), &json!({ "karpenter.sh/nodepool": "default" }));
    assert_eq!(relaxation_order(&affinity), [ZONE, HOSTNAME]);
}

#[test]
fn prefers_chosen_worker_without_eligible_karpenter_workers() {
    let mut desired = defaults::desired(3, 1);
    assert!(
        relaxation_order(&affinity_with_other_worker(&desired, &json!({}))).contains(&"the chosen worker")
    );
    desired.template.scheduling.node_selector.insert("pool".into(), "cache".into());
    let affinity = affinity_with_other_worker(&desired, &json!({ "karpenter.sh/nodepool": "default" }));
    assert!(relaxation_order(&affinity).contains(&"the chosen worker"));
}
