//! Approximates server-side apply.

use serde_json::Value;

/// Server-side apply without field ownership. Maps are merged, lists with a known merge key are merged
/// by that key, other lists are replaced, and `null` removes a field. Unlike the real server, this keeps fields
/// that a manager no longer applies.
pub(crate) fn apply(target: &mut Value, patch: &Value) {
    match (target, patch) {
        (Value::Object(target), Value::Object(patch)) => {
            for (key, value) in patch {
                match target.get_mut(key) {
                    _ if value.is_null() => drop(target.remove(key)),
                    // Replace a Secret's or ConfigMap's data as a whole. Only one manager applies it, so
                    // the real server would remove the omitted entries too.
                    Some(old) if key == "data" => *old = value.clone(),
                    Some(Value::Array(list)) if list_key(key).is_some() && value.is_array() => {
                        apply_list(list, value.as_array().unwrap(), list_key(key).unwrap());
                    }
                    Some(old) => apply(old, value),
                    None => {
                        target.insert(key.clone(), value.clone());
                    }
                }
            }
        }
        (target, patch) => *target = patch.clone(),
    }
}

/// Returns the merge key for the lists that the operator applies partially.
fn list_key(field: &str) -> Option<&'static str> {
    match field {
        "conditions" => Some("type"),
        "ownerReferences" => Some("uid"),
        "containers" | "initContainers" | "volumes" => Some("name"),
        _ => None,
    }
}

fn apply_list(list: &mut Vec<Value>, patch: &[Value], key: &str) {
    for item in patch {
        match list.iter_mut().find(|old| old[key] == item[key]) {
            Some(old) => apply(old, item),
            None => list.push(item.clone()),
        }
    }
}

#[test]
fn merges_conditions_by_type() {
    use serde_json::json;
    let mut object = json!({"status": {"conditions": [{"type": "Ready", "status": "False"}, {"type": "X", "status": "True"}]}});
    apply(
        &mut object,
        &json!({"status": {"conditions": [{"type": "Ready", "status": "True"}, {"type": "New"}]}}),
    );
    let want = json!([{"type": "Ready", "status": "True"}, {"type": "X", "status": "True"}, {"type": "New"}]);
    assert_eq!(object["status"]["conditions"], want);
}
