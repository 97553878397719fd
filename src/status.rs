//! Writes the status of a `ValkeyCluster`. Nothing else does.
//!
//! A pass waits for the write if the status records new state that later passes act on. Purely
//! informational updates are written in the background.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::core::PartialObjectMeta;
use kube::{Api, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::Instant;
use tracing::Instrument;

use crate::api::rewind_status::RewindStatus;
use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::error::Result;
use crate::kubernetes::watch::triggers::key_of;
use crate::model::backoff::doubled_delay;
use crate::plan::record::has_same_recorded_state;
use crate::resources::labels;
use crate::state::context::{Backoff, Ctx};
use crate::state::published::LastPublished;
use crate::state::status_queue::StatusQueue;

/// Maximum attempts to write the status. After a conflict, the retry uses the object's latest
/// resourceVersion.
const MAX_WRITE_ATTEMPTS: usize = 3;

/// Minimum interval between progress-only updates during cluster creation. Creation goes through a
/// dozen stages within seconds, and status writes are the most expensive requests for the API server.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum backoff between attempts to write a queued status.
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// Writes or queues a pass's status if it differs from the `previous` one, unless it can wait for a later pass.
pub(crate) async fn write_changed_status(
    ctx: &Arc<Ctx>,
    cr: &Arc<ValkeyCluster>,
    previous: &ValkeyClusterStatus,
    status: ValkeyClusterStatus,
    published: &mut LastPublished,
) -> Result<()> {
    if *previous == status && !published.is_deferred {
        published.status = Some(status);
        return Ok(());
    }
    let is_recent = published.written_at.is_some_and(|at| at.elapsed() < PROGRESS_INTERVAL);
    let should_defer = is_recent && is_creation_progress(previous, &status);
    if !should_defer {
        if !has_same_recorded_state(previous, &status) {
            let queue = published.withdraw_queued_status();
            let _guard = queue.lock_and_take().await;
            if !write_status(ctx, cr, &status, &queue).await? {
                return Ok(());
            }
        } else if published.queue.replace((Arc::clone(cr), status.clone())) {
            // The queue was empty, so it has no writer.
            let writer = write_queued(Arc::clone(ctx), Arc::clone(&published.queue));
            ctx.status_writers.spawn(writer.in_current_span());
        }
        published.written_at = Some(Instant::now());
    }
    (published.status, published.is_deferred) = (Some(status), should_defer);
    Ok(())
}

/// Writes `fields` in the middle of a step whose effects depend on them, without waiting for the end of the pass.
/// Returns the updated object, or `None` if its `resourceVersion` is not `version`.
pub(crate) async fn write_for_step<K: Resource + Clone + DeserializeOwned + Debug>(
    api: &Api<K>,
    name: &str,
    version: Option<String>,
    fields: Value,
    queue: &StatusQueue,
) -> kube::Result<Option<K>> {
    let params = PatchParams { field_manager: Some(labels::OPERATOR.to_owned()), ..PatchParams::default() };
    let body = json!({ "metadata": { "resourceVersion": version }, "status": fields });
    match api.patch_status(name, &params, &Patch::Merge(&body)).await {
        Err(kube::Error::Api(status)) if status.is_conflict() => Ok(None),
        written => written.inspect(|written| queue.record_write(written.meta())).map(Some),
    }
}

/// Writes the queued status, retrying failures until a newer status is queued or the cluster is deleted.
async fn write_queued(ctx: Arc<Ctx>, queue: Arc<StatusQueue>) {
    for failures in 0..u32::MAX {
        let (guard, Some((cr, status))) = queue.lock_and_take().await else { return };
        // Without a valid lease, skip the write but try again later, because an expired lease may still be
        // renewed.
        if ctx.leadership.holds_lease() {
            let Err(error) = write_status(&ctx, &cr, &status, &queue).await else { return };
            ctx.metrics.count_error(error.reason());
            tracing::warn!(reason = error.reason(), %error, "failed to write the status");
        }
        if !key_of(&cr).is_some_and(|key| ctx.is_cluster_cached(&key)) || !queue.put_back((cr, status)) {
            return;
        }
        drop(guard);
        tokio::time::sleep(doubled_delay(Backoff::INITIAL_DELAY, failures, MAX_BACKOFF)).await;
    }
}

/// Whether the update only reports creation progress: the cluster is still forming, and there is no new
/// generation or condition type, such as `Degraded`. A change in `status.restore` is never mere progress,
/// because the restore relies on it being stored before it continues.
fn is_creation_progress(previous: &ValkeyClusterStatus, status: &ValkeyClusterStatus) -> bool {
    status.topology.is_empty()
        && status.restore == previous.restore
        && status.observed_generation == previous.observed_generation
        && status.conditions.iter().all(|new| previous.conditions.iter().any(|old| old.type_ == new.type_))
}

/// Writes the status. Returns `false` if the object is gone, or has a newer spec or `status.rewind`.
///
/// The write is conditional on the resourceVersion, so that a recreated object with the same name
/// cannot inherit `status.formed`. The API server ignores the UID in a status update (measured on
/// Kubernetes 1.34.4).
async fn write_status(
    ctx: &Ctx,
    cr: &ValkeyCluster,
    desired: &ValkeyClusterStatus,
    queue: &StatusQueue,
) -> Result<bool> {
    // Omit `status.inSync`, which is patched separately. This does not clear it, because server-side apply
    // preserves fields that it has never owned.
    let desired = &ValkeyClusterStatus { in_sync: Vec::new(), ..desired.clone() };
    // Parse only the response's metadata, because the spec may be invalid.
    let api: Api<PartialObjectMeta<ValkeyCluster>> =
        Api::namespaced(ctx.clients.api.clone(), &cr.namespace().unwrap_or_default());
    let params = PatchParams::apply(labels::OPERATOR).force();
    let mut version = queue.latest_version(&cr.metadata);
    let mut attempt = 0;
    loop {
        attempt += 1;
        let body = json!({
            "apiVersion": ValkeyCluster::api_version(&()),
            "kind": ValkeyCluster::kind(&()),
            "metadata": { "name": cr.name_any(), "resourceVersion": version },
            "status": desired,
        });
        match api.patch_status(&cr.name_any(), &params, &Patch::Apply(&body)).await {
            Ok(written) => {
                queue.record_write(&written.metadata);
                return Ok(true);
            }
            Err(kube::Error::Api(s)) if s.is_not_found() => return Ok(false),
            Err(kube::Error::Api(s)) if s.is_conflict() && attempt < MAX_WRITE_ATTEMPTS => {
                let live = read_untyped(ctx, cr).await?;
                match live.filter(|latest| latest.uid() == cr.uid()) {
                    // Do not overwrite a newer spec's status with results for an older spec.
                    Some(latest) if latest.metadata.generation != cr.metadata.generation => return Ok(false),
                    Some(latest) if has_newer_rewind(&latest, desired) => return Ok(false),
                    Some(latest) => version = latest.resource_version(),
                    None => return Ok(false),
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Reads the cluster without parsing its spec, which may be invalid.
async fn read_untyped(ctx: &Ctx, cr: &ValkeyCluster) -> kube::Result<Option<DynamicObject>> {
    let resource = ApiResource::erase::<ValkeyCluster>(&());
    let api = Api::namespaced_with(ctx.clients.api.clone(), &cr.namespace().unwrap_or_default(), &resource);
    api.get_opt(&cr.name_any()).await
}

/// Whether another leader has advanced a rewind since `desired` was derived.
fn has_newer_rewind(live: &DynamicObject, desired: &ValkeyClusterStatus) -> bool {
    let Some(rewind) = live.data.pointer("/status/rewind") else { return false };
    serde_json::from_value::<RewindStatus>(rewind.clone())
        .is_ok_and(|live| live.supersedes(desired.rewind.as_ref()))
}
