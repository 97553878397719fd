//! The manifests that install and remove the operator, as the texts that users apply.

pub(crate) mod deletion_protection;
mod deployment;
mod flow_schema;
pub(crate) mod metadata;
mod objects;
pub(crate) mod rbac;
mod variants;

use anyhow::Result;
use serde_saphyr::to_string_multiple;
use valkey_cluster_core::api;

pub use deployment::IMAGE;
pub use objects::installed_objects;
use variants::{objects_for_one_namespace, uninstalled_objects, with_image};

/// Begins the manifests for one namespace.
const NAMESPACED: &str = "\
# An operator that watches only its own namespace. Install the CRD once: kubectl apply --server-side -f crds
# Then run this for each namespace, using your image:
# sed 's/my-namespace/NAMESPACE/g; s#localhost/valkey-cluster-operator:dev#IMAGE#' manifests/namespaced.yaml |
#   kubectl apply --server-side -f -
";
/// Begins the list for an uninstall.
const UNINSTALL: &str = "\
# kubectl delete -f manifests/uninstall.yaml removes the operator, but keeps the CRD and all clusters.
";
/// Begins the manifests of the protection against deletion.
const PROTECTION: &str = "\
# Blocks deletion of a ValkeyCluster with spec.deletionProtection. Requires Kubernetes 1.30 or later, covers
# all operators, and is kept on uninstall. The Helm chart includes it. Without Helm, apply it once:
# kubectl apply --server-side -f manifests/deletion-protection.yaml
";

/// Returns the definition of the custom resource.
pub fn crd_yaml() -> Result<String> {
    Ok(serde_saphyr::to_string(&api::crd())?)
}

/// Returns the manifests of an operator that manages these namespaces; none means all.
pub fn install_yaml(namespaces: &[String], image: &str) -> Result<String> {
    Ok(to_string_multiple(&with_image(installed_objects(namespaces), image))?)
}

/// Returns the manifests of an operator that manages only its own namespace.
pub fn namespaced_yaml(image: &str) -> Result<String> {
    Ok(NAMESPACED.to_owned() + &to_string_multiple(&with_image(objects_for_one_namespace(), image))?)
}

/// Returns the manifests of the policy that enforces `spec.deletionProtection`.
pub fn deletion_protection_yaml() -> Result<String> {
    Ok(PROTECTION.to_owned() + &to_string_multiple(&deletion_protection::protection_objects())?)
}

/// Returns references to the objects that an uninstall deletes.
pub fn uninstall_yaml() -> Result<String> {
    Ok(UNINSTALL.to_owned() + &to_string_multiple(&uninstalled_objects())?)
}
