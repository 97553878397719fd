//! Deletes a cluster's Pods as soon as their namespace starts terminating.
//!
//! The namespace controller waits 5 s (`namespaceDeletionGracePeriod`) before deleting Pods, and
//! another 5 s before checking that they are gone. If they are already gone after the first wait, it
//! removes the namespace immediately. Namespace deletion is irreversible, so deleting the Pods early is
//! safe.

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Preconditions};
use kube::{Api, ResourceExt};

use crate::api::ValkeyCluster;
use crate::error::{Error, Result};
use crate::execute::short_grace_period;
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::util::parallel;

/// Maximum number of Pods deleted concurrently.
const CONCURRENCY: usize = 16;

/// Deletes the cluster's Pods if its namespace is terminating. The Pods wait in their preStop hooks until the
/// operator releases them, by setting a marker on each node.
///
/// The grace period is short in case a hung node ignores both the release and SIGTERM. It must be set
/// on the first deletion, because the kubelet cannot shorten it once termination has begun (measured on
/// Kubernetes 1.34; `SyncTerminatingPod` ignores its caller's context).
///
/// # Errors
/// If this process does not hold the lease, or the API server rejects a deletion.
pub async fn delete_pods_of_terminating_namespace(
    ctx: &Ctx,
    cr: &ValkeyCluster,
    memory: &mut ClusterMemory,
) -> Result<()> {
    let (namespace, uid) = (cr.namespace().unwrap_or_default(), cr.uid().unwrap_or_default());
    if !ctx.is_namespace_terminating(&namespace) {
        return Ok(());
    }
    memory.is_namespace_deleted = true;
    let remaining: Vec<Arc<Pod>> =
        ctx.pods_of(&uid).into_iter().filter(|p| p.metadata.deletion_timestamp.is_none()).collect();
    if !remaining.is_empty() && !ctx.leadership.holds_lease() {
        return Err(Error::NotLeading);
    }
    let api: Api<Pod> = Api::namespaced(ctx.clients.api.clone(), &namespace);
    let deletions: Vec<BoxFuture<'_, kube::Result<()>>> =
        remaining.iter().map(|pod| delete_pod(&api, pod).boxed()).collect();
    parallel::join_limited(deletions, CONCURRENCY).await.into_iter().collect::<kube::Result<()>>()?;
    Ok(())
}

async fn delete_pod(api: &Api<Pod>, pod: &Pod) -> kube::Result<()> {
    let same_uid = Preconditions { uid: pod.uid(), resource_version: None };
    let grace_period = pod.spec.as_ref().and_then(|s| s.termination_grace_period_seconds);
    let params =
        DeleteParams { grace_period_seconds: short_grace_period(grace_period), ..DeleteParams::default() }
            .preconditions(same_uid);
    let is_already_gone =
        |error: &kube::Error| matches!(error, kube::Error::Api(s) if s.is_not_found() || s.is_conflict());
    api.delete(&pod.name_any(), &params)
        .map_ok(drop)
        .or_else(async |error| if is_already_gone(&error) { Ok(()) } else { Err(error) })
        .await
}
