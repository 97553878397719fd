//! Checks that the operator moves no primary to a worker that it has just seen unreachable, unless it has to.

use valkey_cluster_operator::model::{NodeStep, Observed, Proposal, Reason, Snapshot, Step};

use crate::sim::state::operator::Operator;
use crate::sim::world::World;
use crate::sim::{TICK_MS, ticks};

/// Milliseconds for which a worker gets no primary just to even out the spread.
const DISTRUST_MS: i64 = 100_000;

/// Milliseconds for which a worker must have been offline before an observation of that counts. A shorter
/// dropout may pass for a slow reply.
const MIN_OFFLINE_MS: i64 = 1_000;

impl World {
    /// Records the offline workers on which this pass has found a node unreachable that it knew before. A terminating
    /// Pod does not count, because its address also disappears on a healthy worker.
    pub(crate) fn record_unreachable_workers(&self, snapshot: &Snapshot, operator: &mut Operator) {
        for pod in snapshot.kubernetes.pods.values().filter(|pod| !pod.terminating) {
            let Some(worker) = &pod.worker else { continue };
            let offline_since = self.kube.workers.get(worker).and_then(|object| object.offline_since);
            if offline_since.is_some_and(|since| self.now - since >= ticks(MIN_OFFLINE_MS))
                && matches!(snapshot.valkey.nodes.get(&pod.uid), Some(Observed::Unreachable(_)))
                && snapshot.monitors.unacknowledged.contains(&pod.uid)
            {
                operator.saw_unreachable.insert(worker.clone(), self.now);
            }
        }
    }

    /// Checks a step that the operator is about to execute.
    pub(crate) fn check_balancing_target(&mut self, proposal: &Proposal, operator: &Operator) {
        let (Step::Node(NodeStep::HandOver { on, .. }), Reason::SpreadPrimaries) =
            (&proposal.step, proposal.why)
        else {
            return;
        };
        let Some(worker) = self.valkey.nodes.get(&on.node).map(|node| &node.worker) else { return };
        let Some(seen_at) = operator.saw_unreachable.get(worker) else { return };
        let ago_ms = (self.now - seen_at) * TICK_MS;
        if ago_ms < DISTRUST_MS {
            let why =
                format!("a primary is balanced onto {worker}, which was unreachable {} s ago", ago_ms / 1000);
            self.checks.record_violation(self.now, why);
        }
    }
}
