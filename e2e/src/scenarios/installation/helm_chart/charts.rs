//! Checks the charts without a cluster: Helm accepts them, their monitoring objects match
//! `manifests/monitoring/`, each value has its effect, and invalid values are rejected.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use valkey_cluster_operator::resources::labels::MANAGED_BY;

use crate::harness::operator::operator_install::NAMESPACE;
use crate::scenarios::installation::helm::{CLUSTER_CHART, Helm, OPERATOR_CHART};

/// Options that must be rejected: the chart, the option, and a substring of the error.
const REJECTED_OPTIONS: [[&str; 3]; 8] = [
    [OPERATOR_CHART, "--set=replicaCount=1", "'replicaCount' not allowed"],
    [CLUSTER_CHART, "--set=spec.replicaCount=1", "'replicaCount' not allowed"],
    [CLUSTER_CHART, "--set=spec.shards=0", "/spec/shards"],
    [CLUSTER_CHART, "--set=passwordOnlyClients=true", "Set preset"],
    [
        OPERATOR_CHART,
        "--set=monitoring.alerts.ValkeyShardGone.enabled=false",
        "'ValkeyShardGone' not allowed",
    ],
    [OPERATOR_CHART, "--set=monitoring.alerts.ValkeyWritesFailing.for=soon", "does not match pattern"],
    [
        OPERATOR_CHART,
        "--set=monitoring.rules=true,monitoring.alerts.ValkeyWritesFailing.threshold=1",
        "has no threshold",
    ],
    // Argo CD passes this option when the valkey-io operator is installed.
    [OPERATOR_CHART, "--api-versions=valkey.io/v1alpha1/ValkeyNode", "belongs to another operator"],
];

/// Checks both charts.
///
/// # Errors
/// If a check fails.
pub(super) fn check_charts(helm: &Helm) -> Result<()> {
    helm.run(&["lint", OPERATOR_CHART, CLUSTER_CHART])?;
    for chart in [OPERATOR_CHART, CLUSTER_CHART] {
        ensure!(helm.run(&["show", "readme", chart])?.contains("helm install"), "{chart} has no README");
    }
    for [chart, option, expected_error] in REJECTED_OPTIONS {
        helm.expect_failure(&["template", "a", chart, option], expected_error)?;
    }
    for (option, has_policy) in [
        ("--set=replicas=2", true),
        ("--set=deletionProtection=false", false),
        ("--kube-version=1.29.0", false),
    ] {
        let printed = helm.run(&["template", "a", OPERATOR_CHART, option])?;
        ensure!(
            printed.contains("kind: ValidatingAdmissionPolicy") == has_policy,
            "with {option}, the presence of the deletion protection policy should be {has_policy}"
        );
    }
    check_monitoring(helm)
}

/// Checks the rendered image when the default image has a digest, as in a released chart. `folder` must
/// contain a copy of the operator chart.
///
/// # Errors
/// If the digest is missing or overrides a user-supplied tag.
pub(super) fn check_default_digest(helm: &Helm, folder: &Path) -> Result<()> {
    for file in ["values.yaml", "generated/default-image.yaml"] {
        let text = fs::read_to_string(crate::root().join(OPERATOR_CHART).join(file))?;
        fs::write(folder.join(file), text.replace("digest: \"\"", "digest: sha256:01"))?;
    }
    for (values, image) in [("replicas=2", "operator:dev@sha256:01\""), ("image.tag=2", "operator:2\"")] {
        let printed = helm.run(&["template", "a", &folder.to_string_lossy(), "--set", values])?;
        ensure!(printed.contains(image), "with {values}, the image does not end in {image}");
    }
    Ok(())
}

/// Checks that the chart contains the objects of `manifests/monitoring/`.
fn check_monitoring(helm: &Helm) -> Result<()> {
    let values = "--set=monitoring.serviceMonitor=true,monitoring.rules=true";
    let labels = format!(r#"--set-json=labels={{"{MANAGED_BY}":"kubectl"}}"#);
    let printed = helm.run(&["template", "a", OPERATOR_CHART, "--namespace", NAMESPACE, values, &labels])?;
    let rendered: Vec<Value> =
        serde_saphyr::from_multiple(&printed).context("the chart renders invalid YAML")?;
    for file in ["service-monitor.yaml", "prometheus-rule.yaml"] {
        let manifest = fs::read_to_string(crate::root().join("manifests/monitoring").join(file))?;
        ensure!(rendered.contains(&serde_saphyr::from_str(&manifest)?), "the chart differs from {file}");
    }
    Ok(())
}

/// A case from `value_cases.yaml`. The chart is rendered with `set` as `--set` and `json` as `--set-json`, and
/// `count` objects (default 1) of this `kind` must match. If the JSON pointer `at` is given, an object matches only
/// if the value there equals `has`, is an array that contains `has`, or is a string that ends with `ends`.
#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    #[serde(default)]
    set: String,
    #[serde(default)]
    json: String,
    kind: String,
    at: Option<String>,
    #[serde(default)]
    has: Value,
    ends: Option<String>,
    count: Option<usize>,
}

impl Case {
    fn matches(&self, object: &Value) -> bool {
        let is_expected = |actual: &Value| match (actual, &self.ends) {
            (Value::String(text), Some(end)) => text.ends_with(end),
            (Value::Array(items), _) => items.contains(&self.has),
            _ => *actual == self.has,
        };
        object.get("kind").is_some_and(|kind| *kind == self.kind)
            && self.at.as_ref().is_none_or(|at| object.pointer(at).is_some_and(is_expected))
    }
}

/// Runs the cases in `value_cases.yaml`, and returns all distinct rendered manifests.
///
/// # Errors
/// If a value does not have the expected effect.
pub(super) fn check_values(helm: &Helm) -> Result<BTreeSet<String>> {
    let cases = include_str!("value_cases.yaml").replace("VERSION", env!("CARGO_PKG_VERSION"));
    let cases: Vec<Case> = serde_saphyr::from_str(&cases)?;
    // Each distinct manifest is parsed once, because the CRD is large.
    let mut parsed: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for case in cases {
        let is_in_cluster_chart = matches!(case.kind.as_str(), "ValkeyCluster" | "Certificate");
        let chart = if is_in_cluster_chart { CLUSTER_CHART } else { OPERATOR_CHART };
        // The release is named `on` to catch missing quotes, since YAML would read that as a boolean.
        let base_args = ["template", "on", chart, "--namespace", NAMESPACE];
        let printed =
            helm.run(&[&base_args[..], &["--set", &case.set, "--set-json", &case.json]].concat())?;
        let mut count = 0;
        for manifest in printed.split("\n---\n") {
            let objects = match parsed.entry(manifest.to_owned()) {
                Entry::Occupied(known) => known.into_mut(),
                // Like kustomize, this parser rejects duplicate keys.
                Entry::Vacant(new) => {
                    new.insert(serde_saphyr::from_multiple(manifest).with_context(|| format!("{case:?}"))?)
                }
            };
            count += objects.iter().filter(|object| case.matches(object)).count();
        }
        ensure!(count == case.count.unwrap_or(1), "{count} objects match {case:?}");
    }
    Ok(parsed.into_keys().collect())
}
