//! Best-effort deserialization of malformed objects.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{ValkeyCluster, ValkeyClusterSpec, lenient};

/// Recovers the valid parts of an object that fails to deserialize.
pub trait Salvage: Sized {
    /// Returns the valid parts of the object, along with an error if anything was dropped.
    fn salvage(metadata: ObjectMeta, object: &Value) -> (Self, Option<String>);
}

/// Keeps only the metadata of a built-in object that fails to parse. Leaving the other fields empty is
/// harmless: the operator recognises a Pod without a spec, and places no new Pods on a Node without conditions.
impl<K: Resource + Default + DeserializeOwned> Salvage for K {
    fn salvage(metadata: ObjectMeta, object: &Value) -> (Self, Option<String>) {
        match lenient::read(object) {
            Ok(object) => (object, None),
            Err(error) => {
                let mut metadata_only = Self::default();
                *metadata_only.meta_mut() = metadata;
                (metadata_only, Some(error.to_string()))
            }
        }
    }
}

/// Parses the spec and status separately, so that a status written by another operator version does not
/// block reconciliation.
impl Salvage for ValkeyCluster {
    fn salvage(metadata: ObjectMeta, object: &Value) -> (Self, Option<String>) {
        let (status, status_error) = match object.get("status").map(lenient::read).transpose() {
            Ok(status) => (status, None),
            Err(error) => (None, Some(error.within("status").to_string())),
        };
        match lenient::read::<ValkeyClusterSpec>(object.get("spec").unwrap_or(&Value::Null)) {
            Ok(spec) => (Self { metadata, spec, status }, status_error),
            Err(error) => (Self::unreadable(metadata, status, error.why.clone()), Some(error.why)),
        }
    }
}
