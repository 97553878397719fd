//! Schedules the reconcile passes for each `ValkeyCluster` and handles their failures.
//!
//! Each cluster runs one pass at a time; a trigger during a pass queues one more. A pass that fails or
//! panics delays only its own cluster. Concurrency is limited, with a separate pool for urgent passes
//! that may have to force a failover.

pub mod better_leader;
pub mod cleanup;
pub mod last_pass;
mod log;
pub mod namespace_deletion;
pub mod own_pods;
pub mod publish;
pub mod reconcile;
pub mod requeue;
mod standby;

use std::any::Any;
use std::num::NonZeroU16;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use kube::ResourceExt;
use kube::runtime::controller::{self, Action, Controller};
use kube::runtime::reflector::ObjectRef;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

use crate::api::ValkeyCluster;
use crate::error::{Error, Result};
use crate::kubernetes::watch::triggers::key_of;
use crate::model::ClusterKey;
use crate::state::context::Ctx;

/// Retry delay for a process without a valid lease. This is not a failure, so there is no backoff.
const NOT_LEADING_DELAY: Duration = Duration::from_secs(1);

/// Timeout for flushing queued events and status updates at shutdown. The flush delays the next
/// leader's takeover.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// Reconciles every cluster once, then on each trigger until `stop` is cancelled. Waits for in-progress
/// passes and their queued writes before returning.
///
/// Wait for the caches to sync (`Stores::wait_until_synced`) before calling this.
pub async fn run<R, F>(ctx: Arc<Ctx>, concurrency: NonZeroU16, reconcile: R, stop: CancellationToken)
where
    R: Fn(Arc<ValkeyCluster>, Arc<Ctx>) -> F + Send + Sync + 'static,
    F: Future<Output = Result<Action>> + Send + 'static,
{
    // Subscribe before reading the store, so that a change in between is seen twice rather than missed.
    let triggered_objects = ctx.triggers.triggered_clusters();
    let mut deleted_clusters = ctx.triggers.deleted_clusters();
    let initial_objects = stream::iter(ctx.stores.clusters.state());
    let [regular_permits, urgent_permits] =
        [concurrency; 2].map(|permits| Semaphore::new(permits.get().into()));
    let permits = Arc::new(PassLimiter { regular_permits, urgent_permits, stop: stop.clone() });
    let reconcile = Arc::new(reconcile);
    let passes = Controller::for_shared_stream(initial_objects, ctx.stores.clusters.clone())
        .reconcile_on(triggered_objects)
        .graceful_shutdown_on(stop.cancelled_owned())
        .run(
            move |cluster, ctx| {
                let (permits, reconcile) = (Arc::clone(&permits), Arc::clone(&reconcile));
                async move { permits.run_pass(&cluster, ctx, &*reconcile).await }
            },
            retry_after_failure,
            Arc::clone(&ctx),
        )
        .for_each(|result| async {
            match result {
                // `retry_after_failure` has already logged a failed pass. A deleted cluster is not a
                // failure.
                Ok(_)
                | Err(controller::Error::ReconcilerFailed(..) | controller::Error::ObjectNotFound(_)) => {}
                Err(error) => tracing::warn!(%error, "controller error"),
            }
        });
    let forget_deleted = async {
        while let Some(key) = deleted_clusters.next().await {
            ctx.forget(&key);
        }
    };
    tokio::select! {
        () = passes => {}
        () = forget_deleted => {}
    }
    ctx.status_writers.close();
    let flush_writes = async { tokio::join!(ctx.status_writers.wait(), ctx.recorder.flush()) };
    if tokio::time::timeout(FLUSH_TIMEOUT, flush_writes).await.is_err() {
        tracing::warn!(timeout = ?FLUSH_TIMEOUT, "not all events and statuses were written");
    }
}

/// Limits the number of concurrent passes. kube's built-in limit does not support priorities.
struct PassLimiter {
    regular_permits: Semaphore,
    /// Extra permits for urgent passes. These are limited too: an overloaded operator loses its
    /// connections to all clusters, and more passes would add to the load.
    urgent_permits: Semaphore,
    stop: CancellationToken,
}

impl PassLimiter {
    /// Waits for a permit, then runs a pass.
    async fn run_pass<F>(
        &self,
        triggered_cluster: &ValkeyCluster,
        ctx: Arc<Ctx>,
        reconcile: impl Fn(Arc<ValkeyCluster>, Arc<Ctx>) -> F,
    ) -> Result<Action>
    where
        F: Future<Output = Result<Action>> + Send + 'static,
    {
        let key = key_of(triggered_cluster).ok_or(Error::Incomplete("namespace or UID"))?;
        let urgency_signal = ctx.urgency.signal(&key.uid);
        // A cluster that is or becomes urgent while waiting takes a permit from whichever pool has one first.
        let _permit = tokio::select! {
            biased;
            () = self.stop.cancelled() => return Ok(Action::await_change()),
            permit = urgency_signal.wait_until_urgent().then(|()| self.urgent_permits.acquire()) => permit.ok(),
            permit = self.regular_permits.acquire() => permit.ok(),
        };
        ctx.urgency.begin_pass(&key.uid);
        // The object may have changed during the wait. A recreated object with the same name gets its
        // own trigger.
        let current = ctx.stores.clusters.get(&ObjectRef::from_obj(triggered_cluster));
        let Some(cluster) = current.filter(|current| current.uid() == triggered_cluster.uid()) else {
            ctx.forget(&key);
            return Ok(Action::await_change());
        };
        let pass = reconcile(Arc::clone(&cluster), Arc::clone(&ctx));
        urgency_signal.scope(run_instrumented_pass(&cluster, key, ctx, pass)).await
    }
}

/// Runs a pass in a tracing span, catches panics, and records the duration and error metrics.
fn run_instrumented_pass(
    cluster: &ValkeyCluster,
    key: ClusterKey,
    ctx: Arc<Ctx>,
    pass: impl Future<Output = Result<Action>> + Send + 'static,
) -> BoxFuture<'static, Result<Action>> {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    let span =
        tracing::info_span!("pass", namespace, cluster = name, generation = cluster.metadata.generation);
    let timed_pass = async move {
        let began = Instant::now();
        let result = AssertUnwindSafe(pass)
            .catch_unwind()
            .await
            .unwrap_or_else(|payload| Err(error_from_panic(payload.as_ref())));
        ctx.metrics.record_pass(began.elapsed(), result.as_ref().err().map(Error::reason));
        if result.is_ok() {
            ctx.backoff.clear(&key);
        }
        // If the cluster was deleted during the pass, drop the state that the pass recreated.
        if !ctx.is_cluster_cached(&key) {
            ctx.forget(&key);
        }
        result
    };
    // Box this large future to keep it off every caller's stack.
    timed_pass.instrument(span).boxed()
}

#[expect(clippy::needless_pass_by_value, reason = "the signature is kube's")]
fn retry_after_failure(cluster: Arc<ValkeyCluster>, error: &Error, ctx: Arc<Ctx>) -> Action {
    let (namespace, name) = (cluster.namespace().unwrap_or_default(), cluster.name_any());
    if matches!(error, Error::NotLeading) {
        tracing::debug!(namespace, cluster = name, "not leading");
        return Action::requeue(NOT_LEADING_DELAY);
    }
    let delay = key_of(&cluster)
        .map_or(crate::state::context::Backoff::MAX_DELAY, |key| ctx.backoff.record_failure(&key));
    tracing::warn!(namespace, cluster = name, reason = error.reason(), %error, again_in = ?delay, "reconcile failed");
    Action::requeue(delay)
}

fn error_from_panic(payload: &(dyn Any + Send)) -> Error {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| payload.downcast_ref::<String>().cloned());
    Error::Panicked(text.unwrap_or_else(|| "panic without a message".to_owned()))
}
