//! Keeps members out of Istio's ambient mesh, unless the cluster is already running in it.
//!
//! A Pod that leaves the mesh loses its connections (istio/istio, issue 48876), and a new Pod outside
//! the mesh cannot reach members that require mutual TLS.

use std::collections::BTreeMap;

use super::desired::Desired;
use super::ids::PodName;
use super::pod::Pod;

/// The Pod label that overrides the namespace's data plane mode.
pub const DATAPLANE_MODE: &str = "istio.io/dataplane-mode";
/// Value of [`DATAPLANE_MODE`] that keeps a Pod out of the mesh.
pub const MODE_NONE: &str = "none";
/// The annotation that Istio sets to `enabled` on Pods in the mesh (istio/api, `annotations.yaml`).
const REDIRECTION_ANNOTATION: &str = "ambient.istio.io/redirection";

/// Whether a Pod with these labels and annotations is in the mesh, and not about to leave it.
pub fn is_in_mesh(labels: &BTreeMap<String, String>, annotations: &BTreeMap<String, String>) -> bool {
    annotations.get(REDIRECTION_ANNOTATION).is_some_and(|state| state == "enabled")
        && labels.get(DATAPLANE_MODE).is_none_or(|mode| mode != MODE_NONE)
}

/// Removes the default [`DATAPLANE_MODE`] label from the desired state if any member is already in the
/// mesh.
#[must_use]
pub fn with_current_mesh(mut desired: Desired, pods: &BTreeMap<PodName, Pod>) -> Desired {
    if !desired.template.has_dataplane_mode && pods.values().any(|pod| pod.in_ambient_mesh) {
        desired.template.metadata.labels.remove(DATAPLANE_MODE);
    }
    desired
}
