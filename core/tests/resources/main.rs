//! Tests the generated Kubernetes objects: a cluster's resources, the CRD, the operator's manifests and
//! the preStop hook.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod crd;
mod creation_defaults;
mod default_exporter;
mod endpoint_slices;
mod impossible_values;
mod karpenter;
mod modules;
mod needs;
mod pre_stop;
mod primary_service;
mod rendered_objects;
mod security;
mod transfer_pods;

/// Returns the objects in the published install manifest.
fn installed_objects() -> Vec<serde_json::Value> {
    serde_saphyr::from_multiple(include_str!("../../../manifests/install.yaml")).unwrap()
}
