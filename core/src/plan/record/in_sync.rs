//! Converts the [in-sync sets](crate::model::in_sync) to and from `status.inSync`.

use crate::api::convert::{api_count, api_time, moment_of};
use crate::api::in_sync_status::{InSyncNode, InSyncShard, MissingWritesStatus};
use crate::model::in_sync::{InSyncMember, InSyncSet, InSyncSets, MissingWrites};
use crate::model::{NodeId, PodName, Shard};

/// Returns the value of `status.inSync`.
pub fn in_sync_status(sets: &InSyncSets) -> Vec<InSyncShard> {
    let node = |(id, member): (&NodeId, &InSyncMember)| InSyncNode {
        node: id.to_string(),
        pod: member.pod.to_string(),
        ip: member.ip.to_string(),
        min_replicas: (member.fence > 0).then_some(member.fence.into()),
    };
    let missing = |loss: &MissingWrites| MissingWritesStatus {
        since: api_time(loss.since),
        branch: loss.branch.clone(),
        recovery: loss.recovery,
    };
    let entry = |(shard, set): (&Shard, &InSyncSet)| InSyncShard {
        shard: shard.0.into(),
        primary: set.primary.to_string(),
        epoch: api_count(set.epoch),
        since: api_time(set.since),
        members: set.members.iter().map(node).collect(),
        excluded: set.excluded.iter().map(node).collect(),
        successor: set.successor.as_ref().map(NodeId::to_string),
        missing_writes: set.loss.as_ref().map(missing),
    };
    sets.iter().map(entry).collect()
}

/// Parses `status.inSync`, skipping invalid entries left by manual edits.
pub fn recorded_in_sync(status: &[InSyncShard]) -> InSyncSets {
    status
        .iter()
        .filter_map(|entry| Some((Shard(entry.shard.try_into().ok()?), recorded_set(entry))))
        .collect()
}

fn recorded_set(entry: &InSyncShard) -> InSyncSet {
    let member = |node: &InSyncNode| {
        let fence = node.min_replicas.unwrap_or(0).try_into().ok()?;
        Some((
            NodeId::new(&node.node),
            InSyncMember { pod: PodName::new(&node.pod), ip: node.ip.parse().ok()?, fence },
        ))
    };
    let loss = |missing: &MissingWritesStatus| MissingWrites {
        since: moment_of(&missing.since),
        branch: missing.branch.clone(),
        recovery: missing.recovery,
    };
    InSyncSet {
        primary: NodeId::new(&entry.primary),
        epoch: entry.epoch.unsigned_abs(),
        since: moment_of(&entry.since),
        members: entry.members.iter().filter_map(member).collect(),
        excluded: entry.excluded.iter().filter_map(member).collect(),
        successor: entry.successor.as_ref().map(NodeId::new),
        loss: entry.missing_writes.as_ref().map(loss),
    }
}
