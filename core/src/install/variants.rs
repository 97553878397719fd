//! Variants of the installation: another image or namespace, and what an uninstall deletes. Pure.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::metadata::{NAMESPACE, kind};
use super::{IMAGE, install};

/// Namespace in the manifest for one namespace, which users replace with theirs.
const EXAMPLE: &str = "my-namespace";
/// Kinds outside of namespaces of which every installation needs objects of its own.
const GLOBAL_KINDS: [&str; 4] = ["ClusterRole", "ClusterRoleBinding", "PriorityClass", "FlowSchema"];
/// Kinds that an uninstall keeps: clusters and their data are deleted with them.
const KEPT_KINDS: [&str; 2] = ["CustomResourceDefinition", "Namespace"];

/// Replaces the image of the operator.
#[must_use]
pub fn with_image(mut objects: Vec<Value>, image: &str) -> Vec<Value> {
    for object in &mut objects {
        replace(object, IMAGE, image);
    }
    objects
}

/// Returns the objects of an operator that runs in the only namespace that it manages. They have
/// names of their own, so that each namespace can have an operator. All of them share the CRD,
/// which is not included.
///
/// # Errors
/// An object that cannot be written as JSON, which does not happen with these types.
pub fn for_one_namespace() -> serde_json::Result<Vec<Value>> {
    let mut objects = install(&[EXAMPLE.to_owned()])?;
    objects.retain(|object| !is_kept(object));
    for object in &mut objects {
        add_suffix(object, &format!(".{EXAMPLE}"));
        replace(object, NAMESPACE, EXAMPLE);
    }
    Ok(objects)
}

/// Returns references to the objects that an uninstall deletes: all except the CRD and the
/// namespace.
///
/// # Errors
/// An object that cannot be written as JSON, which does not happen with these types.
pub fn uninstall() -> serde_json::Result<Vec<Value>> {
    let reference = |object: &Value| {
        let metadata =
            ["name", "namespace"].map(|field| (field, object.pointer(&format!("/metadata/{field}"))));
        let metadata: BTreeMap<_, _> = metadata.into_iter().filter(|(_, value)| value.is_some()).collect();
        json!({ "apiVersion": object.get("apiVersion"), "kind": kind(object), "metadata": metadata })
    };
    Ok(install(&[])?.iter().filter(|object| !is_kept(object)).map(reference).collect())
}

/// Whether an uninstall keeps this object.
fn is_kept(object: &Value) -> bool {
    KEPT_KINDS.contains(&kind(object))
}

/// Replaces every text of an object that equals `from`.
pub(super) fn replace(value: &mut Value, from: &str, to: &str) {
    match value {
        Value::String(text) if text == from => to.clone_into(text),
        Value::Array(items) => items.iter_mut().for_each(|item| replace(item, from, to)),
        Value::Object(fields) => fields.values_mut().for_each(|field| replace(field, from, to)),
        _ => {}
    }
}

/// Extends the name of an object outside of namespaces, and the references to it.
pub(super) fn add_suffix(object: &mut Value, suffix: &str) {
    let extend = |name: Option<&mut Value>| {
        if let Some(Value::String(name)) = name {
            name.push_str(suffix);
        }
    };
    if GLOBAL_KINDS.contains(&kind(object)) {
        extend(object.pointer_mut("/metadata/name"));
    }
    if object.pointer("/roleRef/kind").is_some_and(|kind| kind == "ClusterRole") {
        extend(object.pointer_mut("/roleRef/name"));
    }
    extend(object.pointer_mut("/spec/template/spec/priorityClassName"));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn names(objects: &[Value]) -> BTreeSet<String> {
        let name = |object: &Value| {
            let metadata = &object["metadata"];
            format!("{} {} {}", kind(object), metadata["namespace"], metadata["name"])
        };
        objects.iter().map(name).collect()
    }

    #[test]
    fn an_uninstall_keeps_the_crd_and_the_namespace() {
        let (all, deleted) = (names(&install(&[]).unwrap()), names(&uninstall().unwrap()));
        let kept: Vec<&String> = all.difference(&deleted).collect();
        assert_eq!(kept.len(), 2, "{kept:?}");
        assert!(kept.iter().all(|name| KEPT_KINDS.iter().any(|kind| name.starts_with(kind))), "{kept:?}");
        assert!(deleted.is_subset(&all));
    }

    #[test]
    fn an_operator_for_one_namespace_shares_no_object() {
        let one = for_one_namespace().unwrap();
        assert!(names(&one).is_disjoint(&names(&install(&[]).unwrap())));
        for object in &one {
            let text = object.to_string();
            assert!(!text.contains(NAMESPACE), "{text}");
            let metadata = &object["metadata"];
            let is_unique =
                metadata["namespace"] == EXAMPLE || metadata["name"].as_str().unwrap().ends_with(EXAMPLE);
            assert!(is_unique, "{metadata}");
        }
        let role = one.iter().find(|object| kind(object) == "Role").unwrap().to_string();
        assert!(
            role.contains("valkeyclusters/finalizers"),
            "for OwnerReferencesPermissionEnforcement: {role}"
        );
    }

    #[test]
    fn another_image_is_used_everywhere() {
        let text = format!("{:?}", with_image(install(&[]).unwrap(), "registry/operator:1"));
        assert!(text.contains("registry/operator:1") && !text.contains(IMAGE));
    }
}
