//! Parses a file as kubectl does, and finds a cluster's manifest in it. Does no I/O.

use std::collections::BTreeSet;

use anyhow::{Result, anyhow, bail, ensure};
use encoding_rs::UTF_8;
use kube::api::ObjectMeta;
use serde_json::Value;
use serde_saphyr::{DuplicateKeyPolicy, UserMessageFormatter};

use super::wrong_types;

/// Maximum number of objects to list in an error message.
const MAX_LISTED: usize = 5;

/// The only version of the API.
const API_VERSION: &str = "valkey.io/v1alpha1";
/// The valid top-level fields of a manifest.
const TOP_FIELDS: [&str; 5] = ["apiVersion", "kind", "metadata", "spec", "status"];

/// Parses the documents in a YAML or JSON file.
///
/// Like kubectl, it accepts UTF-16 with a byte order mark, which Windows PowerShell writes. It also
/// follows YAML 1.1, where `yes` is a boolean and `010` is 8. The last duplicate key wins.
///
/// # Errors
/// If the file is invalid. Syntax errors include the line and column.
pub fn parse_documents(bytes: &[u8]) -> Result<Vec<Value>> {
    // As in kubectl, invalid bytes become U+FFFD, which is harmless inside a comment.
    let (text, ..) = UTF_8.decode(bytes);
    ensure!(!text.contains('\0'), "not UTF-8 or UTF-16 text; save it as UTF-8");
    let mut documents = parse_text(&text)?;
    documents.iter_mut().for_each(normalize_integers);
    Ok(documents)
}

/// Converts whole floats to integers, because kubectl sends `2.0` as `2`.
fn normalize_integers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(normalize_integers),
        Value::Object(fields) => fields.values_mut().for_each(normalize_integers),
        Value::Number(number) => {
            if let Some(Ok(integer)) = number.to_string().strip_suffix(".0").map(str::parse::<i64>) {
                *number = integer.into();
            }
        }
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}

fn parse_text(text: &str) -> Result<Vec<Value>> {
    if let Ok(documents) = serde_json::Deserializer::from_str(text).into_iter().collect() {
        return Ok(documents);
    }
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        legacy_octal_numbers: true,
        with_snippet: false,
    };
    serde_saphyr::from_str_multiple_with_options(text, options)
        .map_err(|error| anyhow!("invalid YAML: {}", error.render_with_formatter(&UserMessageFormatter)))
}

/// Returns the errors that `kubectl apply` would report before the CRD's validation rules run.
pub fn kubectl_errors(manifest: &Value) -> Vec<String> {
    let mut errors = Vec::new();
    if text_at(manifest, "/apiVersion") != Some(API_VERSION) {
        errors.push(format!("apiVersion must be {API_VERSION}"));
    }
    for (field, _) in manifest.as_object().into_iter().flatten() {
        if !TOP_FIELDS.contains(&field.as_str()) {
            errors.push(format!("unknown field {field}; remove it, or indent it under spec"));
        }
    }
    errors.extend(manifest.get("metadata").into_iter().flat_map(unknown_metadata_errors));
    for map in ["labels", "annotations"] {
        let entries = manifest.pointer(&format!("/metadata/{map}")).and_then(Value::as_object);
        for (key, value) in
            entries.into_iter().flatten().filter(|(_, value)| !value.is_string() && !value.is_null())
        {
            errors.push(format!("metadata.{map}.{key} cannot be {value}; expected a double-quoted string"));
        }
    }
    errors.extend(manifest.get("spec").into_iter().flat_map(wrong_types::explain_wrong_types));
    errors
}

/// Returns an error for each unknown metadata field, that is, one that a round trip through `ObjectMeta` drops.
fn unknown_metadata_errors(provided: &Value) -> Vec<String> {
    let Ok(known) = serde_json::from_value::<ObjectMeta>(provided.clone()).and_then(serde_json::to_value)
    else {
        return Vec::new();
    };
    let mut errors = Vec::new();
    for (field, value) in provided.as_object().into_iter().flatten() {
        if !value.is_null() && known.get(field).is_none() {
            errors.push(format!("unknown field metadata.{field}; check its spelling and indentation"));
        }
    }
    errors
}

/// Finds the cluster's manifest in the documents, including inside a `List`. Like `kubectl apply`,
/// rejects a namespace that conflicts with the manifest's.
///
/// # Errors
/// If several manifests match, or none does. In the latter case, the error lists the objects in the
/// file.
pub fn select_cluster(documents: &[Value], name: Option<&str>, namespace: Option<&str>) -> Result<Value> {
    let objects: Vec<&Value> = documents.iter().flat_map(contained_objects).collect();
    let is_match = |object: &&&Value| {
        let declared = text_at(object, "/metadata/name");
        text_at(object, "/kind") == Some("ValkeyCluster")
            && declared.is_some()
            && name.is_none_or(|name| declared == Some(name))
    };
    let only = match objects.iter().filter(is_match).collect::<Vec<_>>().as_slice() {
        [only] => **only,
        [] => bail!("there is no such ValkeyCluster; the file has {}", describe_objects(&objects)),
        _ => bail!("there are several ValkeyClusters: specify one by name"),
    };
    if let (Some(declared), Some(provided)) = (text_at(only, "/metadata/namespace"), namespace) {
        ensure!(declared == provided, "the ValkeyCluster is for namespace {declared}, not {provided}");
    }
    ensure!(
        documents.iter().all(|document| document.is_null() || text_at(document, "/kind").is_some()),
        "one of its documents has no kind, so kubectl rejects it; look for a stray --- line"
    );
    Ok(only.clone())
}

/// The kinds and names of the objects that applying an input would create.
pub type PlannedObjects = BTreeSet<(String, String)>;

/// Returns the objects in these documents. A cert-manager Certificate stands for the Secret that it issues.
pub fn planned_objects(documents: &[Value]) -> PlannedObjects {
    let kind_and_name = |object| match text_at(object, "/kind")? {
        "Certificate" => Some(("Secret".to_owned(), text_at(object, "/spec/secretName")?.to_owned())),
        kind => Some((kind.to_owned(), text_at(object, "/metadata/name")?.to_owned())),
    };
    documents.iter().flat_map(contained_objects).filter_map(kind_and_name).collect()
}

/// Returns the items of a `List`, as printed by `kubectl get -o yaml`, or else the document itself.
fn contained_objects(document: &Value) -> Vec<&Value> {
    match document.get("items").and_then(Value::as_array) {
        Some(items) => items.iter().collect(),
        None => vec![document],
    }
}

/// Returns the string at a JSON pointer. Like Kubernetes, treats an empty string as unset.
pub(crate) fn text_at<'a>(object: &'a Value, path: &str) -> Option<&'a str> {
    object.pointer(path)?.as_str().filter(|text| !text.is_empty())
}

fn describe_objects(objects: &[&Value]) -> String {
    let describe = |object: &&Value| {
        Some(format!(
            "{} {}",
            text_at(object, "/kind")?,
            text_at(object, "/metadata/name").unwrap_or("without a name")
        ))
    };
    let descriptions: Vec<String> = objects.iter().filter_map(describe).take(MAX_LISTED).collect();
    if descriptions.is_empty() { "no Kubernetes objects".to_owned() } else { descriptions.join(", ") }
}
