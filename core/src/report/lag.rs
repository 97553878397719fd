//! Builds the gauges for replication lag.

use super::types::ReplicaLag;
use crate::model::follower::Standing;
use crate::view::ClusterView;

/// Returns the lag of each replica. One that is still catching up after a sync is left out, since that is expected.
pub(super) fn replica_lags(v: &ClusterView<'_>) -> Vec<ReplicaLag> {
    let members = v.all_members().filter(|m| m.is_staying() && m.standing() != Standing::Joining);
    let lags = members.filter_map(|m| {
        let lag = m.progress()?.lag;
        let (shard, pod, worker) = (m.pod.shard, m.pod.name.clone(), m.pod.worker.clone()?);
        Some(ReplicaLag { shard, pod, worker, lag })
    });
    lags.collect()
}

/// Returns the age in seconds of the oldest write that the journal has not confirmed; `None` until it has reported.
pub(super) fn unconfirmed_write_age(v: &ClusterView<'_>) -> Option<i64> {
    let ages = v.lag.shards.values().filter_map(|lag| Some(lag.log.lag(lag.confirmed?, v.snapshot.now).ms));
    ages.max().map(|ms| ms / 1000)
}
