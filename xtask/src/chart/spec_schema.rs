//! Converts the CRD schema to JSON Schema, which Helm and editors use to validate values.

use serde_json::{Map, Value, json};
use valkey_cluster_core::api;

/// Keywords that mean the same in a CRD schema and in JSON Schema.
const SHARED_KEYWORDS: [&str; 13] = [
    "enum",
    "items",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minItems",
    "minLength",
    "minimum",
    "pattern",
    "properties",
    "required",
    "type",
];

/// Returns the schema of `spec`, or of one of its fields.
pub(super) fn spec_json_schema(field: Option<&str>) -> Value {
    let crd = api::crd();
    let schema = crd.spec.versions.first().and_then(|version| version.schema.as_ref());
    let root = schema.and_then(|schema| schema.open_api_v3_schema.as_ref());
    let spec = root.and_then(|root| root.properties.as_ref()?.get("spec"));
    let selected = field.map_or(spec, |field| spec.and_then(|spec| spec.properties.as_ref()?.get(field)));
    json_schema(&json!(selected))
}

/// Converts a schema. Unknown fields are rejected unless the API server preserves them.
fn json_schema(schema: &Value) -> Value {
    let mut out = Map::new();
    for key in SHARED_KEYWORDS {
        let converted = match (key, schema.get(key)) {
            (_, None) => continue,
            ("properties", Some(Value::Object(fields))) => {
                fields.iter().map(|(name, field)| (name.clone(), json_schema(field))).collect()
            }
            ("items", Some(items)) => json_schema(items),
            (_, Some(other)) => other.clone(),
        };
        out.insert(key.to_owned(), converted);
    }
    let is_set = |key: &str| schema.get(key) == Some(&Value::Bool(true));
    // Also allow decimals such as `cpu: 0.5`, which the templates convert to strings.
    if is_set("x-kubernetes-int-or-string") {
        out.insert("type".to_owned(), json!(["number", "string"]));
    }
    if let Some(values) = schema.get("additionalProperties") {
        out.insert("additionalProperties".to_owned(), json_schema(values));
    } else if out.contains_key("properties") && !is_set("x-kubernetes-preserve-unknown-fields") {
        out.insert("additionalProperties".to_owned(), Value::Bool(false));
    }
    if is_set("nullable") {
        accept_null(&mut out);
    }
    Value::Object(out)
}

fn accept_null(schema: &mut Map<String, Value>) {
    if let Some(Value::Array(values)) = schema.get_mut("enum") {
        values.push(Value::Null);
    }
    match schema.get_mut("type") {
        Some(Value::Array(types)) => types.push("null".into()),
        Some(one) => *one = json!([one.take(), "null"]),
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_unknown_fields_unless_preserved() {
        let spec = spec_json_schema(None);
        assert_eq!(spec["additionalProperties"], false);
        assert_eq!(spec["properties"]["shards"]["type"], "integer");
        assert_eq!(spec["required"], json!(["shards"]));
        assert!(spec_json_schema(Some("affinity")).get("additionalProperties").is_none());
        assert!(!spec.to_string().contains("x-kubernetes"));
    }
}
