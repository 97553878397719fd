//! Reports replication lag, and writes that the journal has not confirmed.

use super::types::{ReplicaLag, short_list};
use crate::model::Shard;
use crate::model::follower::Standing;
use crate::plan::analysis::journal::is_confirmation_overdue;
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

/// Whether the shard's clients are waiting for a confirmation that is overdue.
pub(super) fn is_waitaof_stalled(v: &ClusterView<'_>, shard: Shard) -> bool {
    let symptoms = &v.snapshot.monitors.symptoms;
    let uses_waitaof =
        v.members(shard).iter().filter_map(|m| symptoms.get(&m.pod.uid)).any(|s| s.uses_waitaof);
    uses_waitaof && is_confirmation_overdue(v.snapshot, &v.lag, shard)
}

/// Returns the `WritesUnconfirmed` message.
pub(super) fn unconfirmed_writes(v: &ClusterView<'_>) -> Option<String> {
    let stalled = v.shards().map(|(shard, _)| shard).filter(|shard| is_waitaof_stalled(v, *shard));
    let shards: Vec<String> = stalled.map(|shard| shard.to_string()).collect();
    (!shards.is_empty()).then(|| format!("WAITAOF is timing out or blocking in shard {}", short_list(shards)))
}
