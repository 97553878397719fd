//! Detects drift between a live object and the desired object.
//!
//! Only differences that server-side apply would fix count as drift. Server-side apply replaces selectors and
//! rules as a whole, but keeps entries that other tools have added to maps and keyed lists.

use serde::Serialize;
use serde_json::Value;

/// Fields that must match exactly, because any addition changes their meaning.
const EXACT_FIELDS: [&str; 4] = ["selector", "podSelector", "ingress", "egress"];
/// Lists to which other tools may add entries.
const SHARED_LISTS: [&str; 2] = ["ports", "ownerReferences"];

/// Whether any desired field differs in the live object. Ignores API server defaults and harmless
/// additions by other tools: labels, annotations, owners, ports and extra fields.
pub fn has_drifted<K: Serialize>(desired: &K, live: &K) -> bool {
    match (serde_json::to_value(desired), serde_json::to_value(live)) {
        (Ok(desired), Ok(live)) => !is_subset(&desired, &live),
        // An object that cannot be written as JSON did not come from the API server.
        (Err(_), _) | (_, Err(_)) => true,
    }
}

fn is_subset(desired: &Value, live: &Value) -> bool {
    match (desired, live) {
        (Value::Object(desired), Value::Object(live)) => desired
            .iter()
            .all(|(key, value)| is_field_unchanged(key, value, live.get(key).unwrap_or(&Value::Null))),
        (Value::Array(desired), Value::Array(live)) => {
            desired.len() == live.len() && desired.iter().zip(live).all(|(w, l)| is_subset(w, l))
        }
        // The API server omits values that are empty or false.
        (Value::Null, _) | (Value::Bool(false), Value::Null) => true,
        (Value::Object(map), Value::Null) => map.is_empty(),
        (Value::Array(items), Value::Null) => items.is_empty(),
        _ => desired == live,
    }
}

fn is_field_unchanged(key: &str, desired: &Value, live: &Value) -> bool {
    match (desired, live) {
        (Value::Object(_) | Value::Array(_), _) if EXACT_FIELDS.contains(&key) => {
            without_empty_values(desired) == without_empty_values(live)
        }
        (Value::Array(desired), Value::Array(live)) if SHARED_LISTS.contains(&key) => {
            desired.iter().all(|entry| live.iter().any(|other| is_subset(entry, other)))
        }
        _ => is_subset(desired, live),
    }
}

/// Strips the empty values that the API server omits from a selector or rule. An empty selector is
/// kept, because it selects everything.
fn without_empty_values(value: &Value) -> Value {
    let is_omitted = |key: &str, value: &Value| match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => key == "matchLabels" && fields.is_empty(),
        other => other.is_null(),
    };
    match value {
        Value::Object(fields) => {
            let kept = fields.iter().filter(|(key, value)| !is_omitted(key, value));
            kept.map(|(key, value)| (key.clone(), without_empty_values(value))).collect()
        }
        Value::Array(items) => items.iter().map(without_empty_values).collect(),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn compares_only_desired_fields() {
        let desired = json!({"a": 1, "labels": {"x": "1"}, "list": [{"name": "p"}], "none": {}});
        let is_drift = |v: Value| has_drifted(&desired, &v);
        let same = json!({"a": 1, "labels": {"x": "1", "other": "2"}, "list": [{"name": "p", "protocol": "TCP"}], "more": 3});
        assert!(!is_drift(same));
        assert!(is_drift(json!({"a": 2, "labels": {"x": "1"}, "list": [{"name": "p"}]})), "changed value");
        assert!(is_drift(json!({"a": 1, "labels": {}, "list": [{"name": "p"}]})), "removed label");
        assert!(is_drift(json!({"a": 1, "labels": {"x": "1"}, "list": []})), "removed entry");
        assert!(!has_drifted(&json!({"flag": false}), &json!({})), "an omitted field should equal false");
        assert!(has_drifted(&json!({"flag": false}), &json!({"flag": true})));
        assert!(
            is_drift(json!({"a": 1, "labels": {"x": "1"}, "list": [{"name": "p"}, {"name": "q"}]})),
            "extra entry"
        );
    }

    #[test]
    fn selectors_and_rules_are_exact() {
        assert!(has_drifted(&json!({"selector": {"a": "1"}}), &json!({"selector": {"a": "1", "role": "x"}})));
        let narrowed =
            json!({"podSelector": {"matchLabels": {"a": "1"}, "matchExpressions": [{"key": "b"}]}});
        assert!(has_drifted(&json!({"podSelector": {"matchLabels": {"a": "1"}}}), &narrowed));
        let rule = |from: Value| json!({"ingress": [{"ports": [{"port": 1}], "from": from}]});
        assert!(
            has_drifted(&rule(json!(null)), &rule(json!([{"podSelector": {}}]))),
            "restricting an open port should count as drift"
        );
        let everywhere = rule(json!([{"namespaceSelector": {"matchLabels": {}}, "podSelector": {}}]));
        assert!(!has_drifted(&everywhere, &rule(json!([{"namespaceSelector": {}, "podSelector": {}}]))));
        assert!(has_drifted(&everywhere, &rule(json!([{"podSelector": {}}]))));
    }

    #[test]
    fn ignores_extra_ports_and_owners() {
        for list in SHARED_LISTS {
            let desired = json!({ list: [{"name": "a", "port": 1}] });
            assert!(!has_drifted(&desired, &json!({ list: [{"name": "b"}, {"name": "a", "port": 1}] })));
            assert!(has_drifted(&desired, &json!({ list: [{"name": "b"}, {"name": "a", "port": 2}] })));
        }
    }
}
