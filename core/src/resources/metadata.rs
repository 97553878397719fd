//! Custom labels and annotations that the spec adds to Pods and Services.
//!
//! They are updated in place. A tracking annotation records the added entries, so that they can be
//! deleted once they are removed from the spec. Comparing that annotation is enough to detect a change.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Map, Value, json};

use super::labels::{ADDED_METADATA, VERSION};
use crate::model::Metadata;

/// Returns the tracking annotation's value: sorted JSON, or an empty string if nothing was added.
pub fn encode_added(added: &Metadata) -> String {
    if added.labels.is_empty() && added.annotations.is_empty() {
        return String::new();
    }
    json!({ "annotations": added.annotations, "labels": added.labels }).to_string()
}

/// Parses the tracking annotation. Returns empty metadata if it is malformed.
pub fn decode_added(encoded: &str) -> Metadata {
    let all: Value = serde_json::from_str(encoded).unwrap_or_default();
    let map =
        |key: &str| serde_json::from_value(all.get(key).cloned().unwrap_or_default()).unwrap_or_default();
    Metadata { labels: map("labels"), annotations: map("annotations") }
}

/// Adds labels and annotations to an object. Existing entries are not overwritten, except for the
/// version label.
pub(super) fn add_metadata(to: &mut ObjectMeta, added: &Metadata) {
    let add_missing = |map: &mut Option<BTreeMap<String, String>>, entries: &BTreeMap<String, String>| {
        for (key, value) in entries {
            map.get_or_insert_default().entry(key.clone()).or_insert_with(|| value.clone());
        }
    };
    if let Some(version) = added.labels.get(VERSION) {
        to.labels.get_or_insert_default().insert(VERSION.to_owned(), version.clone());
    }
    add_missing(&mut to.labels, &added.labels);
    add_missing(&mut to.annotations, &added.annotations);
    let encoded = encode_added(added);
    if !encoded.is_empty() {
        to.annotations.get_or_insert_default().insert(ADDED_METADATA.to_owned(), encoded);
    }
}

/// Returns a merge patch that changes the custom metadata from `before` to `desired` and also sets
/// `operator_labels`.
pub fn metadata_patch(
    before: &Metadata,
    desired: &Metadata,
    operator_labels: &BTreeMap<String, String>,
) -> Value {
    let patch_for = |before: &BTreeMap<String, String>, desired: &BTreeMap<String, String>| {
        let removed = before.keys().map(|k| (k.clone(), Value::Null));
        let set = desired.iter().map(|(k, v)| (k.clone(), Value::from(v.as_str())));
        removed.chain(set).collect::<Map<String, Value>>()
    };
    let mut annotations = patch_for(&before.annotations, &desired.annotations);
    let encoded = encode_added(desired);
    annotations.insert(
        ADDED_METADATA.to_owned(),
        if encoded.is_empty() { Value::Null } else { Value::from(encoded) },
    );
    let mut labels = patch_for(&before.labels, &desired.labels);
    labels.extend(operator_labels.iter().map(|(key, value)| (key.clone(), Value::from(value.as_str()))));
    json!({ "labels": labels, "annotations": annotations })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata(labels: &[(&str, &str)], annotations: &[(&str, &str)]) -> Metadata {
        let map = |list: &[(&str, &str)]| list.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
        Metadata { labels: map(labels), annotations: map(annotations) }
    }

    #[test]
    fn tracking_annotation_round_trips() {
        let added = metadata(&[("team", "a")], &[("b", "\"quoted\"")]);
        assert_eq!(decode_added(&encode_added(&added)), added);
        assert_eq!(encode_added(&Metadata::default()), "");
        assert_eq!(decode_added("altered"), Metadata::default());
    }

    #[test]
    fn patch_removes_stale_entries() {
        let (before, desired) =
            (metadata(&[("old", "1"), ("kept", "1")], &[]), metadata(&[("kept", "2")], &[("new", "3")]));
        let operator_labels = [("valkey.io/cluster".to_owned(), "c".to_owned())].into();
        let patch = metadata_patch(&before, &desired, &operator_labels);
        assert_eq!(patch["labels"], json!({ "old": null, "kept": "2", "valkey.io/cluster": "c" }));
        assert_eq!(patch["annotations"]["new"], "3");
        assert_eq!(decode_added(patch["annotations"][ADDED_METADATA].as_str().unwrap()), desired);
    }

    #[test]
    fn preserves_operator_entries() {
        let mut meta =
            ObjectMeta { labels: Some([("a".to_owned(), "ours".to_owned())].into()), ..Default::default() };
        add_metadata(&mut meta, &metadata(&[("a", "theirs"), ("b", "1")], &[]));
        assert_eq!(
            meta.labels.unwrap(),
            [("a", "ours"), ("b", "1")].map(|(k, v)| (k.to_owned(), v.to_owned())).into()
        );
    }
}
