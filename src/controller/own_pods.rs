//! Keeps the operator's own Pods on different workers (Kubernetes nodes), so that one worker's failure
//! leaves an operator running.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, Preconditions};
use kube::core::Selector;
use kube::{Api, ResourceExt};

use crate::installation::spread::standby_to_move;
use crate::model::WorkerName;
use crate::model::backoff::doubled_delay;
use crate::resources::labels::operator_selector;
use crate::state::context::Ctx;

/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum backoff while checks fail or the standby keeps landing on the leader's worker.
const MAX_BACKOFF: Duration = Duration::from_hours(1);

/// Deletes the standby if it shares the leader's worker and its replacement could run elsewhere. Never
/// returns.
pub async fn keep_on_separate_workers(ctx: &Ctx) {
    let mut attempts = 0;
    loop {
        tokio::time::sleep(doubled_delay(CHECK_INTERVAL, attempts, MAX_BACKOFF)).await;
        if !ctx.leadership.holds_lease() {
            continue;
        }
        match move_standby(ctx).await {
            Ok(false) => attempts = 0,
            Ok(true) => attempts += 1,
            Err(error) => {
                tracing::warn!(%error, "failed to check that the operator Pods are on different workers");
                attempts += 1;
            }
        }
    }
}

/// Returns whether a standby was deleted.
async fn move_standby(ctx: &Ctx) -> kube::Result<bool> {
    let api = Api::<Pod>::default_namespaced(ctx.clients.api.clone());
    let selector: Selector = operator_selector().into_iter().collect();
    let pods = api.list(&ListParams::default().labels_from(&selector)).await?.items;
    let own_pod = pods.iter().find(|pod| pod.name_any() == ctx.instance);
    if let Some(worker) = own_pod.and_then(|pod| pod.spec.as_ref()?.node_name.as_ref()) {
        ctx.own_worker.get_or_init(|| WorkerName::new(worker));
    }
    let workers = ctx.workers();
    let Some(standby) = standby_to_move(&ctx.instance, &pods, workers.iter().map(AsRef::as_ref)) else {
        return Ok(false);
    };
    tracing::info!(pod = standby.name_any(), "moving the standby off the leader's worker");
    delete_own_pod(&api, standby).await?;
    Ok(true)
}

/// Deletes one of the operator's Pods, but not a later Pod with the same name.
pub(super) async fn delete_own_pod(api: &Api<Pod>, pod: &Pod) -> kube::Result<()> {
    let same_uid = Preconditions { uid: pod.uid(), resource_version: None };
    api.delete(&pod.name_any(), &DeleteParams::default().preconditions(same_uid)).await.map(drop)
}
