//! Checks that a shard is not reported as lost while its primary serves, and the operator can know that.

use std::collections::BTreeSet;

use valkey_cluster_operator::api::ValkeyClusterStatus;
use valkey_cluster_operator::api::reasons::StatusReason;
use valkey_cluster_operator::model::Shard;
use valkey_cluster_operator::report::types::Gauges;

use crate::sim::ticks;
use crate::sim::valkey::Node;
use crate::sim::world::World;

/// Milliseconds for which a serving shard may still be reported as lost, while the nodes reconnect.
const MAX_FALSE_LOSS_MS: i64 = 10_000;

impl World {
    /// Returns an error if the status or the metrics keep reporting more shards as lost than may be.
    pub(super) fn falsely_lost_shard(
        &mut self,
        status: &ValkeyClusterStatus,
        gauges: &Gauges,
        has_current_snapshot: bool,
    ) -> Option<String> {
        let since = self.checks.links.wrongly_lost_since.take().unwrap_or(self.now);
        let says_lost = status.reason == StatusReason::PrimaryLost.as_str();
        let reported = gauges.shards["lost"].max(says_lost.into()).unsigned_abs();
        if reported == 0 || !has_current_snapshot {
            return None;
        }
        let shards = self.resource.desired.shards().chain(self.resource.shards_with_slots.iter().copied());
        let doubtful: BTreeSet<Shard> = shards.filter(|shard| !self.is_known_to_serve(*shard)).collect();
        if reported <= doubtful.len() as u64 {
            return None;
        }
        self.checks.links.wrongly_lost_since = Some(since);
        (self.now - since > ticks(MAX_FALSE_LOSS_MS)).then(|| {
            format!("a shard that serves is reported as lost: {}: {}", status.reason, status.message)
        })
    }

    fn is_known_to_serve(&self, shard: Shard) -> bool {
        let pods = self.kube.pods.values().filter(|object| object.pod.shard == shard);
        let mut nodes = pods.filter_map(|object| self.process(&object.pod.name));
        nodes.any(|node| {
            node.accepts_writes(self.now)
                && !self.valkey.is_out_of_contact(node)
                && self.valkey.reaches_majority(&node.id)
                && self.is_vouched_for(node)
        })
    }

    /// Whether the operator can query a primary, one of its connected replicas, or enough other primaries that
    /// reach it to form a majority with it.
    fn is_vouched_for(&self, primary: &Node) -> bool {
        let can_query = |node: &&Node| node.cluster == 0 && self.can_query(self.acting_process(), node);
        let witnesses = || self.valkey.nodes.values().filter(can_query);
        let is_linked = |node: &Node| node.repl.up && node.repl.partner.as_ref() == Some(&primary.id);
        let reaches_primary = |node: &&Node| self.valkey.responds_to(primary, Some(&node.worker));
        let owners = witnesses().filter(|node| node.owns_slots()).filter(reaches_primary).count();
        witnesses().any(|node| node.id == primary.id || is_linked(node))
            || (owners > 0 && owners + 1 > primary.voters() / 2)
    }
}
