//! Writes the Services of single nodes and of the primary, and the `EndpointSlices` of stable
//! addresses.

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use crate::execute::Executor;
use crate::model::addresses::Route;
use crate::model::addresses::external::{KnownAddress, ServiceKind, ServiceTarget};
use crate::model::{Outcome, PodName};
use crate::observe::endpoint_slice_changes;
use crate::plan::analysis::addresses::services::MOST_IN_A_PASS;
use crate::resources::addresses::services;
use crate::resources::labels;

impl Executor<'_> {
    /// Applies a Service. A known address that is taken, or outside the range of the API server, is
    /// left for Kubernetes to choose once it is no longer awaited.
    pub(super) async fn apply_node_service(
        &self,
        target: ServiceTarget,
        shape: (ServiceKind, Option<&Route>),
        known: KnownAddress,
    ) -> kube::Result<Outcome> {
        let s = self.snapshot;
        let publish = services::publishes_unready(&s.desired.key.name, &s.kubernetes, target, shape.1);
        let mut service = services::build_node_service(&s.desired, target, shape, publish);
        if let Some(present) = s.kubernetes.service(target) {
            service.metadata.resource_version.clone_from(&present.version);
            service.metadata.uid.clone_from(&present.uid);
        }
        if !known.is_empty() {
            match self.apply(&services::with_known_address(service.clone(), known), &[]).await {
                Err(kube::Error::Api(refusal)) if refusal.is_invalid() && known.is_awaited => {
                    return Ok(Outcome::Stale(format!(
                        "its previous address is not available: {}",
                        refusal.message
                    )));
                }
                Err(kube::Error::Api(refusal)) if refusal.is_invalid() => {}
                applied => return applied,
            }
        }
        unless_changed(self.apply(&service, &["loadBalancerSourceRanges"]).await)
    }

    /// Changes only the selector of a Service and the record of its route. Its type and its source
    /// ranges may have to stay as they are, whatever the spec says by now.
    pub(super) async fn route_service(
        &self,
        target: ServiceTarget,
        route: Option<&Route>,
    ) -> kube::Result<Outcome> {
        self.patch_service(target, services::route_patch(self.snapshot, target, route)).await
    }

    pub(super) async fn publish_unready(
        &self,
        target: ServiceTarget,
        publish: bool,
    ) -> kube::Result<Outcome> {
        let patch = json!({
            "metadata": { "resourceVersion": self.snapshot.kubernetes.service_version(target) },
            "spec": { "publishNotReadyAddresses": publish },
        });
        self.patch_service(target, patch).await
    }

    /// Keeps a Pod in its Services before it turns unready. A later pass would leave a gap, which a slow kube-proxy
    /// stretches to seconds. That pass also retries and reports a failure.
    pub(super) async fn keep_published(&self, name: &PodName) {
        let kubernetes = &self.snapshot.kubernetes;
        let Some(pod) = kubernetes.pods.get(name) else { return };
        for (target, route) in kubernetes.routes() {
            if route.to == pod.place() {
                let _ = self.publish_unready(target, true).await;
            }
        }
    }

    async fn patch_service(&self, target: ServiceTarget, patch: Value) -> kube::Result<Outcome> {
        let name = services::service_name(&self.snapshot.desired.key.name, target);
        let params =
            PatchParams { field_manager: Some(labels::OPERATOR.to_owned()), ..PatchParams::default() };
        let written = self.api::<Service>().patch_metadata(&name, &params, &Patch::Merge(patch)).await;
        unless_changed(written.map(|_| Outcome::Done))
    }

    pub(super) async fn delete_node_service(&self, name: &str) -> kube::Result<Outcome> {
        self.delete::<Service>(name).await
    }

    /// Deletes the `EndpointSlices` that are not wanted, and applies those that differ. The first
    /// error ends the step.
    pub(super) async fn apply_endpoint_slices(&self) -> kube::Result<Outcome> {
        let (outdated, surplus) = endpoint_slice_changes(self.ctx, self.snapshot);
        for name in surplus.iter().take(MOST_IN_A_PASS) {
            self.delete::<EndpointSlice>(name).await?;
        }
        for slice in outdated.iter().take(MOST_IN_A_PASS) {
            self.apply(slice, &[]).await?;
        }
        Ok(Outcome::Done)
    }
}

/// Treats the write as stale if the cache was behind.
fn unless_changed(written: kube::Result<Outcome>) -> kube::Result<Outcome> {
    match written {
        Err(kube::Error::Api(refusal)) if refusal.is_conflict() || refusal.is_not_found() => {
            Ok(Outcome::Stale("the Service has just changed".to_owned()))
        }
        other => other,
    }
}
