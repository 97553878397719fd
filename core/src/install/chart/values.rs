//! The values of the operator's chart: names, defaults, types and explanations.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use anyhow::Result;
use serde_json::{Map, Value, json};

use super::schema::of_spec;
use crate::install::IMAGE;

/// Columns of a comment.
const WIDTH: usize = 100;

/// What the value `defaultImage` is for.
const DEFAULT_IMAGE: &str = "Valkey image of new clusters without spec.image, for example from a mirror; empty for \
    that of this release. It is part of the CustomResourceDefinition, and existing clusters keep their image.";

/// A value of the chart.
pub(super) struct Setting {
    /// Its name; a value within a group has the form `group.name`.
    name: &'static str,
    /// What it is for.
    about: &'static str,
    default: Value,
    /// Its JSON Schema.
    schema: Value,
}

fn setting(name: &'static str, default: Value, schema: Value, about: &'static str) -> Setting {
    Setting { name, about, default, schema }
}

/// Returns all values. The defaults are those of the Deployment in `install.yaml`.
pub(super) fn settings(deployment: &Value, monitoring: &[(&'static str, &'static str)]) -> Vec<Setting> {
    let mut all = of_image(deployment);
    all.extend(of_installation(deployment));
    all.extend(of_pods(deployment));
    all.extend(of_process());
    all.extend(monitoring.iter().map(|(name, about)| setting(name, json!(false), flag(), about)));
    if !monitoring.is_empty() {
        let about = "More labels for these objects, by which Prometheus or Grafana select them.";
        all.push(setting("monitoring.labels", json!({}), texts(), about));
    }
    all
}

fn of_image(deployment: &Value) -> Vec<Setting> {
    let image = deployment.pointer("/spec/template/spec/containers/0/image").and_then(Value::as_str);
    let [registry, repository, tag, digest] = image_parts(image.unwrap_or(IMAGE)).map(Value::from);
    let secrets = of_spec(Some("imagePullSecrets"));
    vec![
        setting("image.registry", registry, text(), "Registry of the operator's image."),
        setting("image.repository", repository, text(), "Name of the image in the registry."),
        setting("image.tag", tag, text(), "Tag of the image."),
        setting("image.digest", digest, text(), "Digest of the image. It takes precedence over the tag."),
        setting("imagePullSecrets", json!([]), secrets, "Secrets for the registry."),
    ]
}

fn of_installation(deployment: &Value) -> Vec<Setting> {
    let replicas = "Pods of the operator. One of them works, the others stand by.";
    let namespaces = "Namespaces whose clusters the operator manages; empty for all. They must exist. The \
        operator gets a Role in each of them instead of rights in the whole Kubernetes cluster.";
    let install = "Install and upgrade the CustomResourceDefinition. Of several operators in a Kubernetes \
        cluster, only one installs it.";
    let keep =
        "Keep the CustomResourceDefinition on uninstall. Otherwise all clusters are deleted with their data.";
    let team_roles = "Let users with the standard roles view, edit and admin see or change ValkeyClusters.";
    vec![
        setting("replicas", json!(deployment.pointer("/spec/replicas")), count(), replicas),
        setting("namespaces", json!([]), json!({ "type": "array", "items": text() }), namespaces),
        setting(
            "defaultImage",
            json!(""),
            json!({ "type": "string", "pattern": "^[\\w./:@-]*$" }),
            DEFAULT_IMAGE,
        ),
        setting("crds.install", json!(true), flag(), install),
        setting("crds.keep", json!(true), flag(), keep),
        setting("teamRoles", json!(true), flag(), team_roles),
        setting("labels", json!({}), texts(), "More labels for all objects."),
    ]
}

fn of_pods(deployment: &Value) -> Vec<Setting> {
    let current = |path: &str| json!(deployment.pointer(&format!("/spec/template/spec{path}")));
    let tolerations = "By default, the Pods leave a worker that does not respond after 30 s.";
    let user = "User and group id. null if the platform selects them, as OpenShift does.";
    let priority = "An existing PriorityClass; empty to create one.";
    vec![
        setting("podLabels", json!({}), texts(), "More labels for the Pods."),
        setting("resources", current("/containers/0/resources"), of_spec(Some("resources")), "Of each Pod."),
        setting("nodeSelector", json!({}), texts(), "Labels of the workers that may run the Pods."),
        setting("tolerations", current("/tolerations"), objects(), tolerations),
        setting("affinity", json!({}), json!({ "type": "object" }), "Affinity of the Pods."),
        setting("priorityClassName", json!(""), text(), priority),
        setting("runAsUser", current("/securityContext/runAsUser"), optional_count(), user),
    ]
}

fn of_process() -> Vec<Setting> {
    let format = json!({ "enum": ["", "json", "text"] });
    let level = "error, warn, info, debug or trace, also by part. Default: info,kube=warn.";
    let concurrency = "Clusters that are processed at one time. Default: 32.";
    let env = "More environment variables. `--help` of the operator lists those that it reads.";
    vec![
        setting("logFormat", json!(""), format, "json or text. Default: json."),
        setting("logLevel", json!(""), text(), level),
        setting("concurrency", json!(null), optional_count(), concurrency),
        setting("extraEnv", json!([]), objects(), env),
    ]
}

fn flag() -> Value {
    json!({ "type": "boolean" })
}

fn text() -> Value {
    json!({ "type": "string" })
}

fn texts() -> Value {
    json!({ "type": "object", "additionalProperties": text() })
}

fn objects() -> Value {
    json!({ "type": "array", "items": { "type": "object" } })
}

fn count() -> Value {
    json!({ "type": "integer", "minimum": 1 })
}

fn optional_count() -> Value {
    json!({ "type": ["integer", "null"], "minimum": 1 })
}

/// Splits the name of an image into registry, repository, tag and digest.
fn image_parts(image: &str) -> [&str; 4] {
    let (name, digest) = image.split_once('@').unwrap_or((image, ""));
    let (path, last) = name.rsplit_once('/').map_or(("", name), |(path, last)| (path, last));
    let tag = last.split_once(':').map_or("", |(_, tag)| tag);
    let name = name.strip_suffix(tag).map_or(name, |name| name.trim_end_matches(':'));
    match path.split_once('/').map_or(path, |(registry, _)| registry) {
        "" => ["", name, tag, digest],
        registry => [registry, name.get(registry.len() + 1..).unwrap_or_default(), tag, digest],
    }
}

/// Writes `values.yaml`.
///
/// # Errors
/// A default that cannot be written as YAML.
pub(super) fn defaults(settings: &[Setting]) -> Result<String> {
    let mut out = "# Written by `cargo crdgen write .`.\n".to_owned();
    let mut group = "";
    for Setting { name, about, default, .. } in settings {
        let (of, name) = name.split_once('.').unwrap_or(("", name));
        if of != group && !of.is_empty() {
            writeln!(out, "{of}:")?;
        }
        group = of;
        let indent = if of.is_empty() { "" } else { "  " };
        for line in wrapped(about, WIDTH - indent.len() - 2) {
            writeln!(out, "{indent}# {line}")?;
        }
        let is_empty = |value: &Value| value.as_array().is_some_and(Vec::is_empty) || *value == json!({});
        match default {
            Value::Array(_) | Value::Object(_) if !is_empty(default) => {
                writeln!(out, "{indent}{name}:")?;
                for line in serde_saphyr::to_string(default)?.lines() {
                    writeln!(out, "{indent}  {line}")?;
                }
            }
            _ => writeln!(out, "{indent}{name}: {default}")?,
        }
    }
    Ok(out)
}

fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.is_empty() => line.push_str(word),
            Some(line) if line.chars().count() + 1 + word.chars().count() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Returns `values.schema.json`.
pub(super) fn schema(settings: &[Setting]) -> Value {
    let mut groups: BTreeMap<&str, Map<String, Value>> = BTreeMap::new();
    for Setting { name, about, schema, .. } in settings {
        let (group, field) = name.split_once('.').unwrap_or(("", name));
        let mut schema = schema.clone();
        if let Some(schema) = schema.as_object_mut() {
            schema.insert("description".to_owned(), (*about).into());
        }
        groups.entry(group).or_default().insert(field.to_owned(), schema);
    }
    let mut root = groups.remove("").unwrap_or_default();
    root.extend(groups.into_iter().map(|(group, fields)| (group.to_owned(), closed(&fields))));
    for_dependencies(closed(&root))
}

/// Accepts the values that Helm hands to a chart which another one depends on.
pub(super) fn for_dependencies(mut root: Value) -> Value {
    if let Some(fields) = root.pointer_mut("/properties").and_then(Value::as_object_mut) {
        fields.insert("global".to_owned(), json!({ "type": "object" }));
        fields.insert("enabled".to_owned(), json!({ "type": "boolean" }));
    }
    if let Some(root) = root.as_object_mut() {
        root.insert("$schema".to_owned(), "http://json-schema.org/draft-07/schema#".into());
    }
    root
}

fn closed(fields: &Map<String, Value>) -> Value {
    json!({ "type": "object", "additionalProperties": false, "properties": fields })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_have_four_parts() {
        for (image, parts) in [
            ("localhost/valkey-cluster-operator:dev", ["localhost", "valkey-cluster-operator", "dev", ""]),
            ("ghcr.io/owner/op@sha256:01", ["ghcr.io", "owner/op", "", "sha256:01"]),
            ("registry:5000/a/b:1@sha256:01", ["registry:5000", "a/b", "1", "sha256:01"]),
            ("operator", ["", "operator", "", ""]),
        ] {
            assert_eq!(image_parts(image), parts, "{image}");
        }
    }
}
