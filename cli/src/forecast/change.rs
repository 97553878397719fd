//! Builds spec patches from `path=value` assignments or a manifest, and diffs two specs. Does no I/O.

use serde_json::{Map, Value};

/// A field and its new value, as in `--set shards=5`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    path: Vec<String>,
    value: Value,
}

impl std::str::FromStr for Assignment {
    type Err = String;

    /// Parses `path=value`. The value is JSON or a plain string; `null` removes the field.
    fn from_str(text: &str) -> Result<Self, String> {
        let (path, value) = text.split_once('=').ok_or("expected path=value, such as shards=5")?;
        let path = path.trim().trim_start_matches("spec.");
        // Split at dots, except escaped ones (`\.`), which NUL stands in for during the split.
        let path: Vec<String> = path.replace("\\.", "\0").split('.').map(|p| p.replace('\0', ".")).collect();
        if path.iter().any(String::is_empty) {
            return Err("the path is incomplete: use a spec field, such as config.maxmemory=1gb".into());
        }
        let value = serde_json::from_str(value).unwrap_or_else(|_| Value::from(value));
        Ok(Self { path, value })
    }
}

/// The assignments in one `--set` option, such as `--set shards=5,replicas=2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignments(pub Vec<Assignment>);

impl std::str::FromStr for Assignments {
    type Err = String;

    /// Splits at each comma that is followed by `path=`, except inside JSON values.
    fn from_str(text: &str) -> Result<Self, String> {
        let is_path = |path: &str| path.chars().all(|c| c.is_ascii_alphanumeric() || r"._-/\".contains(c));
        let is_complete = |part: &str| {
            let value = part.split_once('=').map_or("", |(_, value)| value);
            !value.starts_with(['{', '[', '"']) || serde_json::from_str::<Value>(value).is_ok()
        };
        let mut parts: Vec<String> = Vec::new();
        for piece in text.split(',') {
            let starts_assignment = piece.split_once('=').is_some_and(|(path, _)| is_path(path));
            match parts.last_mut() {
                Some(last) if !starts_assignment || !is_complete(last) => last.extend([",", piece]),
                _ => parts.push(piece.to_owned()),
            }
        }
        parts.iter().map(|part| part.parse()).collect::<Result<_, _>>().map(Self)
    }
}

/// Adds these assignments to a merge patch.
pub fn add_assignments(patch: &mut Value, assignments: &[Assignment]) {
    for Assignment { path, value } in assignments {
        set_value_at(patch, path, Some(value.clone()));
    }
}

/// Returns the merge patch that `kubectl apply` would send: the manifest's fields, plus a null for each
/// field removed since the last apply.
pub fn kubectl_apply_patch(manifest: &Value, applied_before: Option<&Value>) -> Value {
    let (Value::Object(fields), Some(Value::Object(before))) = (manifest, applied_before) else {
        return manifest.clone();
    };
    let removed =
        before.keys().filter(|key| !fields.contains_key(*key)).map(|key| (key.clone(), Value::Null));
    let retained =
        fields.iter().map(|(key, value)| (key.clone(), kubectl_apply_patch(value, before.get(key))));
    retained.chain(removed).collect()
}

/// Gives the patch's values the types that the schema expects, such as a string instead of a number. Copies them from
/// `typed`, which is the patched spec after parsing and serializing it again.
pub fn with_types(patch: &Value, typed: &Value) -> Value {
    match patch {
        Value::Object(fields) => {
            let value = |(key, value): (&String, &Value)| {
                let typed = typed.get(key).unwrap_or(value);
                (key.clone(), with_types(value, typed))
            };
            fields.iter().map(value).collect()
        }
        Value::Null => Value::Null,
        _ => typed.clone(),
    }
}

/// Returns the value at a path.
pub fn value_at<'a>(value: &'a Value, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(value, |parent, key| parent.get(key))
}

/// Sets the value at a path, or removes it.
pub fn set_value_at(target: &mut Value, path: &[String], value: Option<Value>) {
    let Some((first, rest)) = path.split_first() else {
        *target = value.unwrap_or_default();
        return;
    };
    if !target.is_object() {
        *target = Value::Object(Map::new());
    }
    let Some(object) = target.as_object_mut() else { return };
    match value {
        None if rest.is_empty() => drop(object.remove(first)),
        value => set_value_at(object.entry(first.clone()).or_insert(Value::Null), rest, value),
    }
}

/// Returns the paths at which two values differ. Lists count as one value, and a missing map as an
/// empty one.
pub fn differing_paths(old: &Value, new: &Value) -> Vec<Vec<String>> {
    let empty = Map::new();
    let (previous, current) = match (old, new) {
        (Value::Object(previous), Value::Object(current)) => (previous, current),
        (Value::Null, Value::Object(current)) => (&empty, current),
        (Value::Object(previous), Value::Null) => (previous, &empty),
        _ => return if old == new { Vec::new() } else { vec![Vec::new()] },
    };
    let mut keys: Vec<&String> = previous.keys().chain(current.keys()).collect();
    keys.sort();
    keys.dedup();
    let none = Value::Null;
    let nested_paths = |key: &&String| {
        let (previous, current) = (previous.get(*key).unwrap_or(&none), current.get(*key).unwrap_or(&none));
        let key = (*key).clone();
        differing_paths(previous, current)
            .into_iter()
            .map(move |rest| [vec![key.clone()], rest].concat())
            .collect::<Vec<_>>()
    };
    keys.iter().flat_map(nested_paths).collect()
}
