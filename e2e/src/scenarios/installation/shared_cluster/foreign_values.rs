//! Injects a marker value into each spec field and traces where it ends up in the generated objects.

use std::collections::BTreeSet;

use anyhow::Result;
use kube::api::DynamicObject;
use serde_json::{Value, json};
use testkit::every_field::leaves;
use valkey_cluster_operator::api::{self, ValkeyCluster};
use valkey_cluster_operator::resources::needs::Needs;
use valkey_cluster_operator::resources::{PodIds, labels};

/// The marker, which stands for a resource that belongs to another team.
const FOREIGN_MARKER: &str = "foreign";

/// The fields of the generated objects in which no value can give access to another team's resources, as
/// JSON pointer fragments without array indices.
const HARMLESS_PATHS: [&str; 36] = [
    // These only affect how a container runs, and its image is already restricted.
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
    // Pod Security and quotas restrict these.
    "/securityContext/",
    "/containers/resources",
    // Placement among untainted workers.
    "/spec/affinity/nodeAffinity",
    "/spec/nodeSelector",
    "/spec/tolerations/value",
    "/spec/topologySpreadConstraints",
    // Label and annotation values under permitted keys, and the load balancer class.
    "/metadata/annotations/external-dns",
    "/metadata/annotations/prometheus.io",
    "/metadata/annotations/valkey.io~1given",
    "/metadata/annotations/valkey.io~1modules",
    "/metadata/labels/prometheus.io",
    "/spec/loadBalancerClass",
    // Clients in the cluster's own namespace.
    "/spec/ingress/from/podSelector",
    // Backup, restore and import options, which only apply to a permitted endpoint with permitted credentials.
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

/// Returns variants of the spec that each contain one foreign value, in a string field or as a label or
/// annotation key. Each comes with the JSON pointer of the changed field.
pub(super) fn with_foreign_values(spec: &Value) -> Vec<(String, Value)> {
    let mut variants = Vec::new();
    for (pointer, value) in leaves(spec) {
        let Some(text) = value.as_str() else { continue };
        let mut changed = spec.clone();
        if let Some(field) = changed.pointer_mut(&pointer) {
            *field = json!(foreign_like(text));
        }
        variants.push((pointer.clone(), changed));

        let (parent, _) = pointer.rsplit_once('/').unwrap_or_default();
        if parent.ends_with("labels") || parent.to_lowercase().ends_with("annotations") {
            let mut changed = spec.clone();
            if let Some(Value::Object(map)) = changed.pointer_mut(parent) {
                map.insert(FOREIGN_MARKER.to_owned(), json!(FOREIGN_MARKER));
            }
            variants.push((parent.to_owned(), changed));
        }
    }
    variants
}

/// Returns a foreign value in the same format as `text`, so that it passes API validation.
fn foreign_like(text: &str) -> String {
    match text {
        url if url.contains("://") => format!("https://{FOREIGN_MARKER}.example"),
        path if path.starts_with('/') => format!("/{FOREIGN_MARKER}"),
        address if address.ends_with(":6379") => format!("{FOREIGN_MARKER}.example:6379"),
        _ => FOREIGN_MARKER.to_owned(),
    }
}

/// Builds the objects that the operator would create for the ValkeyCluster `admitted`, and returns the paths
/// outside [`HARMLESS_PATHS`] whose value contains [`FOREIGN_MARKER`]. Also searches the task annotation of backup
/// and restore Pods, and the names of objects that the operator or a Pod reads.
pub(super) fn unsafe_paths_reached(admitted: &DynamicObject) -> Result<BTreeSet<String>> {
    let cluster: ValkeyCluster = serde_json::from_value(serde_json::to_value(admitted)?)?;
    // The operator creates nothing for an invalid spec.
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
        let segments: Vec<&str> = pointer.split('/').filter(|step| step.parse::<usize>().is_err()).collect();
        let path = segments.join("/").replace("/initContainers/", "/containers/");
        if value.as_str().is_some_and(|text| text.contains(FOREIGN_MARKER))
            && !HARMLESS_PATHS.iter().any(|part| path.contains(part))
        {
            reached.insert(path);
        }
    }
    Ok(reached)
}
