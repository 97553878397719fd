//! Resizes a Pod through `pods/resize`. Each write is conditional on the version of the Pod that was just checked, so
//! that an operator with an outdated view never shrinks a container.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use super::patch_params;
use crate::execute::Executor;
use crate::model::rollout::{Resize, ResizeAttempt, Resources};
use crate::model::{Outcome, PodRef};
use crate::observe::pod_resources::pod_resources;
use crate::resources::labels;
use crate::resources::pod::plan::SERVER;
use crate::resources::rollout::resize::resize_state;

/// HTTP status codes that mean a resize has failed permanently: a webhook, a quota or RBAC denies it,
/// the subresource does not exist, or the change is invalid.
const REJECTION_CODES: [u16; 5] = [400, 403, 404, 405, 422];

/// The API server's reply to a resize request.
pub(super) enum ResizeReply {
    /// Contains the updated Pod. An admission webhook may have changed the requested resources.
    Accepted(Box<Pod>),
    /// The Pod has changed since it was read.
    Conflict,
    /// Contains the reason, for the user.
    Rejected(String),
}

impl Executor<'_> {
    /// Records the attempt in a Pod annotation and then requests the resize. A rejection is recorded too, so
    /// that the planner falls back to a rolling update. `previous` holds the Pod's resources before the resize.
    pub(super) async fn resize_pod(&self, pod: &PodRef, previous: &Resources) -> kube::Result<Outcome> {
        let Some((live, Resize::Due(_))) = self.read_resize(pod, previous).await? else {
            return Ok(stale_outcome(pod));
        };
        let mut attempt =
            ResizeAttempt { to: self.desired_resources(), since: self.ctx.clock.now(), rejection: None };
        let resize_annotations = json!({ labels::RESOURCES: json!(previous).to_string(), labels::RESIZE: json!(attempt).to_string() });
        let Some(live) = self.annotate_if_unchanged(&live, resize_annotations).await? else {
            return Ok(stale_outcome(pod));
        };

        attempt.rejection = Some(match self.request_resize(&live, &attempt.to.to_request()).await? {
            ResizeReply::Accepted(resized) if pod_resources(&resized).requested.satisfies(&attempt.to) => {
                return Ok(Outcome::Done);
            }
            ResizeReply::Accepted(_) => "an admission webhook changed the requested resources".to_owned(),
            ResizeReply::Conflict => return Ok(stale_outcome(pod)),
            ResizeReply::Rejected(why) => why,
        });
        self.set_annotation(&pod.name, &pod.uid, labels::RESIZE, &json!(attempt).to_string()).await
    }

    /// Sets these requests and limits on the `server` container, unless the Pod has changed since it was read.
    pub(super) async fn request_resize(&self, pod: &Pod, resources: &Resources) -> kube::Result<ResizeReply> {
        self.patch_resources(pod, resources, &patch_params()).await
    }

    /// Returns the reply that [`Self::request_resize`] would get, without changing the Pod.
    pub(super) async fn preview_resize(&self, pod: &Pod, resources: &Resources) -> kube::Result<ResizeReply> {
        self.patch_resources(pod, resources, &patch_params().dry_run()).await
    }

    async fn patch_resources(
        &self,
        pod: &Pod,
        resources: &Resources,
        params: &PatchParams,
    ) -> kube::Result<ResizeReply> {
        let request = Patch::Strategic(json!({
            "metadata": { "resourceVersion": pod.resource_version() },
            "spec": { "containers": [{ "name": SERVER, "resources": resources }] },
        }));
        match self.api::<Pod>().patch_subresource("resize", &pod.name_any(), params, &request).await {
            Ok(resized) => Ok(ResizeReply::Accepted(Box::new(resized))),
            Err(kube::Error::Api(status)) if status.is_conflict() => Ok(ResizeReply::Conflict),
            Err(kube::Error::Api(status)) if REJECTION_CODES.contains(&status.code) => {
                let why = status.message.lines().next().unwrap_or_default();
                Ok(ResizeReply::Rejected(format!("the API server rejected the resize: {why}")))
            }
            Err(error) => Err(error),
        }
    }

    /// Once the resize has been applied, annotates the Pod with its new revision and resources, and removes the
    /// record of the attempt.
    pub(super) async fn complete_resize(&self, pod: &PodRef) -> kube::Result<Outcome> {
        let desired = self.desired_resources();
        let Some((live, Resize::Applied)) = self.read_resize(pod, &desired).await? else {
            return Ok(stale_outcome(pod));
        };
        let resize_annotations = json!({
            labels::REVISION: self.snapshot.revision_of(pod.shard).as_str(),
            labels::RESOURCES: json!(desired).to_string(),
            labels::RESIZE: null,
        });
        Ok(self
            .annotate_if_unchanged(&live, resize_annotations)
            .await?
            .map_or_else(|| stale_outcome(pod), |_| Outcome::Done))
    }

    fn desired_resources(&self) -> Resources {
        Resources::from(&self.snapshot.desired.template.resources)
    }

    /// Reads the Pod and the state of its resize. Returns `None` if the Pod is gone, or if its UID or revision differs
    /// from the snapshot's.
    async fn read_resize(&self, pod: &PodRef, previous: &Resources) -> kube::Result<Option<(Pod, Resize)>> {
        let Some(live) = self.api::<Pod>().get_opt(pod.name.as_str()).await? else { return Ok(None) };
        let observed = self.snapshot.kubernetes.pods.get(&pod.name).map(|pod| pod.revision.as_str());
        let revision = live.annotations().get(labels::REVISION).map(String::as_str);
        if live.uid().as_deref() != Some(pod.uid.as_str()) || revision != observed {
            return Ok(None);
        }
        let resize =
            resize_state(&pod_resources(&live), previous, &self.desired_resources(), self.snapshot.now);
        Ok(Some((live, resize)))
    }

    /// Returns the annotated Pod, or `None` if it has changed since it was read. Like all
    /// [Pod patches](super::pod_patches), this one goes to `pods/status`.
    pub(super) async fn annotate_if_unchanged(
        &self,
        pod: &Pod,
        annotations: Value,
    ) -> kube::Result<Option<Pod>> {
        let body =
            json!({ "metadata": { "resourceVersion": pod.resource_version(), "annotations": annotations } });
        match self.api::<Pod>().patch_status(&pod.name_any(), &patch_params(), &Patch::Merge(body)).await {
            Ok(annotated) => Ok(Some(annotated)),
            Err(kube::Error::Api(status)) if status.is_conflict() || status.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

pub(super) fn stale_outcome(pod: &PodRef) -> Outcome {
    Outcome::Stale(format!("{} has just changed", pod.name))
}
