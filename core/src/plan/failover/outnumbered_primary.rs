//! Moves the primary role away from a worker that cannot reach a majority of the primaries.
//!
//! Such a primary returns `CLUSTERDOWN`. Valkey replaces it only if that majority has lost it too, which never happens
//! between two halves. A replica that reaches both halves can take over in a planned failover.

use std::time::Duration;

use crate::model::{Plan, Reason};
use crate::plan::analysis::failover_candidates::failover_candidates;
use crate::plan::analysis::quorum::election_quorum;
use crate::plan::steps::hand_over::hand_over_step;
use crate::view::ClusterView;

/// How long a primary must have returned `CLUSTERDOWN`. Links reconnect within that time after an outage.
const DOWN: Duration = Duration::from_secs(5);

pub(crate) fn replace_outnumbered_primaries(v: &ClusterView<'_>) -> Plan {
    let (s, mut plan) = (v.snapshot, Plan::default());
    if !s.recorded.formation_complete {
        return plan;
    }
    for (primary, node) in v.shards().filter_map(|(shard, _)| v.primary(shard)) {
        let down_for = s.history.cluster_down_since.elapsed(&primary.pod.uid, s.now).unwrap_or_default();
        if node.state_ok || down_for < DOWN || v.peer_lists().reached_owners(node) + 1 >= election_quorum(v) {
            continue;
        }
        // Only a replica that reaches a majority is a candidate.
        if let Some(successor) = failover_candidates(v, primary.pod.shard).first() {
            let note = format!("{} cannot reach a majority of the primaries", primary.pod.name_and_worker());
            plan.steps.extend(hand_over_step(v, primary, successor, Reason::Repair, note));
        }
    }
    plan
}
