//! Lets a standby replace a leader that is cut off from nodes which the standby reaches.
//!
//! The leader lists those nodes on the Lease. The standby then deletes the leader's Pod, so that the leader shuts
//! down in order and releases the Lease, as in a rolling update.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt};

use super::own_pods::delete_own_pod;
use crate::model::reach::COMPARISON_INTERVAL_MS;
use crate::state::context::Ctx;

/// Publishes what this process cannot reach, and replaces a leader that reaches less. Never returns.
pub async fn replace_cut_off_leader(ctx: &Ctx) {
    loop {
        tokio::time::sleep(Duration::from_millis(COMPARISON_INTERVAL_MS)).await;
        let reach = ctx.memory.reach().await;
        if let Some(leader) = ctx.leadership.other_leader()
            && reach.is_better_than_leader(&leader.cut_off)
            && let Err(error) = delete_leader(ctx, &leader.identity).await
        {
            tracing::warn!(%error, "failed to replace a leader that cannot reach some nodes");
        }
        ctx.leadership.publish_cut_off(reach.cut_off);
    }
}

/// Deletes the leader's Pod, if it has one that a controller will replace.
async fn delete_leader(ctx: &Ctx, name: &str) -> kube::Result<()> {
    let api = Api::<Pod>::default_namespaced(ctx.clients.api.clone());
    let Some(pod) = api.get_opt(name).await? else { return Ok(()) };
    if pod.owner_references().is_empty() || pod.metadata.deletion_timestamp.is_some() {
        return Ok(());
    }
    tracing::warn!(
        pod = name,
        "deleting the leader's Pod, because it cannot reach nodes that this Pod reaches"
    );
    delete_own_pod(&api, &pod).await
}
