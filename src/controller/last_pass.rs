//! The final reconciliation before the process exits. It only handles fences.
//!
//! After this process exits, there may be no other operator to reset a tripped [fence](crate::model::fence) before a
//! replica fails.

use std::time::Duration;

use futures::{StreamExt, stream};
use kube::ResourceExt;

use super::log;
use super::reconcile::choose_spec;
use crate::api::ValkeyCluster;
use crate::execute::execute;
use crate::model::failover_settings::FailoverMode;
use crate::model::writes::MIN_REPLICAS;
use crate::model::{FailureBackoff, LeadershipState, NodeStep, Plan, Snapshot, Step};
use crate::observe::observe;
use crate::plan::plan;
use crate::state::context::Ctx;
use crate::valkey::fence::Fences;

/// Maximum number of clusters handled concurrently.
const CONCURRENCY: usize = 32;
/// Total timeout for all clusters: the part of the Pod's grace period left over by the earlier shutdown
/// stages.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Disarms this process's fences so that they cannot trip. Then resets fences that have already tripped, where
/// the planner allows an operator without the Lease to do so. Never resets a fence in `Safe` failover mode.
pub async fn reset_fences(ctx: &Ctx) {
    let clusters = stream::iter(ctx.stores.clusters.state());
    let resets = clusters.for_each_concurrent(CONCURRENCY, async |cluster| {
        Box::pin(reset_cluster_fences(ctx, &cluster)).await;
    });
    if tokio::time::timeout(TIMEOUT, resets).await.is_err() {
        tracing::warn!(timeout = ?TIMEOUT, "not all fences were checked before exiting");
    }
}

async fn reset_cluster_fences(ctx: &Ctx, cluster: &ValkeyCluster) {
    let memory = &mut *ctx.memory.lock_cluster(&cluster.uid().unwrap_or_default()).await;
    // Disarm first, so that no fence trips after the observation.
    memory.connections.fences = Fences::default();
    memory.is_last_pass = true;
    let last = memory.published.last_status(cluster);
    let Ok(spec) = choose_spec(ctx, cluster, &last.status, memory) else { return };
    if spec.failover.mode == FailoverMode::Safe || memory.access().is_none() {
        return;
    }
    let Ok(mut snapshot) = Box::pin(observe(ctx, cluster, &last, spec, memory)).await else { return };
    let resets = plan_resets(&mut snapshot);
    for result in Box::pin(execute(ctx, &snapshot, &resets, memory)).await {
        log::log_result(&result);
    }
}

/// Plans the fence resets. Plans as a standby, since this process no longer renews fences.
pub fn plan_resets(snapshot: &mut Snapshot) -> Plan {
    snapshot.leadership = LeadershipState::Standby;
    let mut steps = plan(snapshot, &FailureBackoff::default()).steps;
    steps.retain(|proposal| match &proposal.step {
        Step::Node(NodeStep::KeepServing { settings, .. }) => settings.contains_key(MIN_REPLICAS),
        _ => false,
    });
    Plan { steps, ..Plan::default() }
}
