//! Finds the fields of a spec that make up its Pod template, by trying them on the Pod builder. A field belongs to
//! the template if it changes the Pod and nothing else. So `replicas` does not, although it adds an annotation.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Map, Value};

use super::pod::template_pod;
use super::pod_revision;
use crate::api::{ValkeyClusterSpec, desired_with};
use crate::model::valkey_config::is_live;
use crate::model::{Desired, Revision, Template};

/// Which fields of a Pod template to take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fields {
    All,
    /// Those that change without replacing Pods, such as labels.
    OutsideRevision,
}

/// Returns `spec` with the Pod template of `other`. A field that would make the spec invalid is not taken.
pub(crate) fn with_template_of(
    metadata: &ObjectMeta,
    spec: &ValkeyClusterSpec,
    other: &ValkeyClusterSpec,
    fields: Fields,
) -> ValkeyClusterSpec {
    let [mut merged, other] = [spec, other].map(|spec| serde_json::to_value(spec).unwrap_or_default());
    Merge { metadata, other: &other, fields }.take_below(&mut merged, &[]);
    serde_json::from_value(merged).unwrap_or_else(|_| spec.clone())
}

struct Merge<'a> {
    metadata: &'a ObjectMeta,
    other: &'a Value,
    fields: Fields,
}

/// What a spec leads to.
struct Effect {
    pod: Pod,
    revision: Revision,
    /// Everything that is not part of a Pod.
    rest: Desired,
}

impl Merge<'_> {
    /// Takes the template's fields from the object at `path`. A field that also affects something else, such as
    /// `networking`, is searched for parts that do not.
    fn take_below(&self, merged: &mut Value, path: &[&str]) {
        let objects = [&*merged, self.other].map(|spec| value_at(spec, path).and_then(Value::as_object));
        let keys: BTreeSet<String> = objects.into_iter().flatten().flat_map(Map::keys).cloned().collect();
        for key in &keys {
            let path = [path, &[key.as_str()]].concat();
            let value = value_at(self.other, &path);
            if value == value_at(merged, &path) {
                continue;
            }
            let mut candidate = merged.clone();
            set_value_at(&mut candidate, &path, value);
            match self.effect_of(merged).zip(self.effect_of(&candidate)) {
                Some((before, after)) if self.changes_only_template(&before, &after) => {
                    if (before.pod, before.revision) != (after.pod, after.revision) {
                        *merged = candidate;
                    }
                }
                Some(_) | None => self.take_below(merged, &path),
            }
        }
    }

    fn changes_only_template(&self, before: &Effect, after: &Effect) -> bool {
        before.rest == after.rest && (self.fields == Fields::All || before.revision == after.revision)
    }

    /// Returns `None` for an invalid spec.
    fn effect_of(&self, spec: &Value) -> Option<Effect> {
        let spec = serde_json::from_value(spec.clone()).ok()?;
        // Without creation defaults, which are the same for both specs.
        let mut rest = desired_with(self.metadata, &spec, None).ok()?;
        let (pod, revision) = (template_pod(&rest), pod_revision(&rest));
        rest.template = Template::default();
        rest.config.retain(|key, _| is_live(key));
        Some(Effect { pod, revision, rest })
    }
}

fn value_at<'a>(value: &'a Value, path: &[&str]) -> Option<&'a Value> {
    path.iter().try_fold(value, |parent, key| parent.get(key))
}

/// Sets or removes the value at a path, and creates the objects on the way.
fn set_value_at(target: &mut Value, path: &[&str], value: Option<&Value>) {
    let (Some(object), Some((key, rest))) = (target.as_object_mut(), path.split_first()) else { return };
    match (rest, value) {
        ([], Some(value)) => drop(object.insert((*key).to_owned(), value.clone())),
        ([], None) => drop(object.remove(*key)),
        _ => set_value_at(object.entry(*key).or_insert_with(|| Map::new().into()), rest, value),
    }
}
