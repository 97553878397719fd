//! Writes the Services of single nodes and of the primary, and the `EndpointSlices` of stable
//! addresses.

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{Patch, PatchParams};

use crate::execute::Executor;
use crate::model::Outcome;
use crate::model::addresses::Route;
use crate::model::addresses::external::{KnownAddress, PresentService, ServiceKind, ServiceTarget};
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
        let mut service = services::build_node_service(&s.desired, target, shape, s.is_deserted());
        if let Some(present) = self.present_service(target) {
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
        name: &str,
        target: ServiceTarget,
        route: Option<&Route>,
    ) -> kube::Result<Outcome> {
        let version = self.present_service(target).and_then(|present| present.version.as_deref());
        let patch = services::route_patch(&self.snapshot.desired, target, route, version);
        let params =
            PatchParams { field_manager: Some(labels::OPERATOR.to_owned()), ..PatchParams::default() };
        let written = self.api::<Service>().patch_metadata(name, &params, &Patch::Merge(patch)).await;
        unless_changed(written.map(|_| Outcome::Done))
    }

    pub(super) async fn delete_node_service(&self, name: &str) -> kube::Result<Outcome> {
        self.delete::<Service>(name).await
    }

    /// Applies the `EndpointSlices` that differ, and deletes those that are not wanted. The first
    /// error ends the step.
    pub(super) async fn apply_endpoint_slices(&self) -> kube::Result<Outcome> {
        let (outdated, surplus) = endpoint_slice_changes(self.ctx, self.snapshot);
        for slice in outdated.iter().take(MOST_IN_A_PASS) {
            self.apply(slice, &[]).await?;
        }
        for name in surplus.iter().take(MOST_IN_A_PASS) {
            self.delete::<EndpointSlice>(name).await?;
        }
        Ok(Outcome::Done)
    }

    /// Returns the Service that the plan was made from.
    fn present_service(&self, target: ServiceTarget) -> Option<&PresentService> {
        self.snapshot.kubernetes.services.get(&target)?.present()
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
