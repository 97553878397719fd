//! Generates the Prometheus and Grafana files: scrape configuration, alerts and dashboards.
//!
//! They are defined as Rust data, so that a test can check that every referenced metric exists.

pub mod alerts;
pub mod dashboards;
pub mod rules;
pub(crate) mod scrape;

use anyhow::Result;
use serde_json::{Value, json};
use valkey_cluster_core::installation::NAMESPACE;

use crate::files::File;

/// The output directory, relative to the repository root.
pub const FOLDER: &str = "manifests/monitoring";

/// Returns the files to write to [`FOLDER`].
pub fn monitoring_files() -> Result<Vec<File>> {
    let manifests = [
        ("kustomization.yaml", kustomization_manifest()),
        ("service-monitor.yaml", scrape::service_monitor()),
        ("prometheus-rule.yaml", prometheus_rule()),
        ("scrape-config.yaml", scrape::scrape_config()),
    ];
    let documents = manifests.into_iter().chain(dashboards::all_dashboards());
    documents.map(|(name, data)| File::with_data(name, &data)).collect()
}

/// Returns the alert groups in Prometheus rule file format.
pub fn rule_groups() -> Value {
    let groups = alerts::GROUPS.map(|(name, alerts)| {
        let rules: Vec<Value> = alerts.iter().copied().map(rules::Alert::to_rule).collect();
        json!({ "name": name, "rules": rules })
    });
    json!({ "groups": groups })
}

/// Returns the alerts for the Prometheus Operator.
fn prometheus_rule() -> Value {
    json!({
        "apiVersion": "monitoring.coreos.com/v1",
        "kind": "PrometheusRule",
        "metadata": scrape::monitoring_metadata(),
        "spec": rule_groups(),
    })
}

/// Returns the kustomization for `kubectl apply -k`. The dashboards become a `ConfigMap` with the label
/// that Grafana's Helm chart looks for.
fn kustomization_manifest() -> Value {
    let dashboards = dashboards::all_dashboards().map(|(file, _)| format!("valkey-{file}={file}"));
    json!({
        "apiVersion": "kustomize.config.k8s.io/v1beta1",
        "kind": "Kustomization",
        "resources": ["service-monitor.yaml", "prometheus-rule.yaml"],
        "configMapGenerator": [{
            "name": "valkey-dashboards",
            "namespace": NAMESPACE,
            "files": dashboards,
            "options": { "labels": { "grafana_dashboard": "1" }, "disableNameSuffixHash": true },
        }],
    })
}
