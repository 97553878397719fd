//! The node timeout that each node should currently use.
//!
//! A low node timeout speeds up gossip. A node uses it only while an empty cluster is forming, or while the node is
//! empty and waiting for its first slots. The regular (final) timeout is restored when the node reports the cluster
//! as ok and, in a new cluster, its peers list its current state (see
//! docs/contribute/design/member-replacement.md). The configuration file has the final value, so the low one is
//! only ever set at runtime. If a `CONFIG SET` is lost, the next pass repeats it.

use std::time::Duration;

use crate::model::NodeReport;
use crate::model::valkey_config::{FORMING_TIMEOUT_LARGE_MS, FORMING_TIMEOUT_MS};
use crate::plan::analysis::{formation, shards};
use crate::view::{ClusterView, Member};

/// If more shards than this are added at once, their primaries do not get the low node timeout.
const MAX_LOW_TIMEOUT_SHARDS: usize = 10;

/// Once the newest Pod is this old, the cluster stops waiting for every node to list its peers' current state.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(30);

/// The facts about the whole cluster that allow a low node timeout.
pub(super) struct NodeTimeouts {
    is_forming: bool,
    has_few_new_shards: bool,
}

impl NodeTimeouts {
    pub(super) fn new(v: &ClusterView<'_>) -> Self {
        let new_shards = v.snapshot.desired.shards().filter(|s| shards::is_new_shard(v, *s));
        Self {
            is_forming: formation::all_nodes_respond(v) && v.responding().all(|(_, n)| n.keys == 0),
            has_few_new_shards: new_shards.count() <= MAX_LOW_TIMEOUT_SHARDS,
        }
    }

    /// Returns this node's timeout, in milliseconds.
    pub(super) fn of(&self, v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> u32 {
        let s = v.snapshot;
        let final_timeout = s.desired.node_timeout_ms();
        let allows_low_timeout =
            self.is_forming || (self.has_few_new_shards && is_new_shard_primary(v, member, node));
        if !allows_low_timeout || (node.state_ok && !peers_have_old_state(v, node)) {
            return final_timeout;
        }
        // In a formed cluster, all other nodes use the final timeout, so the extra pings are negligible.
        let has_few_pings = s.recorded.formation_complete || s.desired.members() <= s.low_timeout_budget;
        final_timeout.min(if has_few_pings { FORMING_TIMEOUT_MS } else { FORMING_TIMEOUT_LARGE_MS })
    }
}

/// Whether the node is the designated primary of a shard that has no slots and is not importing any.
/// The low node timeout is safe there: no data can be lost, and the node has no vote.
fn is_new_shard_primary(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let shard = member.pod.shard;
    shards::is_new_shard(v, shard)
        && shards::is_empty_primary(node)
        && !node.is_moving_slots()
        && shards::primary_or_designated(v, shard).is_some_and(|(m, _)| m.pod.uid == member.pod.uid)
}

/// Whether this node's current state has yet to reach some peers in a new cluster. That takes up to 250
/// ms with the low node timeout, and up to a ping interval with the final timeout.
fn peers_have_old_state(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    let is_cluster_new = || {
        v.all_members()
            .map(|m| m.pod.created)
            .max()
            .is_some_and(|last| v.snapshot.now.duration_since(last) < PROPAGATION_TIMEOUT)
    };
    !v.snapshot.recorded.formation_complete
        && is_cluster_new()
        && !formation::has_final_timeout(v, node)
        && !formation::is_listed_by_all(v, node)
}
