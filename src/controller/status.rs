//! Writes the status of a `ValkeyCluster`.
//!
//! A pass waits for a status that records something new, because later passes act on the record.
//! Any other status only informs, and is written beside the passes.

use std::sync::Arc;
use std::time::Duration;

use kube::api::{ApiResource, DynamicObject, Patch, PatchParams};
use kube::core::PartialObjectMeta;
use kube::{Api, Resource, ResourceExt};
use serde_json::json;
use tokio::time::Instant;
use tracing::Instrument;

use crate::api::rewind_status::RewindStatus;
use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::error::{Error, Result};
use crate::kubernetes::watch::triggers::key_of;
use crate::model::backoff::doubled_delay;
use crate::report::recorded_state;
use crate::resources::labels;
use crate::state::ClusterMemory;
use crate::state::context::{Backoff, Ctx};
use crate::state::installed_crd::InstalledCrd;
use crate::state::status_queue::StatusQueue;
use crate::util::mutex::lock;

/// Attempts to write the status. The object may have changed since it was read; each attempt uses
/// its latest version.
const STATUS_TRIES: usize = 3;

/// Part of the API server's error for a field that the installed CRD lacks.
const NOT_DECLARED: &str = "field not declared in schema";

/// Time until the whole status is tried again after such an error, in milliseconds. The CRD may
/// have been updated.
const WHOLE_AGAIN_MS: i64 = 600_000;

/// Minimum time between two writes that only show the progress of a creation. It has a dozen
/// stages within seconds, and a status is the most expensive request for the API server.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Longest pause between two attempts to write a queued status.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// Writes or queues the status if it has changed, unless it can wait for a later pass.
pub(super) async fn write_changed_status(
    ctx: &Arc<Ctx>,
    cr: &Arc<ValkeyCluster>,
    status: ValkeyClusterStatus,
    memory: &mut ClusterMemory,
) -> Result<()> {
    let previous = memory.published.last_status(cr);
    if previous == Some(&status) && !memory.published.is_deferred {
        memory.published.status = Some(status);
        return Ok(());
    }
    let is_recent = memory.published.written_at.is_some_and(|at| at.elapsed() < PROGRESS_INTERVAL);
    let deferred = is_recent && previous.is_some_and(|previous| is_progress_of_creation(previous, &status));
    if !deferred {
        if previous.is_some_and(|previous| has_same_records(previous, &status)) {
            let queue = &memory.published.queue;
            if queue.replace((Arc::clone(cr), status.clone())) {
                ctx.status_writers.spawn(write_queued(Arc::clone(ctx), Arc::clone(queue)).in_current_span());
            }
            memory.published.written_at = Some(Instant::now());
        } else if !write_status_now(ctx, cr, &status, memory).await? {
            return Ok(());
        }
    }
    let last = &mut memory.published;
    (last.status, last.is_deferred) = (Some(status), deferred);
    Ok(())
}

/// Whether both agree in all that a pass reads back, and in the last loss of data.
fn has_same_records(a: &ValkeyClusterStatus, b: &ValkeyClusterStatus) -> bool {
    recorded_state(a) == recorded_state(b)
        && (&a.hand_over, &a.functions, &a.last_loss) == (&b.hand_over, &b.functions, &b.last_loss)
}

/// Writes the queued status. Tries again after a failure, until a newer status is queued.
async fn write_queued(ctx: Arc<Ctx>, queue: Arc<StatusQueue>) {
    for failures in 0..u32::MAX {
        let (turn, Some((cr, status))) = queue.take_turn().await else { return };
        // A lease that has expired may be renewed.
        if ctx.leadership.holds_lease() {
            let Err(error) = write_status(&ctx, &cr, &status, &queue).await else { return };
            ctx.metrics.count_error(error.reason());
            tracing::warn!(reason = error.reason(), %error, "failed to write the status");
        }
        if !key_of(&cr).is_some_and(|key| ctx.knows(&key)) || !queue.put_back((cr, status)) {
            return;
        }
        drop(turn);
        tokio::time::sleep(doubled_delay(Backoff::FIRST, failures, LONGEST_PAUSE)).await;
    }
}

/// Writes the status in place of a queued one. Returns whether it was written.
pub(super) async fn write_status_now(
    ctx: &Ctx,
    cr: &ValkeyCluster,
    wanted: &ValkeyClusterStatus,
    memory: &mut ClusterMemory,
) -> Result<bool> {
    let queue = memory.published.withdraw_queued_status();
    let _turn = queue.take_turn().await;
    let is_written = write_status(ctx, cr, wanted, &queue).await?;
    if is_written {
        memory.published.written_at = Some(Instant::now());
    }
    Ok(is_written)
}

/// Whether the cluster was never complete, and the status shows no new spec and no new kind of
/// condition, such as `Degraded`. Closed shards count only once they are written.
fn is_progress_of_creation(previous: &ValkeyClusterStatus, status: &ValkeyClusterStatus) -> bool {
    status.topology.is_empty()
        && status.restore == previous.restore
        && status.observed_generation == previous.observed_generation
        && status.conditions.iter().all(|new| previous.conditions.iter().any(|old| old.type_ == new.type_))
}

/// Writes the status. Returns whether it was written.
///
/// If the installed CRD is of an earlier release, the API server refuses the whole status because
/// of the fields that are new. These are left out then: formation and readiness depend on the rest.
async fn write_status(
    ctx: &Ctx,
    cr: &ValkeyCluster,
    wanted: &ValkeyClusterStatus,
    queue: &StatusQueue,
) -> Result<bool> {
    // The in-sync sets are only written conditionally. An apply leaves alone a field that it has never had.
    let wanted = &ValkeyClusterStatus { in_sync: Vec::new(), ..wanted.clone() };
    let now = ctx.clock.now();
    let recent = lock(&ctx.crd_outdated).filter(|(refused_at, _)| now.since(*refused_at) < WHOLE_AGAIN_MS);
    let mut crd = recent.map_or(InstalledCrd::Current, |(_, crd)| crd);
    loop {
        match (apply_status(ctx, cr, &crd.declared(wanted), queue).await, crd.earlier()) {
            (Err(Error::Kube(error)), Some(earlier)) if is_not_declared(&error) => {
                crd = earlier;
                if lock(&ctx.crd_outdated).replace((now, crd)).is_none() {
                    tracing::warn!(
                        %error,
                        "the installed CRD is from an earlier release, so the status is missing newer \
                         fields, such as held backups or the last data loss; apply this release's CRD"
                    );
                }
            }
            (written, _) => return written,
        }
    }
}

fn is_not_declared(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.message.contains(NOT_DECLARED))
}

/// Applies the status. Returns `false` if the object is gone, or has a newer spec or rewind.
///
/// The write applies only to the object that was read. The API server ignores the UID in the body
/// of a status and checks only the resourceVersion (measured on Kubernetes 1.34.4), and another
/// object of the same name must not inherit `status.formed`.
async fn apply_status(
    ctx: &Ctx,
    cr: &ValkeyCluster,
    wanted: &ValkeyClusterStatus,
    queue: &StatusQueue,
) -> Result<bool> {
    // Read only the metadata of the reply: the rest may be what the status reports as invalid.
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
            "status": wanted,
        });
        match api.patch_status(&cr.name_any(), &params, &Patch::Apply(&body)).await {
            Ok(written) => {
                queue.record_write(&written.metadata);
                return Ok(true);
            }
            Err(kube::Error::Api(s)) if s.is_not_found() => return Ok(false),
            Err(kube::Error::Api(s)) if s.is_conflict() && attempt < STATUS_TRIES => {
                let live = read_untyped(ctx, cr).await?;
                match live.filter(|l| l.uid() == cr.uid()) {
                    // Results for an older spec do not overwrite those of a newer one.
                    Some(l) if l.metadata.generation != cr.metadata.generation => return Ok(false),
                    Some(l) if has_newer_rewind(&l, wanted) => return Ok(false),
                    Some(l) => version = l.resource_version(),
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

/// Whether another leader has advanced a rewind since `wanted` was derived.
fn has_newer_rewind(live: &DynamicObject, wanted: &ValkeyClusterStatus) -> bool {
    let Some(rewind) = live.data.pointer("/status/rewind") else { return false };
    serde_json::from_value::<RewindStatus>(rewind.clone())
        .is_ok_and(|live| live.supersedes(wanted.rewind.as_ref()))
}
