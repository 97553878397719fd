//! Shuts down unneeded podless nodes: Valkey processes that are still running after their Pod was
//! deleted.
//!
//! Pods on a lost worker are force-deleted. If the worker comes back, its kubelet gives their servers the
//! full grace period, and their preStop hooks wait for the operator's permission to exit, which it can only
//! give while the Pod object exists.

use crate::model::ids::short_id;
use crate::model::{NodeReport, NodeStep, Plan, Proposal, Reason, Role};
use crate::view::ClusterView;

pub(crate) fn shut_down_podless_nodes(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete || !v.owned_slots().is_all() {
        return plan;
    }
    for (id, observed) in &v.snapshot.valkey.podless_nodes {
        let last_known_ip = v.snapshot.history.safety.departed.get(id).map(|node| node.ip);
        let (Some(node), Some(at)) = (observed.reported(), v.peer_lists().address(id).or(last_known_ip))
        else {
            continue;
        };
        if !is_needed(v, node) {
            let why = format!("node {} has no Pod, and other nodes have its data", short_id(id));
            plan.steps.push(Proposal::new(NodeStep::Shutdown { id: id.clone(), at }, Reason::Repair, why));
        }
    }
    plan
}

/// Whether the node has a newer claim to slots than a member, or is a copy that its shard still needs. A node
/// with an older claim is shut down even if the new owner started empty: that only happens after a user has
/// declared the node dead, and Valkey would delete the keys anyway once the node learns of the new owner.
fn is_needed(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    match &node.role {
        Role::Primary { slots } => {
            v.responding().any(|(_, owner)| owner.slots().overlaps(slots) && owner.epoch <= node.epoch)
        }
        Role::Replica { of, link } => v.by_id(of).is_some_and(|primary| {
            link.in_sync()
                && v.synced_replicas(primary.pod.shard).len() < usize::from(v.snapshot.desired.replicas)
        }),
    }
}
