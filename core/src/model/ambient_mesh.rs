//! Istio's ambient mode: members stay outside of the mesh, unless their cluster already runs in it.
//!
//! A Pod that leaves the mesh loses its connections (istio/istio, issue 48876), and a new one
//! outside of it cannot reach members that demand mutual TLS.

use std::collections::BTreeMap;

use super::desired::Desired;
use super::ids::PodName;
use super::pod::Pod;

/// Label of a Pod that overrides the mode of its namespace.
pub const DATAPLANE_MODE: &str = "istio.io/dataplane-mode";
/// Value of [`DATAPLANE_MODE`] that keeps a Pod out of the mesh.
pub const OUTSIDE: &str = "none";
/// Annotation that Istio sets to `enabled` on the Pods of the mesh (istio/api, `annotations.yaml`).
const REDIRECTION: &str = "ambient.istio.io/redirection";

/// Whether a Pod with these labels and annotations is in the mesh, and not about to leave it.
pub fn is_in_mesh(labels: &BTreeMap<String, String>, annotations: &BTreeMap<String, String>) -> bool {
    annotations.get(REDIRECTION).is_some_and(|state| state == "enabled")
        && labels.get(DATAPLANE_MODE).is_none_or(|mode| mode != OUTSIDE)
}

/// Returns the desired state without the default of [`DATAPLANE_MODE`] if members are in the mesh.
#[must_use]
pub fn with_current_mesh(mut desired: Desired, pods: &BTreeMap<PodName, Pod>) -> Desired {
    if !desired.template.has_dataplane_mode && pods.values().any(|pod| pod.in_ambient_mesh) {
        desired.template.metadata.labels.remove(DATAPLANE_MODE);
    }
    desired
}
