//! Schema fragments shared by several spec fields.

use schemars::{Schema, json_schema};

/// Returns the schema of a list that is replaced as a whole.
pub(super) fn atomic_list(max_items: u32, item: &Schema) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": max_items,
        "x-kubernetes-list-type": "atomic",
        "items": item
    })
}

/// Returns the schema of a list whose entries are identified by `name`, so that several field
/// managers can each own some of them.
pub(super) fn named_list(max_items: u32, item: &Schema) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": max_items,
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["name"],
        "items": item
    })
}

/// Returns the schema of a small map of labels or annotations, which may be null.
pub(super) fn metadata_map(value: &Schema) -> Schema {
    json_schema!({ "type": "object", "nullable": true, "maxProperties": 32, "additionalProperties": value })
}

/// Returns a free-form schema for an embedded Kubernetes type. Its fields are validated when the
/// operator parses it.
pub(super) fn open_object(description: &str) -> Schema {
    json_schema!({
        "type": "object",
        "description": description,
        "x-kubernetes-preserve-unknown-fields": true
    })
}

/// Like [`open_object`], for a field that already has a description.
pub(super) fn open_field() -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}
