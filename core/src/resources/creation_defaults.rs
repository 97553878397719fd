//! Finds a cluster's creation defaults. They are recorded in the status, the system Secret and every member Pod, so
//! that any one of these restores the others.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::labels::{CLUSTER_UID, FORMED};
use super::metadata::decode_added;
use crate::api::annotations::DEFAULTS;
use crate::api::creation_defaults::choose_defaults;
use crate::api::working_spec::in_effect_with;
use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::model::{CreationDefaults, Pod, Template};

/// Returns the cluster's defaults, or `None` if it was formed without any. Until it has formed, they follow the spec.
///
/// `status` is the last one written, and `secret` the system Secret's metadata. `pods` returns the members, and is only
/// called if neither has the answer. For `workers`, see [`choose_defaults`].
pub fn find_defaults(
    cluster: &ValkeyCluster,
    status: Option<&ValkeyClusterStatus>,
    secret: Option<&ObjectMeta>,
    pods: impl FnOnce() -> Vec<Pod>,
    workers: impl FnOnce(&Template) -> Vec<u64>,
) -> Option<CreationDefaults> {
    let formed_status = status.filter(|status| status.formed);
    if let Some(recorded) = formed_status.and_then(|status| status.defaults) {
        return Some(recorded);
    }
    let annotations = secret.and_then(|secret| secret.annotations.as_ref());
    let secret =
        annotations.filter(|annotations| annotations.get(CLUSTER_UID) == cluster.metadata.uid.as_ref());
    let has_formed_secret = secret.is_some_and(|annotations| annotations.contains_key(FORMED));
    if let Some(recorded) = secret.filter(|_| has_formed_secret).and_then(recorded_in) {
        return Some(recorded);
    }
    let pods = pods();
    // Pods are only labelled as primaries after the formation.
    if formed_status.is_some() || has_formed_secret || pods.iter().any(Pod::is_labelled_primary) {
        let in_pod = |pod: &Pod| recorded_in(&decode_added(&pod.applied_metadata).annotations);
        return secret.and_then(recorded_in).or_else(|| pods.iter().find_map(in_pod));
    }
    Some(choose_defaults(&in_effect_with(cluster, status), workers))
}

/// Reads the copy in an object's annotations.
pub fn recorded_in(annotations: &BTreeMap<String, String>) -> Option<CreationDefaults> {
    CreationDefaults::decode(annotations.get(DEFAULTS)?)
}
