//! Filters and formats the operator's log lines, which are JSON by default but can be plain text.

use serde_json::{Map, Value};

/// Fields that are either printed first or omitted, instead of being printed as `key=value`.
const STANDARD_FIELDS: [&str; 5] = ["timestamp", "level", "message", "target", "span"];

/// Formats a log line as text, timestamp first. Returns `None` if it is not about this cluster.
pub fn line_about_cluster(line: &str, name: &str, namespace: &str) -> Option<String> {
    let Ok(fields) = serde_json::from_str::<Map<String, Value>>(line) else {
        let words = || line.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
        return words().any(|word| word == name).then(|| line.to_owned());
    };
    let field = |key: &str| fields.get(key).or_else(|| fields.get("span")?.get(key)).and_then(Value::as_str);
    if field("cluster") != Some(name) || field("namespace").is_some_and(|logged| logged != namespace) {
        return None;
    }
    let first = STANDARD_FIELDS
        .iter()
        .filter_map(|key| fields.get(*key)?.as_str().filter(|_| *key != "target"))
        .map(str::to_owned);
    let rest = fields
        .iter()
        .filter(|(key, _)| !STANDARD_FIELDS.contains(&key.as_str()))
        .map(|(key, value)| format!("{key}={value}"));
    Some(first.chain(rest).collect::<Vec<_>>().join(" "))
}
