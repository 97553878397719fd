//! Tests for building spec patches from `--set` and from manifests.

use kubectl_valkey::forecast::change::{
    Assignment, Assignments, add_assignments, differing_paths, kubectl_apply_patch, with_types,
};
use kubectl_valkey::forecast::fields::unknown_fields;
use serde_json::{Value, json};

fn patch_from(assignments: &[&str]) -> Value {
    let mut patch = json!({});
    add_assignments(&mut patch, &assignments.iter().map(|text| text.parse().unwrap()).collect::<Vec<_>>());
    patch
}

#[test]
fn assignments_become_one_patch() {
    let patch = patch_from(&["shards=5", "spec.image=valkey:9", "config.hz=50", "config.maxmemory=null"]);
    let expected = json!({ "shards": 5, "image": "valkey:9", "config": { "hz": 50, "maxmemory": null } });
    assert_eq!(patch, expected);
    let label = patch_from(&[r"podMetadata.labels.a\.b=c"]);
    assert_eq!(label, json!({ "podMetadata": { "labels": { "a.b": "c" } } }));
    for invalid in ["shards", "=5", "config.=1"] {
        assert!(invalid.parse::<Assignment>().is_err(), "{invalid}");
    }
}

#[test]
fn apply_patch_removes_dropped_fields() {
    let (now, before) = (json!({ "shards": 3 }), json!({ "shards": 3, "replicas": 1 }));
    assert_eq!(kubectl_apply_patch(&now, Some(&before)), json!({ "shards": 3, "replicas": null }));
    assert_eq!(kubectl_apply_patch(&now, None), now);
    let mut spec = json!({ "shards": 1, "replicas": 1, "image": "i" });
    json_patch::merge(&mut spec, &kubectl_apply_patch(&now, Some(&before)));
    assert_eq!(spec, json!({ "shards": 3, "image": "i" }));
}

#[test]
fn diffs_paths_and_coerces_types() {
    let (old, new) = (json!({ "a": { "b": 1, "c": 2 }, "d": [1] }), json!({ "a": { "b": 2, "c": 2 } }));
    assert_eq!(differing_paths(&old, &new), [vec!["a".to_owned(), "b".to_owned()], vec!["d".to_owned()]]);
    let typed = with_types(&json!({ "restartedAt": 5, "x": null }), &json!({ "restartedAt": "5" }));
    assert_eq!(typed, json!({ "restartedAt": "5", "x": null }));
}

#[test]
fn commas_separate_assignments_outside_of_values() {
    let count = |text: &str| text.parse::<Assignments>().unwrap().0.len();
    assert_eq!(count("shards=4,replicas=2"), 2);
    assert_eq!(count(r#"podMetadata.labels={"a":"1,b=2"},shards=4"#), 2);
    assert_eq!(count("config.x=a,b"), 1);
}

#[test]
fn unknown_fields_suggest_nearest_name() {
    assert_eq!(unknown_fields(&patch_from(&["shard=4"])), ["unknown field spec.shard; did you mean shards?"]);
    let nested =
        unknown_fields(&json!({ "users": [{ "name": "a", "enable": true }], "config": { "any": "1" } }));
    assert_eq!(nested, ["unknown field spec.users[0].enable; did you mean enabled?"]);
}
