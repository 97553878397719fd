//! Patches the labels, annotations and readiness gate of existing Pods. Each patch carries the UID, so
//! that it never applies to a new Pod with the same name.
//!
//! All patches go to `pods/status`, which accepts metadata and ignores changes to the spec. On the Pod itself, an
//! admission webhook could rewrite the image in the same request, and the kubelet would restart the container.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::Patch;
use serde_json::{Value, json};

use super::patch_params;
use crate::execute::Executor;
use crate::model::{Outcome, PodName, PodUid};
use crate::observe::pod_identity::altered_labels;
use crate::resources::{labels, metadata};

impl Executor<'_> {
    /// Sets the readiness gate. Conditions are merged by type, which preserves the kubelet's
    /// conditions.
    pub(super) async fn set_gate(&self, name: &PodName, uid: &PodUid, ready: bool) -> kube::Result<Outcome> {
        if !ready {
            self.keep_in_service_endpoints(name).await;
        }
        let now = k8s_openapi::jiff::Timestamp::from_millisecond(self.snapshot.now.0).unwrap_or_default();
        let status = if ready { "True" } else { "False" };
        let message =
            self.snapshot.kubernetes.pods.get(name).and_then(|pod| pod.ip).map(labels::gate_message);
        let body = json!({
            "metadata": { "uid": uid },
            "status": { "conditions": [{
                "type": labels::READINESS_GATE, "status": status, "message": message,
                "lastTransitionTime": k8s_openapi::apimachinery::pkg::apis::meta::v1::Time(now),
            }] }
        });
        self.patch_unless_replaced(name, &Patch::Strategic(body)).await
    }

    /// Sets or removes a label. Conditional on the UID, so that a new Pod with the same name is
    /// unaffected.
    pub(super) async fn set_label(
        &self,
        name: &PodName,
        uid: &PodUid,
        key: &str,
        value: Option<&str>,
    ) -> kube::Result<Outcome> {
        self.merge_pod_metadata(name, json!({ "uid": uid, "labels": { key: value } })).await
    }

    /// Sets an annotation, conditional on the UID.
    pub(super) async fn set_annotation(
        &self,
        name: &PodName,
        uid: &PodUid,
        key: &str,
        value: &str,
    ) -> kube::Result<Outcome> {
        self.merge_pod_metadata(name, json!({ "uid": uid, "annotations": { key: value } })).await
    }

    pub(super) async fn merge_pod_metadata(&self, name: &PodName, metadata: Value) -> kube::Result<Outcome> {
        self.patch_unless_replaced(name, &Patch::Merge(json!({ "metadata": metadata }))).await
    }

    async fn patch_unless_replaced(&self, name: &PodName, patch: &Patch<Value>) -> kube::Result<Outcome> {
        match self.api::<Pod>().patch_status(name.as_str(), &patch_params(), patch).await {
            Ok(_) => Ok(Outcome::Done),
            Err(kube::Error::Api(s)) if s.is_not_found() || s.is_conflict() || s.is_invalid() => {
                Ok(Outcome::Stale(format!("{name} has since been replaced")))
            }
            Err(error) => Err(error),
        }
    }

    /// Applies the spec's labels and annotations, and restores the operator's own labels if they were
    /// altered. Re-reads the Pod to get the annotation that lists the previously applied metadata.
    pub(super) async fn apply_spec_metadata(&self, name: &PodName, uid: &PodUid) -> kube::Result<Outcome> {
        let api = self.api::<Pod>();
        let Some(live) =
            api.get_opt(name.as_str()).await?.filter(|live| live.uid().as_deref() == Some(uid.as_str()))
        else {
            return Ok(Outcome::Stale(format!("{name} has since been replaced")));
        };
        let previously_added = live
            .annotations()
            .get(labels::ADDED_METADATA)
            .map_or_default(|annotation| metadata::decode_added(annotation));
        let mut body = metadata::metadata_patch(
            &previously_added,
            &self.snapshot.desired.template.metadata,
            &altered_labels(&live),
        );
        if let Some(meta) = body.as_object_mut() {
            meta.insert("uid".to_owned(), json!(uid));
            meta.insert("resourceVersion".to_owned(), json!(live.resource_version()));
        }
        let patch = Patch::Merge(json!({ "metadata": body }));
        let write = async {
            // These values come from the user, so the admission policies for Pods must accept them.
            api.patch_metadata(name.as_str(), &patch_params().dry_run(), &patch).await?;
            api.patch_status(name.as_str(), &patch_params(), &patch).await
        };
        stale_if_changed(name, write.await)
    }

    /// Saves the values that Valkey settings had before the operator changed them, as Pod annotations. `None`
    /// removes a saved value. Re-reads the Pod, because a saved value must never be overwritten, and a lagging
    /// watch may not show it yet.
    pub(super) async fn save_original_settings(
        &self,
        name: &PodName,
        uid: &PodUid,
        previous_values: &BTreeMap<String, Option<String>>,
    ) -> kube::Result<Outcome> {
        let api = self.api::<Pod>();
        let Some(live) = api
            .get_metadata_opt(name.as_str())
            .await?
            .filter(|live| live.uid().as_deref() == Some(uid.as_str()))
        else {
            return Ok(Outcome::Stale(format!("{name} has since been replaced")));
        };
        let mut changes = BTreeMap::new();
        for (key, value) in previous_values {
            let annotation = labels::original_value_annotation(key);
            let is_saved = live.annotations().contains_key(&annotation);
            let should_be_saved = value.is_some();
            if is_saved != should_be_saved {
                changes.insert(annotation, value);
            }
        }
        if changes.is_empty() {
            return Ok(Outcome::Done);
        }
        let body = json!({ "metadata": { "uid": uid, "resourceVersion": live.resource_version(),
            "annotations": changes } });
        stale_if_changed(name, api.patch_status(name.as_str(), &patch_params(), &Patch::Merge(&body)).await)
    }
}

/// Returns the outcome of a patch that is conditional on the Pod's `resourceVersion`.
fn stale_if_changed(name: &PodName, written: kube::Result<Pod>) -> kube::Result<Outcome> {
    match written {
        Err(kube::Error::Api(s)) if s.is_not_found() || s.is_conflict() => {
            Ok(Outcome::Stale(format!("{name} has just changed")))
        }
        other => other.map(|_| Outcome::Done),
    }
}
