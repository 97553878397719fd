//! Reads the current and desired slot layouts from the status. A *layout* maps each shard to its slots. Does no I/O.

use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::model::Shard;
use valkey_cluster_core::model::balance::{BalanceRecord, Layout};
use valkey_cluster_core::plan::record::recorded_state;

/// Returns the slots that each shard owns.
pub fn slots_by_shard(cluster: &ValkeyCluster) -> Layout {
    let topology = cluster.status.iter().flat_map(|status| &status.topology);
    topology.filter_map(|t| Some((Shard(u16::try_from(t.shard).ok()?), t.slots.parse().ok()?))).collect()
}

/// Returns `status.balance` if `spec.balance` is set. Without that field, the operator ignores the record.
fn active_balance_record(cluster: &ValkeyCluster) -> Option<BalanceRecord> {
    cluster.spec.balance.and_then(|_| recorded_state(cluster.status.as_ref()?).balance)
}

/// Returns the target layout from `status.balance`, if `spec.balance` is set.
pub fn recorded_layout(cluster: &ValkeyCluster) -> Option<Layout> {
    active_balance_record(cluster).map(|record| record.layout)
}

/// Whether a rebalancing round is in progress.
pub fn is_rebalancing(cluster: &ValkeyCluster) -> bool {
    active_balance_record(cluster).is_some_and(|record| record.is_running_round())
}
