//! The CRD schema as a tree of fields, with human-readable types and limits.

use anyhow::{Context as _, Result};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinitionVersion, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use serde_json::Value;
use valkey_cluster_core::api::{self, unsupported_fields};

use super::page::{backticked, join_names};

/// Fields that hold a Kubernetes type or a list of them, with the type's name. Their nested fields are not documented.
const KUBERNETES_TYPES: [(&str, &str); 11] = [
    ("spec.containers", "Container"),
    ("spec.exporter.securityContext", "SecurityContext"),
    ("spec.imagePullSecrets", "LocalObjectReference"),
    ("spec.networking.allowedClients", "NetworkPolicyPeer"),
    ("spec.networking.egress.members", "NetworkPolicyEgressRule"),
    ("spec.networking.egress.transfers", "NetworkPolicyEgressRule"),
    ("spec.podSecurityContext", "PodSecurityContext"),
    ("spec.scheduling.affinity", "Affinity"),
    ("spec.scheduling.tolerations", "Toleration"),
    ("spec.scheduling.topologySpreadConstraints", "TopologySpreadConstraint"),
    ("status.conditions", "Condition"),
];

/// The most commonly used fields, which are listed first. The rest are sorted alphabetically, required
/// fields first.
const LISTED_FIRST: [&str; 11] = [
    "spec.shards",
    "spec.replicas",
    "spec.image",
    "spec.resources",
    "spec.config",
    "spec.users",
    "status.state",
    "status.reason",
    "status.message",
    "status.problems",
    "status.conditions",
];

/// Aliases for compatibility with the valkey-io operator.
const ALIASES: [&str; 2] = ["spec.acl", "spec.replicasPerShard"];

/// The prefix of the description of a field that exists only to be rejected.
const REJECTED_PREFIX: &str = "Always rejected: ";

/// Maximum length of a Kubernetes object name. The page omits this limit, since every field that names an object has
/// it.
const OBJECT_NAME_LENGTH: i64 = 253;

/// A field of the custom resource.
pub(super) struct Field {
    /// Full path, such as `spec.users[].name`; empty for the whole object.
    pub(super) path: String,
    is_required: bool,
    schema: JSONSchemaProps,
    /// The nested fields of the object, or of each list entry.
    children: Vec<Field>,
}

/// Returns the only version of the custom resource.
pub(super) fn crd_version() -> Result<CustomResourceDefinitionVersion> {
    api::crd::documented_crd().spec.versions.into_iter().next().context("the CRD has no version")
}

/// Returns the whole custom resource as a field.
pub(super) fn root_field() -> Result<Field> {
    let schema = crd_version()?.schema.and_then(|schema| schema.open_api_v3_schema);
    Ok(Field::new(String::new(), &schema.context("the CRD has no schema")?, true))
}

impl Field {
    fn new(path: String, schema: &JSONSchemaProps, is_required: bool) -> Self {
        let (prefix, object) = match list_entry(schema) {
            Some(entry) => (format!("{path}[]."), entry),
            None if path.is_empty() => (String::new(), schema),
            None => (format!("{path}."), schema),
        };
        let required = object.required.as_deref().unwrap_or_default();
        let properties = object.properties.iter().flatten();
        let mut children: Vec<Self> = properties
            .map(|(name, schema)| Self::new(format!("{prefix}{name}"), schema, required.contains(name)))
            .collect();
        children.sort_by_key(Self::reading_order);
        Self { path, is_required, schema: schema.clone(), children }
    }

    fn reading_order(&self) -> (usize, bool) {
        let rank = LISTED_FIRST.iter().position(|path| *path == self.path).unwrap_or(LISTED_FIRST.len());
        (rank, !self.is_required)
    }

    pub(super) fn child(&self, path: &str) -> Result<&Self> {
        self.children.iter().find(|child| child.path == path).with_context(|| format!("no field {path}"))
    }

    /// Returns the fields directly below this one that get a table row.
    pub(super) fn documented_children(&self) -> impl Iterator<Item = &Self> {
        self.children.iter().filter(|child| self.kubernetes_type().is_none() && !child.is_rejected())
    }

    /// Returns all nested fields in pre-order.
    pub(super) fn descendants(&self) -> Vec<&Self> {
        self.children.iter().flat_map(|child| [vec![child], child.descendants()].concat()).collect()
    }

    /// Returns the path relative to an enclosing field.
    pub(super) fn path_within(&self, ancestor: &Self) -> &str {
        self.path.trim_start_matches(ancestor.path.as_str()).trim_start_matches(['[', ']', '.'])
    }

    fn description(&self) -> &str {
        self.schema.description.as_deref().unwrap_or_default()
    }

    /// Returns the first paragraph of the description.
    pub(super) fn summary(&self) -> &str {
        self.description().split("\n\n").next().unwrap_or_default()
    }

    /// Returns the remaining paragraphs of the description.
    pub(super) fn details(&self) -> Option<&str> {
        self.description().split_once("\n\n").map(|(_, details)| details)
    }

    pub(super) fn is_alias(&self) -> bool {
        ALIASES.contains(&self.path.as_str())
    }

    /// Whether the field exists only to be rejected.
    pub(super) fn is_rejected(&self) -> bool {
        unsupported_fields::FIELDS.iter().any(|field| field.path() == self.path)
            || self.description().starts_with(REJECTED_PREFIX)
    }

    pub(super) fn has_fields(&self) -> bool {
        self.documented_children().next().is_some()
    }

    /// Whether both objects have the same fields with the same descriptions, at every depth.
    pub(super) fn has_same_fields(&self, other: &Self) -> bool {
        let mut pairs = self.documented_children().zip(other.documented_children());
        self.documented_children().count() == other.documented_children().count()
            && pairs.all(|(ours, theirs)| {
                ours.path_within(self) == theirs.path_within(other)
                    && ours.description() == theirs.description()
                    && ours.has_same_fields(theirs)
            })
    }

    fn kubernetes_type(&self) -> Option<&'static str> {
        KUBERNETES_TYPES.iter().find(|(path, _)| *path == self.path).map(|(_, name)| *name)
    }

    /// Returns the type, such as "string list", or the values of an enum.
    pub(super) fn type_name(&self) -> String {
        if let Some(values) = &self.schema.enum_ {
            let values = values.iter().filter(|value| !value.0.is_null());
            return join_names(values.map(|value| plain_value(&value.0)), "or");
        }
        let name = |schema| self.kubernetes_type().unwrap_or(simple_type(schema));
        match (list_entry(&self.schema), map_value(&self.schema)) {
            (Some(entry), _) => format!("{} list", name(entry)),
            (None, Some(_)) => "map".to_owned(),
            (None, None) => name(&self.schema).to_owned(),
        }
    }

    /// Returns the range of a number, or the size of a string, list or map.
    pub(super) fn limits(&self) -> Option<String> {
        let schema = &self.schema;
        // On an object with declared fields, `maxProperties` only serves to reject unknown fields, so
        // omit it.
        let max_keys = schema.max_properties.filter(|_| schema.properties.is_none());
        let max_chars =
            schema.max_length.filter(|length| *length != OBJECT_NAME_LENGTH && schema.format.is_none());
        format_range(schema.minimum, schema.maximum)
            .or(format_range(schema.min_items, schema.max_items.or(max_keys).or(max_chars)))
    }

    /// Returns the default that the API server stores, or "required". An object's defaults are
    /// shown on its fields.
    pub(super) fn default_or_required(&self) -> Option<String> {
        let default = self.schema.default.as_ref().filter(|default| !default.0.is_object());
        default
            .map(|default| backticked(plain_value(&default.0)))
            .or(self.is_required.then(|| "required".to_owned()))
    }
}

fn list_entry(schema: &JSONSchemaProps) -> Option<&JSONSchemaProps> {
    match schema.items.as_ref()? {
        JSONSchemaPropsOrArray::Schema(entry) => Some(entry),
        JSONSchemaPropsOrArray::Schemas(_) => None,
    }
}

fn map_value(schema: &JSONSchemaProps) -> Option<&JSONSchemaProps> {
    match schema.additional_properties.as_ref()? {
        JSONSchemaPropsOrBool::Schema(value) => Some(value),
        JSONSchemaPropsOrBool::Bool(_) => None,
    }
}

fn simple_type(schema: &JSONSchemaProps) -> &str {
    match (schema.type_.as_deref(), schema.format.as_deref()) {
        (_, Some("date-time")) => "time",
        (Some(name), _) => name,
        (None, _) if schema.x_kubernetes_int_or_string == Some(true) => "integer or string",
        (None, _) => "string or object",
    }
}

fn format_range<T: std::fmt::Display>(min: Option<T>, max: Option<T>) -> Option<String> {
    match (min, max) {
        (Some(min), Some(max)) => Some(format!("{min} to {max}")),
        (Some(min), None) => Some(format!("≥{min}")),
        (None, Some(max)) => Some(format!("≤{max}")),
        (None, None) => None,
    }
}

/// Formats a value as JSON, but leaves strings unquoted.
fn plain_value(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field<'a>(root: &'a Field, path: &str) -> &'a Field {
        root.descendants().into_iter().find(|field| field.path == path).unwrap()
    }

    #[test]
    fn kubernetes_types_are_not_expanded() {
        let root = root_field().unwrap();
        for (path, name) in KUBERNETES_TYPES {
            assert!(field(&root, path).type_name().contains(name), "{path}");
            assert!(field(&root, path).documented_children().next().is_none(), "{path}");
        }
    }

    #[test]
    fn finds_nested_rejected_fields() {
        let root = root_field().unwrap();
        for path in ["spec.workloadType", "spec.users[].password", "spec.containers[].volumeMounts"] {
            assert!(field(&root, path).is_rejected(), "{path}");
        }
        assert!(!field(&root, "spec.acl.users[].password").is_rejected());
    }
}
