//! Prometheus scrape configuration for operator metrics and Valkey node metrics.
//!
//! The operator serves both. Only the leader reports node metrics, so there are no duplicates.
//!
//! The `namespace` and `pod` labels refer to the Valkey Pod rather than the operator, so `honorLabels` is set to stop
//! Prometheus from overwriting them. A node's `instance` label is set to its Pod name, so that series survive a leader
//! change. The `metrics_path` label gives each path its own `up` series, because a `ServiceMonitor`'s endpoints share
//! `job` and `instance`.

use serde_json::{Value, json};
use valkey_cluster_core::installation::NAMESPACE;
use valkey_cluster_core::resources::labels::{OPERATOR, operator_labels, operator_selector};

/// The scrape interval.
const SCRAPE_INTERVAL: &str = "30s";
/// Path of the operator's own metrics.
const OPERATOR_PATH: &str = "/metrics";
/// Path of the node metrics for all clusters.
const NODES_PATH: &str = "/metrics/nodes";

/// Returns the metadata of the objects for the Prometheus Operator.
pub(super) fn monitoring_metadata() -> Value {
    json!({ "labels": operator_labels(), "name": OPERATOR, "namespace": NAMESPACE })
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
                    "port": "metrics", "path": OPERATOR_PATH, "interval": SCRAPE_INTERVAL, "honorLabels": true,
                    "relabelings": [path],
                },
                {
                    "port": "metrics", "path": NODES_PATH, "interval": SCRAPE_INTERVAL, "honorLabels": true,
                    "relabelings": [path], "metricRelabelings": [instance],
                },
            ],
        },
    })
}

/// Returns the equivalent scrape jobs for installations without the Prometheus Operator.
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
        "scrape_interval": SCRAPE_INTERVAL,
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
