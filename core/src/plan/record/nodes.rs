//! Maintains `status.nodes`. Once a Pod is gone, only this record tells a new operator process which worker its node
//! ran on, and thus whether a deleted Node proves it dead.

use std::collections::BTreeMap;

use crate::api::status::NodeRecord;
use crate::model::worker::NodeLocation;
use crate::model::{NodeId, Shard, WorkerName};
use crate::view::ClusterView;

/// The most nodes that are recorded. They take up to 350 KiB of etcd's 1.5 MiB object limit.
const MAX_RECORDED_NODES: usize = 1_000;

/// Returns the responding members, and the recorded nodes that may still matter.
pub(super) fn node_records(v: &ClusterView<'_>) -> Vec<NodeRecord> {
    let mut nodes = v.snapshot.recorded.nodes.clone();
    // While a slot owner is missing, so is its peer list, which may be the only one that has a node.
    if v.owned_slots().is_all() {
        nodes.retain(|id, location| may_still_run(v, id, location));
    }
    for (member, node) in v.responding() {
        if let Some((ip, worker)) = member.pod.ip.zip(member.pod.worker.clone()) {
            nodes.insert(node.id.clone(), NodeLocation { shard: member.pod.shard, ip, worker });
        }
    }
    if nodes.len() > MAX_RECORDED_NODES {
        return Vec::new();
    }
    let record = |(id, location): (NodeId, NodeLocation)| NodeRecord {
        node: id.to_string(),
        shard: location.shard.0.into(),
        ip: location.ip.to_string(),
        worker: location.worker.to_string(),
    };
    nodes.into_iter().map(record).collect()
}

fn may_still_run(v: &ClusterView<'_>, id: &NodeId, location: &NodeLocation) -> bool {
    v.listed_ids_without_reply().contains(id)
        || v.snapshot.history.safety.departed.contains_key(id)
        || v.members_at(location.ip).iter().any(|member| member.node().is_none())
}

/// Parses `status.nodes`, skipping invalid entries left by manual edits.
pub(super) fn recorded_nodes(records: &[NodeRecord]) -> BTreeMap<NodeId, NodeLocation> {
    let parse = |record: &NodeRecord| {
        let (shard, ip) = (Shard(record.shard.try_into().ok()?), record.ip.parse().ok()?);
        Some((NodeId::new(&record.node), NodeLocation { shard, ip, worker: WorkerName::new(&record.worker) }))
    };
    records.iter().filter_map(parse).collect()
}
