//! Reads and edits a chart's `values.yaml` line by line, because a YAML parser would drop the comments.

use anyhow::{Context as _, Result};
use serde_json::Value;

/// A documented chart value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChartValue {
    /// The value's name, written as `group.name` if it is nested.
    pub name: String,
    /// The comment directly above the key, joined into one line.
    pub description: String,
    /// The default value.
    pub default: Value,
}

/// Returns the documented values in file order. A key with a comment directly above it is a value; a
/// top-level key without a comment is a group.
pub fn documented_values(values_yaml: &str) -> Result<Vec<ChartValue>> {
    let defaults: Value = serde_saphyr::from_str(values_yaml)?;
    let (mut values, mut comment, mut group) = (Vec::new(), Vec::new(), "");
    for line in values_yaml.lines() {
        if let Some(text) = line.trim_start().strip_prefix('#') {
            comment.push(text.trim());
            continue;
        }
        let description = std::mem::take(&mut comment).join(" ");
        let Some((key, _)) = line.split_once(':') else { continue };
        let name = if key.starts_with(' ') {
            format!("{group}.{}", key.trim_start())
        } else {
            group = key;
            key.to_owned()
        };
        if !description.is_empty() {
            let default = defaults.pointer(&format!("/{}", name.replace('.', "/")));
            let default = default.with_context(|| format!("values.yaml has no value {name}"))?.clone();
            values.push(ChartValue { name, description, default });
        }
    }
    Ok(values)
}

/// Returns the operator's `values.yaml` with this image as the default.
pub(super) fn with_default_image(values_yaml: &str, image: &str) -> String {
    let [registry, repository, tag, digest] = image_parts(image);
    let fields =
        [("  registry", registry), ("  repository", repository), ("  tag", tag), ("  digest", digest)];
    with_fields(values_yaml, &fields)
}

/// Sets these keys to new string values. Each key must include its indentation.
pub(super) fn with_fields(yaml: &str, fields: &[(&str, &str)]) -> String {
    let lines = yaml.lines().map(|line| {
        let field = fields.iter().find(|(key, _)| line.starts_with(&format!("{key}:")));
        field.map_or_else(|| format!("{line}\n"), |(key, text)| format!("{key}: {}\n", Value::from(*text)))
    });
    lines.collect()
}

/// Splits an image reference into registry, repository, tag and digest.
pub(super) fn image_parts(image: &str) -> [&str; 4] {
    let (name, digest) = image.split_once('@').unwrap_or((image, ""));
    let (path, last) = name.rsplit_once('/').map_or(("", name), |(path, last)| (path, last));
    let tag = last.split_once(':').map_or("", |(_, tag)| tag);
    let name = name.strip_suffix(tag).map_or(name, |name| name.trim_end_matches(':'));
    match path.split_once('/').map_or(path, |(registry, _)| registry) {
        "" => ["", name, tag, digest],
        registry => [registry, name.get(registry.len() + 1..).unwrap_or_default(), tag, digest],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_image_references() {
        for (image, parts) in [
            ("localhost/valkey-cluster-operator:dev", ["localhost", "valkey-cluster-operator", "dev", ""]),
            ("ghcr.io/team/op@sha256:01", ["ghcr.io", "team/op", "", "sha256:01"]),
            ("registry:5000/a/b:1@sha256:01", ["registry:5000", "a/b", "1", "sha256:01"]),
            ("operator", ["", "operator", "", ""]),
        ] {
            assert_eq!(image_parts(image), parts, "{image}");
        }
    }

    #[test]
    fn commented_keys_are_values() {
        let text = "# Title\n\ngroup:\n  # One\n  # line.\n  a: 1\n\n# A map.\nb:\n  c: 2\n";
        let values = documented_values(text).unwrap();
        let seen: Vec<_> =
            values.iter().map(|v| format!("{} {} {}", v.name, v.default, v.description)).collect();
        assert_eq!(seen, ["group.a 1 One line.", r#"b {"c":2} A map."#]);
    }
}
