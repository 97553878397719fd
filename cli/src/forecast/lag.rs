//! Forecasts how a lagging replica delays a change. Does no I/O.

use valkey_cluster_core::api::{StatusReason, ValkeyCluster};

/// Returns a note for a change that needs replicas in sync, if the status reports one that lags.
pub(super) fn delay_note(cluster: &ValkeyCluster) -> Option<String> {
    let mut delayed = cluster.status.as_ref()?.refused.iter();
    delayed.any(|step| step.reason == StatusReason::ReplicaLagging.as_str()).then(|| {
        "a replica is lagging: planned failovers and slot migrations wait until it has caught up or been \
         replaced, and its shard counts against spec.maxDisruptedShards"
            .to_owned()
    })
}
