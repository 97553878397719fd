//! What a restore, a refill or an import means for a change. The Pod that loads the data chooses the
//! slot layout, so only that Pod knows whether the data fits. Pure.

use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::model::Desired;

use super::Forecast;

const CLOSED: &str = "clients are refused until the data of spec.restore is loaded";
const UNREAD: &str = "whether the data of spec.restore can be read, and whether it fits in some slot layout";
const NEW_LAYOUT: &str = "shards are waiting for their data: their slot layout is chosen by its size, \
                          so other slots may move, or only after the shards are open";
const UNLOADED: &str = "whether the data that is not loaded yet fits";
const IGNORED: &str = "spec.restore has no effect: it counts only when a cluster is created";

/// Adds what `spec.restore` means for a new cluster.
pub(super) fn add_to_creation(cost: &mut Forecast, after: &Desired) {
    if after.restore.is_some() {
        cost.notes.push(CLOSED.to_owned());
        cost.unchecked.push(UNREAD.to_owned());
    }
}

/// Adds what closed shards, or a `spec.restore` that comes too late, mean for a change of `old`.
pub(super) fn add_to_change(cost: &mut Forecast, old: &ValkeyCluster, (before, after): (&Desired, &Desired)) {
    let Some(status) = &old.status else { return };
    if status.restore.is_some() && before.shards != after.shards {
        // Closed shards do not have their data yet, so their sizes say nothing.
        cost.bytes = None;
        cost.notes.push(NEW_LAYOUT.to_owned());
        cost.unchecked.push(UNLOADED.to_owned());
    }
    if status.formed && status.restore.is_none() && before.restore.is_none() && after.restore.is_some() {
        cost.notes.push(IGNORED.to_owned());
    }
}
