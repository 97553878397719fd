//! The checked-in plain manifests, adapted to another image or to selected namespaces.
//!
//! [`crate::chart::render`] renders them from the chart. They are embedded here so that
//! `cargo crdgen` can print them without Helm or a checkout.

use anyhow::Result;
use serde_json::{Value, json};
use serde_saphyr::{from_multiple, to_string_multiple};
use valkey_cluster_core::api;
use valkey_cluster_core::installation::NAMESPACE;
use valkey_cluster_core::resources::labels::OPERATOR;

/// The operator image that the sandbox builds. Releases replace it with `--image`.
pub const IMAGE: &str = "localhost/valkey-cluster-operator:dev";
/// The namespace in `namespaced.yaml`, which users replace with their own.
pub const PLACEHOLDER_NAMESPACE: &str = "my-namespace";

/// The admission policy that enforces `spec.deletionProtection`.
pub const DELETION_PROTECTION: &str = include_str!("../../manifests/deletion-protection.yaml");
/// References to the objects that an uninstall deletes.
pub const UNINSTALL: &str = include_str!("../../manifests/uninstall.yaml");
const INSTALL_YAML: &str = include_str!("../../manifests/install.yaml");
const NAMESPACED: &str = include_str!("../../manifests/namespaced.yaml");

/// Returns the CRD.
pub fn crd_yaml() -> Result<String> {
    Ok(serde_saphyr::to_string(&api::crd())?)
}

/// Returns the manifests of an operator that manages these namespaces, or all if there are none.
pub fn install_yaml(namespaces: &[String], image: &str) -> Result<String> {
    let objects = if namespaces.is_empty() {
        from_multiple(INSTALL_YAML)?
    } else {
        objects_for_namespaces(namespaces)?
    };
    yaml_with_image(objects, image)
}

/// Returns the manifests of an operator that manages only its own namespace.
pub fn namespaced_yaml(image: &str) -> Result<String> {
    let header: String = NAMESPACED.split_inclusive('\n').take_while(|line| line.starts_with('#')).collect();
    Ok(header + &yaml_with_image(from_multiple(NAMESPACED)?, image)?)
}

/// Whether an uninstall keeps this object, because deleting it would delete clusters.
pub(crate) fn survives_uninstall(object: &Value) -> bool {
    matches!(text_at(object, "/kind"), "CustomResourceDefinition" | "Namespace")
}

/// Returns the objects for an operator that manages only `namespaces`. Starts from `namespaced.yaml`, moves the
/// operator to [`NAMESPACE`], and copies its Role and `RoleBinding` into each managed namespace.
fn objects_for_namespaces(namespaces: &[String]) -> Result<Vec<Value>> {
    let moved = NAMESPACED
        .replace(&format!(".{PLACEHOLDER_NAMESPACE}"), "")
        .replace(PLACEHOLDER_NAMESPACE, NAMESPACE)
        .replace(&format!("value: {NAMESPACE}"), &format!("value: {}", json!(namespaces.join(","))));
    let mut objects: Vec<Value> = from_multiple(INSTALL_YAML)?;
    objects.retain(survives_uninstall);
    for object in from_multiple::<Value>(&moved)? {
        let is_rbac = matches!(text_at(&object, "/kind"), "Role" | "RoleBinding");
        if is_rbac && text_at(&object, "/metadata/name") == OPERATOR {
            let copy = |namespace: &String| with_text_at(object.clone(), "/metadata/namespace", namespace);
            objects.extend(namespaces.iter().map(copy));
        } else {
            objects.push(object);
        }
    }
    Ok(objects)
}

fn yaml_with_image(objects: Vec<Value>, image: &str) -> Result<String> {
    let with_image = |object| with_text_at(object, "/spec/template/spec/containers/0/image", image);
    Ok(to_string_multiple(&objects.into_iter().map(with_image).collect::<Vec<_>>())?)
}

fn text_at<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Replaces the field at a JSON pointer, if the object has it.
fn with_text_at(mut object: Value, pointer: &str, text: &str) -> Value {
    if let Some(field) = object.pointer_mut(pointer) {
        *field = text.into();
    }
    object
}
