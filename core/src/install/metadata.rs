//! Names, ports and metadata of the operator's own objects.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use serde::Serialize;
use serde_json::Value;

use crate::resources::labels::own_labels;

/// Namespace of the operator.
pub const NAMESPACE: &str = "valkey-operator-system";
/// Name of the container in the Pods of the operator.
pub const CONTAINER: &str = "operator";

/// Port of `/metrics`, `/livez` and `/readyz`.
pub const HTTP_PORT: i32 = 8080;

pub(crate) fn value(object: &impl Serialize) -> serde_json::Result<Value> {
    serde_json::to_value(object)
}

pub(crate) fn global(name: &str) -> ObjectMeta {
    ObjectMeta { name: Some(name.to_owned()), labels: Some(own_labels()), ..Default::default() }
}

pub(crate) fn namespaced(name: &str) -> ObjectMeta {
    ObjectMeta { namespace: Some(NAMESPACE.to_owned()), ..global(name) }
}

pub(crate) fn selects(labels: BTreeMap<String, String>) -> LabelSelector {
    LabelSelector { match_labels: Some(labels), match_expressions: None }
}

/// Returns the kind of an object.
pub(crate) fn kind(object: &Value) -> &str {
    object.get("kind").and_then(Value::as_str).unwrap_or_default()
}

/// Exit code of the operator if the API server refuses the token of its Pod.
pub const TOKEN_REFUSED: u8 = 4;
