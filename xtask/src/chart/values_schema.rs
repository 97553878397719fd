//! Generates each chart's `values.schema.json`, which lets Helm reject misspelled values.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use serde_json::{Map, Value, json};

use super::spec_schema::spec_json_schema;
use super::values_file::ChartValue;
use crate::monitoring::alerts::GROUPS;

/// Returns the schema of a chart that has these values.
pub(super) fn chart_schema(values: &[ChartValue]) -> Result<Value> {
    let mut groups: BTreeMap<&str, Map<String, Value>> = BTreeMap::new();
    for value in values {
        let (group, field) = value.name.split_once('.').unwrap_or(("", &value.name));
        let mut schema = value_schema(value)?;
        if let Some(schema) = schema.as_object_mut() {
            schema.insert("description".to_owned(), json!(value.description));
        }
        groups.entry(group).or_default().insert(field.to_owned(), schema);
    }
    let mut fields = groups.remove("").unwrap_or_default();
    for (group, properties) in groups {
        let schema = json!({ "type": "object", "additionalProperties": false, "properties": properties });
        fields.insert(group.to_owned(), schema);
    }
    Ok(root_schema(fields))
}

/// Returns a value's schema. Unless the value is listed here by name, its type is inferred from its default.
fn value_schema(value: &ChartValue) -> Result<Value> {
    Ok(match (value.name.as_str(), &value.default) {
        ("spec", _) => cluster_schema(),
        ("monitoring.alerts", _) => alerts_schema(),
        // `--set` parses an all-digit tag as a number.
        ("image.tag", _) => json!({ "type": ["string", "integer"] }),
        (field @ ("imagePullSecrets" | "resources"), _) => spec_json_schema(Some(field)),
        ("affinity" | "tls.certificate", _) => json!({ "type": "object" }),
        ("networkPolicy.egress", _) => {
            let rules = json!({ "type": "array", "items": { "type": "object" } });
            let fields = json!({ "enabled": { "type": "boolean" }, "rules": rules });
            json!({ "type": "object", "additionalProperties": false, "properties": fields })
        }
        ("networkPolicy.defaultAllowedClients", _) => {
            let object = json!({ "type": "object" });
            let fields = json!({ "podSelector": object, "namespaceSelector": object, "ipBlock": object });
            let peer = json!({ "type": "object", "minProperties": 1, "additionalProperties": false, "properties": fields });
            json!({ "type": ["array", "null"], "items": peer })
        }
        ("sharedCluster.serviceTypes", _) => {
            json!({ "type": "array", "items": { "enum": ["NodePort", "LoadBalancer"] } })
        }
        (name, Value::Array(_)) if name.starts_with("sharedCluster.") => {
            json!({ "type": "array", "items": { "type": "string", "pattern": "^[!-~]+$" } })
        }
        ("defaultImage", _) => json!({ "type": "string", "pattern": "^[\\w./:@-]*$" }),
        ("preset", _) => json!({ "enum": ["", "cache", "store"] }),
        ("logFormat", _) => json!({ "enum": ["", "json", "text"] }),
        ("namespaces", _) => json!({ "type": "array", "items": { "type": "string" } }),
        ("concurrency" | "runAsUser", _) => json!({ "type": ["integer", "null"], "minimum": 1 }),
        (_, Value::Bool(_)) => json!({ "type": "boolean" }),
        (_, Value::Number(_)) => json!({ "type": "integer", "minimum": 1 }),
        (_, Value::String(_)) => json!({ "type": "string" }),
        (_, Value::Array(_)) => json!({ "type": "array", "items": { "type": "object" } }),
        (_, Value::Object(_)) => labels_schema(),
        (name, Value::Null) => bail!("the default of {name} has no type: add the value to {}", file!()),
    })
}

/// Returns the schema of a cluster's spec. The template fills in the number of shards if it is
/// missing.
fn cluster_schema() -> Value {
    let mut spec = spec_json_schema(None);
    if let Some(Value::Array(required)) = spec.get_mut("required") {
        required.retain(|field| field != "shards");
    }
    if let Some(types) = spec.pointer_mut("/properties/shards/type") {
        *types = json!(["integer", "null"]);
    }
    spec
}

/// Returns the schema for labels or annotations. The templates convert the values to strings. Decimals
/// are rejected, because YAML would already have parsed 1.10 as 1.1.
fn labels_schema() -> Value {
    json!({ "type": "object", "additionalProperties": { "type": ["string", "integer", "boolean"] } })
}

/// Returns the schema for per-alert overrides.
fn alerts_schema() -> Value {
    let names: Vec<&str> = GROUPS.iter().flat_map(|(_, alerts)| *alerts).map(|alert| alert.name).collect();
    let overrides = json!({
        "enabled": { "type": "boolean" },
        "for": { "type": "string", "pattern": "^([0-9]+(ms|[smhdwy]))+$" },
        "severity": { "type": "string", "minLength": 1 },
        "labels": labels_schema(),
        "annotations": labels_schema(),
        // `--set` parses a decimal as a string.
        "threshold": { "type": ["number", "string"], "minimum": 0, "pattern": "^[0-9]+([.][0-9]+)?$" },
        "expr": { "type": "string", "minLength": 1 },
    });
    let overrides = json!({ "type": "object", "additionalProperties": false, "properties": overrides });
    let name_pattern = format!("^({})$", names.join("|"));
    json!({ "type": "object", "additionalProperties": false, "patternProperties": { name_pattern: overrides } })
}

/// Returns the root schema: these fields, plus the fields that Helm passes to a subchart.
fn root_schema(mut fields: Map<String, Value>) -> Value {
    fields.insert("global".to_owned(), json!({ "type": "object" }));
    fields.insert("enabled".to_owned(), json!({ "type": "boolean" }));
    json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "type": "object",
        "additionalProperties": false,
        "properties": fields,
    })
}
