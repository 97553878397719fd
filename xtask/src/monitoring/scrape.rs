//! Where Prometheus finds the metrics of the operator and those of all Valkey nodes.
//!
//! The operator serves both. Only the leader reports nodes, so each node is there once.
//!
//! The labels `namespace` and `pod` of these metrics name a cluster and its Pod, not the operator,
//! and Prometheus has to keep them. The label `instance` of a node becomes its Pod, so that its
//! series continue when the leader changes. The label `metrics_path` gives each path its own series
//! `up`: the endpoints of a `ServiceMonitor` share `job` and `instance`.

use serde_json::{Value, json};
use valkey_cluster_core::installation::NAMESPACE;
use valkey_cluster_core::resources::labels::{OPERATOR, operator_selector, own_labels};

/// Time between two scrapes.
const INTERVAL: &str = "30s";
/// Path of the operator's own metrics.
const OPERATOR_PATH: &str = "/metrics";
/// Path of the metrics of all nodes.
const NODES_PATH: &str = "/metrics/nodes";

/// Returns the metadata of the objects for the Prometheus Operator.
pub(super) fn monitoring_metadata() -> Value {
    json!({ "labels": own_labels(), "name": OPERATOR, "namespace": NAMESPACE })
}

/// Returns the `ServiceMonitor`, for the Prometheus Operator.
pub(crate) fn service_monitor() -> Value {
    let instance = json!({ "sourceLabels": ["valkey_pod"], "targetLabel": "instance" });
    let path = json!({ "sourceLabels": ["__metrics_path__"], "targetLabel": "metrics_path" });
    json!({
        "apiVersion": "monitoring.coreos.com/v1",
        "kind": "ServiceMonitor",
        "metadata": monitoring_metadata(),
        "spec": {
            "selector": { "matchLabels": operator_selector() },
            "endpoints": [
                {
                    "port": "metrics", "path": OPERATOR_PATH, "interval": INTERVAL, "honorLabels": true,
                    "relabelings": [path],
                },
                {
                    "port": "metrics", "path": NODES_PATH, "interval": INTERVAL, "honorLabels": true,
                    "relabelings": [path], "metricRelabelings": [instance],
                },
            ],
        },
    })
}

/// Returns the same as jobs for a Prometheus without the Prometheus Operator.
pub(super) fn scrape_config() -> Value {
    let instance = json!([{ "source_labels": ["valkey_pod"], "target_label": "instance" }]);
    let jobs = [
        scrape_job("valkey-operator", OPERATOR_PATH, &json!([])),
        scrape_job("valkey-nodes", NODES_PATH, &instance),
    ];
    json!({ "scrape_configs": jobs })
}

fn scrape_job(name: &str, path: &str, relabel: &Value) -> Value {
    json!({
        "job_name": name,
        "metrics_path": path,
        "scrape_interval": INTERVAL,
        "honor_labels": true,
        "kubernetes_sd_configs": [{ "role": "pod", "namespaces": { "names": [NAMESPACE] } }],
        "relabel_configs": [
            {
                "source_labels": ["__meta_kubernetes_pod_label_app_kubernetes_io_name"],
                "regex": OPERATOR, "action": "keep",
            },
            { "source_labels": ["__meta_kubernetes_pod_name"], "target_label": "pod" },
            { "source_labels": ["__metrics_path__"], "target_label": "metrics_path" },
        ],
        "metric_relabel_configs": relabel,
    })
}
