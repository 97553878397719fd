//! Deserializes list and watch items individually, so that one malformed object does not hide the
//! others.
//!
//! An unreadable object stays in the cache with its metadata. Otherwise it would count as missing.

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::runtime::watcher::Event;
use kube::{Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use crate::api::{Salvage, lenient};
use crate::telemetry::Metrics;

/// A watched object. If it failed to deserialize, this holds its readable parts and the error.
#[derive(Clone, Debug)]
pub struct Item<K> {
    object: K,
    parse_error: Option<String>,
}

impl<'de, K: DeserializeOwned + Salvage> Deserialize<'de> for Item<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut value = Value::deserialize(deserializer)?;
        // The managed fields are half of an object's size and are not used.
        if let Some(metadata) = value.get_mut("metadata").and_then(Value::as_object_mut) {
            metadata.remove("managedFields");
        }
        Ok(K::deserialize(&value).map_or_else(
            |_| {
                let (object, parse_error) = K::salvage(readable_metadata(&value), &value);
                Self { object, parse_error }
            },
            |object| Self { object, parse_error: None },
        ))
    }
}

/// Returns the object's metadata, without the fields that fail to deserialize.
fn readable_metadata(object: &Value) -> ObjectMeta {
    let single_field_object =
        |name: &str, value: &Value| Value::Object(Map::from_iter([(name.to_owned(), value.clone())]));
    let fields = object.get("metadata").and_then(Value::as_object).into_iter().flatten();
    let readable =
        fields.filter(|(name, value)| lenient::read::<ObjectMeta>(&single_field_object(name, value)).is_ok());
    let readable: Map<String, Value> = readable.map(|(name, value)| (name.clone(), value.clone())).collect();
    lenient::read(&Value::Object(readable)).unwrap_or_default()
}

impl<K: Resource> Resource for Item<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(dt: &K::DynamicType) -> Cow<'_, str> {
        K::kind(dt)
    }

    fn group(dt: &K::DynamicType) -> Cow<'_, str> {
        K::group(dt)
    }

    fn version(dt: &K::DynamicType) -> Cow<'_, str> {
        K::version(dt)
    }

    fn plural(dt: &K::DynamicType) -> Cow<'_, str> {
        K::plural(dt)
    }

    fn metadata_api() -> bool {
        K::metadata_api()
    }

    fn meta(&self) -> &ObjectMeta {
        self.object.meta()
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.object.meta_mut()
    }
}

/// Unwraps the items in a watch's events, and reports each unreadable object once.
pub struct ParseErrorReporter {
    /// The last logged parse error of each object, by UID.
    reported_errors: BTreeMap<String, String>,
    metrics: Metrics,
}

impl ParseErrorReporter {
    /// Creates an instance that has not reported anything yet.
    pub fn new(metrics: Metrics) -> Self {
        Self { reported_errors: BTreeMap::new(), metrics }
    }

    /// Replaces the event's [`Item`] with the object that it wraps.
    pub fn unwrap_event<K: Resource<DynamicType = ()>>(&mut self, event: Event<Item<K>>) -> Event<K> {
        match event {
            Event::Init => Event::Init,
            Event::InitDone => Event::InitDone,
            Event::InitApply(item) => Event::InitApply(self.report(item)),
            Event::Apply(item) => Event::Apply(self.report(item)),
            Event::Delete(item) => {
                self.reported_errors.remove(&item.object.uid().unwrap_or_default());
                Event::Delete(item.object)
            }
        }
    }

    /// Returns the item's object. Logs and counts its parse error, unless that error was already reported.
    fn report<K: Resource<DynamicType = ()>>(&mut self, Item { object, parse_error }: Item<K>) -> K {
        let uid = object.uid().unwrap_or_default();
        match parse_error {
            None => drop(self.reported_errors.remove(&uid)),
            Some(parse_error) if self.reported_errors.get(&uid) == Some(&parse_error) => {}
            Some(parse_error) => {
                let (kind, namespace, name) =
                    (K::kind(&()), object.namespace().unwrap_or_default(), object.name_any());
                tracing::warn!(%kind, namespace, name, error = parse_error, "failed to read an object; others are not affected");
                self.metrics.unreadable(&kind);
                self.reported_errors.insert(uid, parse_error);
            }
        }
        object
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::{Node, Pod};
    use serde_json::json;

    use super::*;
    use crate::api::ValkeyCluster;

    fn read<K: DeserializeOwned + Salvage>(value: Value) -> (K, String) {
        let Item { object, parse_error } = serde_json::from_value(value).unwrap();
        (object, parse_error.unwrap_or_default())
    }

    #[test]
    fn unreadable_object_keeps_metadata() {
        let metadata = json!({
            "name": "a", "namespace": "ns", "uid": "u", "labels": {"k": "v"},
            // Go's maximum timestamp, which jiff cannot represent.
            "managedFields": [{"time": "9999-12-31T23:59:59Z"}], "creationTimestamp": "9999-12-31T23:59:59Z"
        });
        let (pod, parse_error) = read::<Pod>(json!({"metadata": metadata, "spec": {"containers": "none"}}));
        assert!(
            parse_error.starts_with("metadata.creationTimestamp: ")
                || parse_error.starts_with("spec.containers: "),
            "{parse_error}"
        );
        assert_eq!((pod.name_any(), pod.uid(), pod.spec), ("a".into(), Some("u".into()), None));
        assert_eq!(pod.metadata.labels.unwrap()["k"], "v");
        let taint = json!({"key": "k", "effect": "NoSchedule", "timeAdded": "9999-12-31T23:59:59Z"});
        let (node, parse_error) =
            read::<Node>(json!({"metadata": {"name": "w"}, "spec": {"taints": [taint]}}));
        assert!(parse_error.starts_with("spec.taints[0].timeAdded: "), "{parse_error}");
        assert_eq!((node.name_any(), node.spec), ("w".to_owned(), None));
    }

    #[test]
    fn parses_spec_and_status_independently() {
        let object =
            |spec: Value, status: Value| json!({"metadata": {"name": "c"}, "spec": spec, "status": status});
        let (cluster, parse_error) =
            read::<ValkeyCluster>(object(json!({"shards": 3}), json!({"formed": "long ago"})));
        assert_eq!((cluster.spec.shards, cluster.spec.unreadable, cluster.status), (3, None, None));
        assert!(parse_error.starts_with("status.formed: "), "{parse_error}");
        let invalid_spec = json!({"shards": 3, "networking": {"allowedClients": [{"podSelector": {"matchLabels": {"a": true}}}]}});
        let (cluster, parse_error) = read::<ValkeyCluster>(object(invalid_spec, json!({"formed": true})));
        let field = "spec.networking.allowedClients[0].podSelector.matchLabels.a: invalid type: boolean";
        assert!(parse_error.starts_with(field), "{parse_error}");
        assert_eq!(cluster.spec.unreadable.as_ref(), Some(&parse_error));
        assert!(cluster.status.as_ref().unwrap().formed, "the status should be preserved");
        assert!(serde_json::to_value(&cluster).is_err(), "an unreadable spec should not serialize");
    }
}
