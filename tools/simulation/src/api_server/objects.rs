//! The fake API server's in-memory object store, with resource versions, preconditions, finalizers and
//! a change history.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Value, json};

use super::patch;

/// The key of an object: `group/version` (`v1`, `apps/v1`), plural, namespace (empty if
/// cluster-scoped), name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub group_version: String,
    pub plural: String,
    pub namespace: String,
    pub name: String,
}

/// An error reply: HTTP code, reason, message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ApiError(pub u16, pub &'static str, pub String);

type ApiResult = Result<Value, ApiError>;

/// A change to an object, from which watch events are generated.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub key: Key,
    pub version: u64,
    pub before: Option<Value>,
    pub after: Option<Value>,
    /// The object after the change. For a deletion, its final state with the deletion's resource
    /// version.
    pub last: Value,
}

#[derive(Clone, Default)]
pub(crate) struct Objects {
    pub all: BTreeMap<Key, Value>,
    pub history: Vec<Change>,
    pub version: u64,
    /// Whether creation and deletion timestamps are real instead of fixed.
    pub uses_real_time: bool,
    /// The cluster IPs still available for new Services.
    pub service_ips: Vec<IpAddr>,
    /// The number of objects created so far, used to generate UIDs and names.
    created_count: u64,
}

/// The part of an object that a write may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ObjectPart {
    /// Everything except the status.
    Main,
    /// Only the status.
    Status,
}

/// The patch type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PatchType {
    Merge,
    Apply,
}

impl Objects {
    pub(crate) fn get(&self, key: &Key) -> ApiResult {
        self.all
            .get(key)
            .cloned()
            .ok_or_else(|| ApiError(404, "NotFound", format!("{} \"{}\" not found", key.plural, key.name)))
    }

    pub(crate) fn create(&mut self, mut key: Key, mut object: Value) -> ApiResult {
        let meta = &mut object["metadata"];
        if meta["name"].is_null() {
            let prefix = meta["generateName"].as_str().unwrap_or_default().to_owned();
            meta["name"] = json!(format!("{prefix}{:05}", self.created_count));
        }
        meta["name"].as_str().unwrap_or_default().clone_into(&mut key.name);
        if self.all.contains_key(&key) {
            return Err(ApiError(
                409,
                "AlreadyExists",
                format!("{} \"{}\" already exists", key.plural, key.name),
            ));
        }
        if key.plural == "services"
            && object["spec"]["clusterIP"].is_null()
            && let Some(ip) = self.service_ips.pop()
        {
            object["spec"]["clusterIP"] = json!(ip);
        }
        self.created_count += 1;
        let meta = &mut object["metadata"];
        if !key.namespace.is_empty() {
            meta["namespace"] = json!(key.namespace);
        }
        // Tests may set the UID and the creation time; the real server does not allow that.
        if meta["uid"].is_null() {
            meta["uid"] = json!(format!("uid-{}", self.created_count));
        }
        if meta["creationTimestamp"].is_null() {
            meta["creationTimestamp"] = json!(timestamp(self.uses_real_time, "2026-01-01T00:00:00Z"));
        }
        meta["generation"] = json!(1);
        meta.as_object_mut().unwrap().remove("resourceVersion");
        Ok(self.write(key, object))
    }

    pub(crate) fn replace(&mut self, key: &Key, part: ObjectPart, mut object: Value) -> ApiResult {
        let old = self.get(key)?;
        check_preconditions(&old, &object["metadata"], key, part)?;
        let meta = object["metadata"].as_object_mut().unwrap();
        for field in ["uid", "creationTimestamp", "generation", "namespace", "deletionTimestamp"] {
            match old["metadata"].get(field) {
                Some(value) => meta.insert(field.into(), value.clone()),
                None => meta.remove(field),
            };
        }
        Ok(self.change(key, part, &old, object))
    }

    pub(crate) fn patch(
        &mut self,
        key: &Key,
        part: ObjectPart,
        patch_type: PatchType,
        patch: &Value,
    ) -> ApiResult {
        let old = match (self.get(key), patch_type, part) {
            (Err(_), PatchType::Apply, ObjectPart::Main) => return self.create(key.clone(), patch.clone()),
            (old, _, _) => old?,
        };
        check_preconditions(&old, &patch["metadata"], key, part)?;
        let mut body = patch.clone();
        if let Some(meta) = body.get_mut("metadata").and_then(Value::as_object_mut) {
            for field in ["uid", "resourceVersion", "generation", "creationTimestamp", "managedFields"] {
                meta.remove(field);
            }
        }
        let mut object = old.clone();
        match patch_type {
            PatchType::Merge => json_patch::merge(&mut object, &body),
            PatchType::Apply => patch::apply(&mut object, &body),
        }
        Ok(self.change(key, part, &old, object))
    }

    /// Marks an object for deletion, or removes it. `options` is a Kubernetes `DeleteOptions` object.
    pub(crate) fn delete(&mut self, key: &Key, options: &Value) -> ApiResult {
        let mut object = self.get(key)?;
        for field in ["uid", "resourceVersion"] {
            let expected = &options["preconditions"][field];
            if !expected.is_null() && *expected != object["metadata"][field] {
                return Err(ApiError(
                    409,
                    "Conflict",
                    format!("the {field} in the precondition does not match"),
                ));
            }
        }
        let grace = options["gracePeriodSeconds"].as_i64().or_else(|| {
            (key.plural == "pods")
                .then(|| object["spec"]["terminationGracePeriodSeconds"].as_i64().unwrap_or(30))
        });
        // A scheduled Pod remains until its kubelet has stopped it. An unscheduled Pod is removed
        // immediately.
        let awaits_kubelet =
            key.plural == "pods" && grace != Some(0) && object["spec"]["nodeName"].is_string();
        if !awaits_kubelet && finalizers(&object).is_empty() {
            return Ok(self.remove(key));
        }
        if object["metadata"]["deletionTimestamp"].is_null() {
            object["metadata"]["deletionTimestamp"] =
                json!(timestamp(self.uses_real_time, "2026-01-01T00:01:00Z"));
            object["metadata"]["deletionGracePeriodSeconds"] = json!(grace.unwrap_or(0));
            bump_generation(&mut object);
            return Ok(self.write(key.clone(), object));
        }
        Ok(object)
    }

    /// Removes an object unconditionally, as the kubelet or the garbage collector eventually would.
    pub(crate) fn remove(&mut self, key: &Key) -> Value {
        let before = self.all.remove(key);
        self.version += 1;
        let mut last = before.clone().unwrap_or_default();
        last["metadata"]["resourceVersion"] = json!(self.version.to_string());
        let change =
            Change { key: key.clone(), version: self.version, before, after: None, last: last.clone() };
        self.history.push(change);
        last
    }

    /// Updates one `part` of the object from `old` to `object`. Removes a terminating object, other than a
    /// Pod, once it has no finalizers.
    fn change(&mut self, key: &Key, part: ObjectPart, old: &Value, mut object: Value) -> Value {
        match part {
            ObjectPart::Main => {
                // A Service's cluster IP is immutable.
                if let Some(ip) = old.pointer("/spec/clusterIP") {
                    object["spec"]["clusterIP"] = ip.clone();
                }
                if either_has_status(old, &object) {
                    object["status"] = old["status"].clone();
                }
                if object["spec"] != old["spec"] {
                    bump_generation(&mut object);
                }
            }
            ObjectPart::Status => {
                let (status, metadata) = (object["status"].take(), object["metadata"].take());
                object = old.clone();
                if key.plural == "pods" {
                    object["metadata"] = metadata;
                }
                object["status"] = status;
            }
        }
        // Like the real server: a write that changes nothing creates no version and no event.
        if object == *old {
            return object;
        }
        if !object["metadata"]["deletionTimestamp"].is_null()
            && finalizers(&object).is_empty()
            && key.plural != "pods"
        {
            return self.remove(key);
        }
        self.write(key.clone(), object)
    }

    fn write(&mut self, key: Key, mut object: Value) -> Value {
        self.version += 1;
        object["metadata"]["resourceVersion"] = json!(self.version.to_string());
        let before = self.all.insert(key.clone(), object.clone());
        let (after, last) = (Some(object.clone()), object.clone());
        self.history.push(Change { key, version: self.version, before, after, last });
        object
    }
}

/// Checks the metadata in a request body like the real server (tested on 1.34): a wrong
/// resourceVersion is 409. A wrong uid is 422, except in the status of a custom resource, where it
/// is ignored.
fn check_preconditions(old: &Value, meta: &Value, key: &Key, part: ObjectPart) -> Result<(), ApiError> {
    let differs = |field: &str| !meta[field].is_null() && meta[field] != old["metadata"][field];
    if differs("resourceVersion") {
        return Err(ApiError(
            409,
            "Conflict",
            format!("{} \"{}\": the object has been modified", key.plural, key.name),
        ));
    }
    let is_custom_resource = key.group_version.contains('.') && !key.group_version.contains(".k8s.io");
    if differs("uid") && !(is_custom_resource && part == ObjectPart::Status) {
        return Err(ApiError(
            422,
            "Invalid",
            format!("{} \"{}\": metadata.uid: field is immutable", key.plural, key.name),
        ));
    }
    Ok(())
}

fn timestamp(uses_real_time: bool, fixed: &str) -> String {
    if uses_real_time { k8s_openapi::jiff::Timestamp::now().to_string() } else { fixed.to_owned() }
}

fn either_has_status(old: &Value, new: &Value) -> bool {
    !old["status"].is_null() || !new["status"].is_null()
}

fn bump_generation(object: &mut Value) {
    let generation = object["metadata"]["generation"].as_i64().unwrap_or(0);
    object["metadata"]["generation"] = json!(generation + 1);
}

fn finalizers(object: &Value) -> &[Value] {
    object["metadata"]["finalizers"].as_array().map_or(&[], Vec::as_slice)
}
