//! Puts a foreign value into each field of a spec, and finds it again in the objects of the cluster.

use std::collections::BTreeSet;

use anyhow::Result;
use kube::api::DynamicObject;
use serde_json::{Value, json};
use testkit::every_field::leaves;
use valkey_cluster_operator::api::{self, ValkeyCluster};
use valkey_cluster_operator::resources::needs::Needs;
use valkey_cluster_operator::resources::{PodIds, labels};

/// The word that stands for something of another team.
const FOREIGN: &str = "foreign";

/// Parts of the objects in which any value is harmless, as JSON pointers without the places in lists.
const HARMLESS: [&str; 36] = [
    // What a container with a permitted image runs.
    "/containers/args",
    "/containers/command",
    "/containers/env/name",
    "/containers/env/valueFrom/configMapKeyRef/key",
    "/containers/env/valueFrom/secretKeyRef/key",
    "/containers/imagePullPolicy",
    "/containers/lifecycle",
    "/containers/name",
    "/containers/resizePolicy",
    "/containers/terminationMessage",
    "/containers/workingDir",
    // Pod Security and quotas judge these.
    "/securityContext/",
    "/containers/resources",
    // The choice among workers without a taint.
    "/spec/affinity/nodeAffinity",
    "/spec/nodeSelector",
    "/spec/tolerations/value",
    "/spec/topologySpreadConstraints",
    // Values under permitted keys.
    "/metadata/annotations/external-dns",
    "/metadata/annotations/prometheus.io",
    "/metadata/annotations/valkey.io~1given",
    "/metadata/annotations/valkey.io~1modules",
    "/metadata/labels/prometheus.io",
    "/spec/loadBalancerClass",
    // Clients in the namespace of the cluster.
    "/spec/ingress/from/podSelector",
    // What a transfer does at a permitted endpoint, with a permitted login.
    "/place/azure/account",
    "/place/azure/name",
    "/place/gcs/name",
    "/place/s3/name",
    "/place/s3/region",
    "/place/s3/serverSideEncryption",
    "/storage/path",
    "/import/filter",
    "/import/masterName",
    "/import/psyncCommands",
    "/loadFiles/patterns",
    "/restore/choice",
];

/// Returns the spec with a foreign value in one field, for each field with a text and for each key of
/// labels and annotations.
pub(super) fn with_foreign_values(spec: &Value) -> Vec<(String, Value)> {
    let mut all = Vec::new();
    for (pointer, value) in leaves(spec) {
        let Some(text) = value.as_str() else { continue };
        let mut changed = spec.clone();
        if let Some(field) = changed.pointer_mut(&pointer) {
            *field = json!(foreign_like(text));
        }
        all.push((pointer.clone(), changed));

        let (parent, _) = pointer.rsplit_once('/').unwrap_or_default();
        if parent.ends_with("labels") || parent.to_lowercase().ends_with("annotations") {
            let mut changed = spec.clone();
            if let Some(Value::Object(map)) = changed.pointer_mut(parent) {
                map.insert(FOREIGN.to_owned(), json!(FOREIGN));
            }
            all.push((parent.to_owned(), changed));
        }
    }
    all
}

/// Returns a foreign value of the same form, so that the rules of the API accept it.
fn foreign_like(text: &str) -> String {
    match text {
        url if url.contains("://") => format!("https://{FOREIGN}.example"),
        path if path.starts_with('/') => format!("/{FOREIGN}"),
        address if address.ends_with(":6379") => format!("{FOREIGN}.example:6379"),
        _ => FOREIGN.to_owned(),
    }
}

/// Returns the places outside of [`HARMLESS`] that the foreign value reaches: in the objects that the
/// operator creates, and among those that it or a Pod reads.
pub(super) fn places_reached(admitted: &DynamicObject) -> Result<BTreeSet<String>> {
    let cluster: ValkeyCluster = serde_json::from_value(serde_json::to_value(admitted)?)?;
    // The operator does nothing for a spec that it cannot use.
    let Ok(desired) = api::desired(&cluster) else { return Ok(BTreeSet::new()) };
    let needs = Needs::of(&desired, "operator", PodIds::default());
    let mut objects = vec![json!(needs.services), json!(needs.policies)];
    for mut needed in needs.pods {
        if let Some(task) = needed.pod.metadata.annotations.as_mut().and_then(|all| all.remove(labels::TASK))
        {
            objects.push(serde_json::from_str(&task)?);
        }
        let names: Vec<&str> = needed.references.iter().map(|reference| reference.name.as_str()).collect();
        objects.extend([json!(needed.pod), json!({ "reads": names })]);
    }
    let mut reached = BTreeSet::new();
    for (pointer, value) in leaves(&json!(objects)) {
        let steps: Vec<&str> = pointer.split('/').filter(|step| step.parse::<usize>().is_err()).collect();
        let place = steps.join("/").replace("/initContainers/", "/containers/");
        if value.as_str().is_some_and(|text| text.contains(FOREIGN))
            && !HARMLESS.iter().any(|part| place.contains(part))
        {
            reached.insert(place);
        }
    }
    Ok(reached)
}
