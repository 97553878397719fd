//! Writes the per-node Services, the primary Service and the `EndpointSlices` for stable addresses.

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};

use crate::execute::Executor;
use crate::model::addresses::Route;
use crate::model::addresses::external::{KnownAddress, ServiceKind, ServiceTarget};
use crate::model::{Outcome, PodName};
use crate::observe::endpoint_slice_changes;
use crate::plan::analysis::addresses::services::MAX_SERVICES_PER_PASS;
use crate::resources::addresses::services;
use crate::resources::labels;

impl Executor<'_> {
    /// Applies a Service, reusing its previous address (`known_address`) if possible. The API server rejects that
    /// address if it is taken or out of range. In that case, the step is retried later if
    /// `known_address.waits_for_release` is set; otherwise the Service is applied without it and gets a new
    /// address.
    pub(super) async fn apply_node_service(
        &self,
        target: ServiceTarget,
        kind_and_route: (ServiceKind, Option<&Route>),
        known_address: KnownAddress,
    ) -> kube::Result<Outcome> {
        let snapshot = self.snapshot;
        let publish_unready = services::publishes_unready(
            &snapshot.desired.key.name,
            &snapshot.kubernetes,
            target,
            kind_and_route.1,
        );
        let mut service =
            services::build_node_service(&snapshot.desired, target, kind_and_route, publish_unready);
        if let Some(existing) = snapshot.kubernetes.service(target) {
            service.metadata.resource_version.clone_from(&existing.version);
            service.metadata.uid.clone_from(&existing.uid);
        }
        if !known_address.is_empty() {
            match self.apply(&services::with_known_address(service.clone(), known_address), &[]).await {
                Err(kube::Error::Api(status)) if status.is_invalid() && known_address.waits_for_release => {
                    return Ok(Outcome::Stale(format!(
                        "its previous address is not available: {}",
                        status.message
                    )));
                }
                Err(kube::Error::Api(status)) if status.is_invalid() => {}
                applied => return applied,
            }
        }
        conflict_as_stale(self.apply(&service, &["loadBalancerSourceRanges"]).await)
    }

    /// Patches only a Service's selector, target port, `publishNotReadyAddresses` and its record of which member it
    /// routes to. Its type and source ranges may have to stay unchanged, even if the spec has changed.
    pub(super) async fn route_service(
        &self,
        target: ServiceTarget,
        route: Option<&Route>,
    ) -> kube::Result<Outcome> {
        self.patch_service(target, services::route_patch(self.snapshot, target, route)).await
    }

    /// Sets a Service's `publishNotReadyAddresses`.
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

    /// Sets `publishNotReadyAddresses` on the Services that route to a Pod, so that the Pod stays in their
    /// endpoints when it is marked unready. Leaving this to the next pass would cause an outage, which lasts
    /// seconds with a slow kube-proxy. Errors are ignored because the next pass retries and reports them.
    pub(super) async fn keep_in_service_endpoints(&self, name: &PodName) {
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
        let written = self.api::<Service>().patch_metadata(&name, &params, &Patch::Strategic(patch)).await;
        conflict_as_stale(written.map(|_| Outcome::Done))
    }

    pub(super) async fn delete_node_service(&self, name: &str) -> kube::Result<Outcome> {
        self.delete::<Service>(name).await
    }

    /// Deletes surplus `EndpointSlices` and applies outdated ones. Stops at the first error.
    pub(super) async fn apply_endpoint_slices(&self) -> kube::Result<Outcome> {
        let (outdated, surplus) = endpoint_slice_changes(self.ctx, self.snapshot);
        for name in surplus.iter().take(MAX_SERVICES_PER_PASS) {
            self.delete::<EndpointSlice>(name).await?;
        }
        for slice in outdated.iter().take(MAX_SERVICES_PER_PASS) {
            self.apply(slice, &[]).await?;
        }
        Ok(Outcome::Done)
    }
}

/// Maps a conflict or a missing Service to `Outcome::Stale`, since both mean that the plan used outdated
/// data.
fn conflict_as_stale(written: kube::Result<Outcome>) -> kube::Result<Outcome> {
    match written {
        Err(kube::Error::Api(status)) if status.is_conflict() || status.is_not_found() => {
            Ok(Outcome::Stale("the Service has just changed".to_owned()))
        }
        other => other,
    }
}
