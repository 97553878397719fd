//! Spec fields that customize the Pods: labels, annotations, the exporter and sidecars.

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, ResourceRequirements};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::lenient::{self, Unread};
use super::{DEFAULT_EXPORTER_IMAGE, schema};
use crate::model::{Exporter, Metadata};

/// Labels and annotations of an object.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MetadataSpec {
    /// Labels to add. The `valkey.io/` and `app.kubernetes.io/` prefixes are reserved, except for
    /// `app.kubernetes.io/version` (by default the image tag).
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "super::spec::null_is_empty"
    )]
    #[schemars(schema_with = "labels_schema")]
    pub labels: BTreeMap<String, String>,

    /// Annotations to add. The `valkey.io/` prefix is reserved.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "super::spec::null_is_empty"
    )]
    #[schemars(schema_with = "annotations_schema")]
    pub annotations: BTreeMap<String, String>,
}

/// Metrics exporter in each Pod.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ExporterSpec {
    /// Adds the `metrics-exporter` sidecar, which listens on port 9121 (`metrics`).
    #[serde(default)]
    pub enabled: bool,

    /// Defaults to the operator's image, which may require `spec.imagePullSecrets`. With custom
    /// arguments or variables, or an operator outside a Pod, the default is
    /// `docker.io/oliver006/redis_exporter:v1.80.0`. Clusters from the first release specify that
    /// image. To switch between the two, also run `kubectl valkey restart`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(min = 1, max = 512))]
    pub image: String,

    /// Exporter arguments. `CONFIG GET` is denied, so pass `--config-command=-` to `redis_exporter`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "args_schema")]
    pub args: Vec<String>,

    /// Exporter CPU and memory. Unset by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "super::spec::resources_schema")]
    pub resources: Option<ResourceRequirements>,

    /// Overrides the defaults field by field: no privilege escalation, no capabilities and a
    /// read-only root filesystem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "open_object")]
    pub security_context: Option<serde_json::Value>,
}

/// Returns the exporter if it is enabled.
///
/// # Errors
/// Returns a user-facing message if the security context cannot be parsed.
pub(super) fn desired_exporter(input: Option<&ExporterSpec>) -> Result<Option<Exporter>, String> {
    let Some(exporter) = input.filter(|exporter| exporter.enabled) else { return Ok(None) };
    Ok(Some(Exporter {
        image: if exporter.image.is_empty() { DEFAULT_EXPORTER_IMAGE } else { &exporter.image }.to_owned(),
        is_default_image: exporter.image.is_empty(),
        args: exporter.args.clone(),
        resources: exporter.resources.clone().unwrap_or_default(),
        security_context: parse_pod_fragment(
            "spec.exporter.securityContext",
            exporter.security_context.as_ref(),
        )?,
    }))
}

/// Parses `spec.containers`, which holds sidecars and overrides for the built-in containers.
///
/// # Errors
/// Returns a user-facing message that names the invalid container.
pub(super) fn read_containers(input: &[serde_json::Value]) -> Result<Vec<Container>, String> {
    let parse_container = |value: &serde_json::Value| {
        let name = value.get("name").and_then(serde_json::Value::as_str).unwrap_or_default();
        parse_pod_fragment::<Container>(&format!("spec.containers[name={name}]"), Some(value))
            .map(Option::unwrap_or_default)
    };
    input.iter().map(parse_container).collect()
}

/// Parses a Pod spec fragment that the CRD schema does not validate. Error messages start with `field_path`.
pub(super) fn parse_pod_fragment<T: serde::de::DeserializeOwned>(
    field_path: &str,
    input: Option<&serde_json::Value>,
) -> Result<Option<T>, String> {
    let parsed = input.map(lenient::read).transpose();
    parsed.map_err(|error: Unread| {
        format!("{}; use the same format as in a Pod spec", error.within(field_path))
    })
}

/// Returns the labels and annotations, which are empty if the field is unset.
pub(super) fn desired_metadata(input: Option<&MetadataSpec>) -> Metadata {
    let input = input.cloned().unwrap_or_default();
    Metadata { labels: input.labels, annotations: input.annotations }
}

fn labels_schema(_: &mut SchemaGenerator) -> Schema {
    schema::metadata_map(&json_schema!({
        "type": "string",
        "maxLength": 63,
        "pattern": "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$",
        "description": "Label value."
    }))
}

fn annotations_schema(_: &mut SchemaGenerator) -> Schema {
    schema::metadata_map(
        &json_schema!({"type": "string", "maxLength": 4096, "description": "Annotation value."}),
    )
}

fn args_schema(_: &mut SchemaGenerator) -> Schema {
    schema::atomic_list(32, &json_schema!({"type": "string", "maxLength": 1024}))
}

/// Returns the schema of an object that accepts any fields.
fn open_object(_: &mut SchemaGenerator) -> Schema {
    schema::open_field()
}

/// Fields of the operator's containers that users cannot change.
#[cfg(feature = "crd")]
pub(super) const FIXED_CONTAINER_FIELDS: [&str; 16] = [
    "image",
    "command",
    "args",
    "workingDir",
    "ports",
    "resources",
    "resizePolicy",
    "lifecycle",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
    "terminationMessagePath",
    "terminationMessagePolicy",
    "stdin",
    "stdinOnce",
    "tty",
];

/// Returns the schema of `spec.containers`. It declares every field of a container, because the API
/// server silently drops undeclared ones.
pub(super) fn containers_schema(_: &mut SchemaGenerator) -> Schema {
    let text = |description: Cow<'static, str>| json_schema!({"type": "string", "maxLength": 512, "description": description});
    let list = |description: Cow<'static, str>, item: Schema| {
        json_schema!({
            "type": "array", "maxItems": 32, "x-kubernetes-list-type": "atomic",
            "description": description, "items": item
        })
    };
    let argument = || json_schema!({"type": "string", "maxLength": 1024});
    let boolean =
        |description: Cow<'static, str>| json_schema!({"type": "boolean", "description": description});
    let unsupported_list = || {
        list(
            "Always rejected: extra volumes are not supported and containers always restart; remove this \
             field."
                .into(),
            schema::open_object("A list entry."),
        )
    };
    let env_var = json_schema!({
        "type": "object", "x-kubernetes-preserve-unknown-fields": true, "required": ["name"],
        "description": "An environment variable.",
        "properties": {"name": {"type": "string", "maxLength": 256, "description": "Variable name."}}
    });
    let container = json_schema!({
            "type": "object",
            "description": "A container, identified by name.",
            "required": ["name"],
            "properties": {
                "name": {
                    "type": "string", "minLength": 1, "maxLength": 63, "pattern": "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$",
                    "description": "Container name. `server` and `metrics-exporter` refer to the operator's \
                        containers; any other name adds a sidecar."
                },
                "image": text("Container image. Sidecars only.".into()),
                "imagePullPolicy": text("Always, IfNotPresent or Never.".into()),
                "command": list("Entrypoint. Sidecars only.".into(), argument()),
                "args": list("Entrypoint arguments. Sidecars only.".into(), argument()),
                "env": list("Environment variables, as in a Pod.".into(), env_var),
                "envFrom": list("Environment variables from ConfigMaps and Secrets.".into(), schema::open_object("A ConfigMap or Secret source.")),
                "ports": list("Container ports. Sidecars only.".into(), schema::open_object("A container \
                    port.")),
                "resources": schema::open_object("CPU and memory resources. Sidecars only."),
                "securityContext": schema::open_object("Security context. Each field you set overrides the \
                    operator's value."),
                "livenessProbe": schema::open_object("Probe, as in a Pod. Sidecars only."),
                "readinessProbe": schema::open_object("Probe, as in a Pod. Sidecars only."),
                "startupProbe": schema::open_object("Probe, as in a Pod. Sidecars only."),
                "workingDir": text("Working directory. Sidecars only.".into()),
                "lifecycle": schema::open_object("Lifecycle hooks. Sidecars only."),
                "resizePolicy": list("Resize policy. Sidecars only.".into(), schema::open_object("The policy \
                    for one resource.")),
                "terminationMessagePath": text("As in a Pod. Sidecars only.".into()),
                "terminationMessagePolicy": text("As in a Pod. Sidecars only.".into()),
                "stdin": boolean("As in a Pod. Sidecars only.".into()),
                "stdinOnce": boolean("As in a Pod. Sidecars only.".into()),
                "tty": boolean("As in a Pod. Sidecars only.".into()),
                "restartPolicy": text("Must be `Always` (the default): a container that exits is restarted.".into()),
                "restartPolicyRules": unsupported_list(),
                "volumeMounts": unsupported_list(),
                "volumeDevices": unsupported_list()
            }
    });
    schema::named_list(8, &container)
}
