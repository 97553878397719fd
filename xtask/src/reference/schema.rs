//! The schema of the CRD as a tree of fields, with their types and limits in words.

use std::sync::LazyLock;

use anyhow::{Context as _, Result};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinitionVersion, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
};
use serde_json::Value;
use valkey_cluster_core::api::validation::{self, Placed};
use valkey_cluster_core::api::{self, unsupported_fields};

use super::page::{code, enumeration};

/// Fields whose value, or each entry, is a type of Kubernetes. Kubernetes documents its fields.
const KUBERNETES_TYPES: [(&str, &str); 10] = [
    ("spec.containers", "Container"),
    ("spec.exporter.securityContext", "SecurityContext"),
    ("spec.networking.allowedClients", "NetworkPolicyPeer"),
    ("spec.networking.egress.members", "NetworkPolicyEgressRule"),
    ("spec.networking.egress.transfers", "NetworkPolicyEgressRule"),
    ("spec.podSecurityContext", "PodSecurityContext"),
    ("spec.scheduling.affinity", "Affinity"),
    ("spec.scheduling.tolerations", "Toleration"),
    ("spec.scheduling.topologySpreadConstraints", "TopologySpreadConstraint"),
    ("status.conditions", "Condition"),
];

/// Fields that most readers look for. They precede the others, which follow the alphabet.
const FIRST: [&str; 10] = [
    "spec.shards",
    "spec.replicas",
    "spec.image",
    "spec.resources",
    "spec.config",
    "spec.users",
    "status.state",
    "status.reason",
    "status.message",
    "status.conditions",
];

/// Fields that only repeat others in the notation of the valkey-io operator.
const LAST: [&str; 2] = ["spec.acl", "spec.replicasPerShard"];

/// Begins the description of a field that exists only to be refused.
const ALWAYS_REFUSED: &str = "Always refused: ";

/// A field of the custom resource.
pub(super) struct Field {
    /// Full path, such as `spec.users[].name`; empty for the whole object.
    pub(super) path: String,
    is_required: bool,
    schema: JSONSchemaProps,
    /// The fields of its value, or of each of its entries.
    children: Vec<Field>,
}

/// Returns the only version of the custom resource.
pub(super) fn crd_version() -> Result<CustomResourceDefinitionVersion> {
    api::crd().spec.versions.into_iter().next().context("the CRD has no version")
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

    fn reading_order(&self) -> (usize, bool, bool) {
        let place = FIRST.iter().position(|path| *path == self.path).unwrap_or(FIRST.len());
        (place, LAST.contains(&self.path.as_str()), !self.is_required)
    }

    pub(super) fn child(&self, path: &str) -> Result<&Self> {
        self.children.iter().find(|child| child.path == path).with_context(|| format!("no field {path}"))
    }

    /// Returns the fields directly below this one that get a section of their own.
    pub(super) fn documented_children(&self) -> impl Iterator<Item = &Self> {
        self.children.iter().filter(|child| self.kubernetes_type().is_none() && child.refusal().is_none())
    }

    /// Returns all fields below this one, each before its own fields.
    pub(super) fn descendants(&self) -> Vec<&Self> {
        self.children.iter().flat_map(|child| [vec![child], child.descendants()].concat()).collect()
    }

    pub(super) fn description(&self) -> &str {
        self.schema.description.as_deref().unwrap_or_default()
    }

    /// Returns what to write instead, if the field exists only to be refused.
    pub(super) fn refusal(&self) -> Option<&str> {
        // One of these fields is accepted with a value that has no effect.
        let is_unsupported = unsupported_fields::FIELDS.iter().any(|field| field.path() == self.path);
        self.description().strip_prefix(ALWAYS_REFUSED).or(is_unsupported.then(|| self.description()))
    }

    /// Returns the messages of the validation rules, without those that refuse a single field.
    pub(super) fn rule_messages(&self) -> Vec<&str> {
        static RULES: LazyLock<Vec<Placed>> = LazyLock::new(validation::all);
        let rules =
            RULES.iter().filter(|placed| placed.path.join(".") == self.path).map(|placed| &placed.rule);
        rules.filter(|rule| rule.field_path.is_none()).filter_map(|rule| rule.message.as_deref()).collect()
    }

    fn kubernetes_type(&self) -> Option<&'static str> {
        KUBERNETES_TYPES.iter().find(|(path, _)| *path == self.path).map(|(_, name)| *name)
    }

    /// Returns the type, such as "list of strings".
    pub(super) fn type_name(&self) -> String {
        let (entry, value) = (list_entry(&self.schema), map_value(&self.schema));
        match (self.kubernetes_type(), entry, value) {
            (Some(name), Some(_), _) => format!("list of `{name}` of Kubernetes"),
            (Some(name), None, _) => format!("`{name}` of Kubernetes"),
            (None, Some(entry), _) => format!("list of {}", plural_type(entry)),
            (None, None, Some(value)) => format!("map of {}", plural_type(value)),
            (None, None, None) => simple_type(&self.schema).to_owned(),
        }
    }

    /// Returns the default that the API server stores, or says that the field is required.
    pub(super) fn default_or_required(&self) -> Option<String> {
        self.default_value().or(self.is_required.then(|| "required".to_owned()))
    }

    fn default_value(&self) -> Option<String> {
        self.schema.default.as_ref().map(|default| code(plain_value(&default.0)))
    }

    /// Returns the type, the default and the limits as one line.
    pub(super) fn summary(&self) -> String {
        let member = list_entry(&self.schema).or(map_value(&self.schema));
        let facts = [
            ("Type", Some(self.type_name())),
            ("Required", self.is_required.then(|| "yes".to_owned())),
            ("Default", self.default_value()),
            ("Allowed", limits(&self.schema)),
            ("Each value", member.and_then(limits)),
        ];
        let known = facts.into_iter().filter_map(|(name, fact)| Some(format!("**{name}:** {}.", fact?)));
        known.collect::<Vec<_>>().join(" ")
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

fn plural_type(schema: &JSONSchemaProps) -> String {
    simple_type(schema).replace(" or ", "s or ") + "s"
}

/// Returns the allowed values, the range, the size and the pattern, as far as there are any.
fn limits(schema: &JSONSchemaProps) -> Option<String> {
    let values = schema.enum_.iter().flatten().filter(|value| !value.0.is_null());
    let values = Some(enumeration(values.map(|value| plain_value(&value.0)), "or"));
    // An object with known fields has this bound only so that unknown ones are refused.
    let most_keys = schema.max_properties.filter(|_| schema.properties.is_none());
    let limits = [
        values.filter(|values| !values.is_empty()),
        range(schema.minimum, schema.maximum, ""),
        range(schema.min_length, schema.max_length, " characters"),
        range(schema.min_items, schema.max_items, " entries"),
        range(None, most_keys, " entries"),
        schema.pattern.as_ref().map(|pattern| format!("text that matches `{pattern}`")),
    ];
    let limits: Vec<String> = limits.into_iter().flatten().collect();
    (!limits.is_empty()).then(|| limits.join(", "))
}

fn range<T: std::fmt::Display>(least: Option<T>, most: Option<T>, unit: &str) -> Option<String> {
    match (least, most) {
        (Some(least), Some(most)) => Some(format!("{least} to {most}{unit}")),
        (Some(least), None) => Some(format!("at least {least}{unit}")),
        (None, Some(most)) => Some(format!("at most {most}{unit}")),
        (None, None) => None,
    }
}

/// Returns a value as JSON, and a string without its quotes.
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
    fn types_of_kubernetes_are_named_and_not_expanded() {
        let root = root_field().unwrap();
        for (path, name) in KUBERNETES_TYPES {
            assert!(field(&root, path).type_name().contains(name), "{path}");
            assert!(field(&root, path).documented_children().next().is_none(), "{path}");
        }
    }

    #[test]
    fn refused_fields_are_found_at_any_depth() {
        let root = root_field().unwrap();
        for path in ["spec.workloadType", "spec.users[].password", "spec.containers[].volumeMounts"] {
            assert!(field(&root, path).refusal().is_some(), "{path}");
        }
        assert_eq!(field(&root, "spec.acl.users[].password").refusal(), None);
    }
}
