//! Decides when a simulated operator reconciles.
//!
//! Most runs reconcile at least once a second, which exercises the planner more. With the real schedule, a pass is
//! only due after the operator's own requeue delay, or when a watch or a node monitor would trigger it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;

use valkey_cluster_operator::controller::requeue::{PassEnd, requeue_delay};
use valkey_cluster_operator::model::failover_settings::FailoverMode;
use valkey_cluster_operator::model::fence::WriteCondition;
use valkey_cluster_operator::model::{Plan, Snapshot, StepResult};

use super::processes::POLL_INTERVAL_MS;
use crate::sim::state::operator::Operator;
use crate::sim::state::process::Process;
use crate::sim::valkey::Entry;
use crate::sim::world::World;
use crate::sim::{IDLE_TICKS, ticks};

/// The least number of ticks between two passes.
const BUSY_TICKS: i64 = 2;

impl World {
    /// Returns the ticks until the next pass, if nothing triggers it earlier.
    pub(super) fn ticks_to_next_pass(
        &self,
        operator: &mut Operator,
        snapshot: &Snapshot,
        plan: &Plan,
        results: &[StepResult],
    ) -> i64 {
        if !self.has_real_schedule {
            return if plan.quiet() { IDLE_TICKS } else { BUSY_TICKS };
        }
        let (waits, repeats) = &mut operator.repeated_waits;
        *repeats = if *waits == plan.waiting { *repeats + 1 } else { 0 };
        waits.clone_from(&plan.waiting);
        let end = PassEnd {
            history: &operator.history.observations,
            status: self.resource.status.as_ref(),
            repeats: *repeats,
            is_status_deferred: false,
            has_repairable_functions: false,
            cluster_count: 1,
        };
        let delay_ms = requeue_delay(snapshot, plan, results, end).as_millis();
        ticks(delay_ms.try_into().expect("the delay should be short")).max(BUSY_TICKS)
    }

    /// With the real schedule, makes a pass due if a watch or a node monitor has seen a change.
    pub(crate) fn wake_on_triggers(&mut self) {
        if !self.has_real_schedule {
            return;
        }
        for index in 0..self.operators.len() {
            let triggers = self.triggers_of(&self.processes[index]);
            let operator = &mut self.operators[index];
            if std::mem::replace(&mut operator.triggers, triggers) != triggers {
                operator.next_pass = operator.next_pass.min(self.now + 1);
            }
        }
    }

    fn triggers_of(&self, process: &Process) -> u64 {
        let state = &mut DefaultHasher::new();
        let (resource, transfers) = (&self.resource, &self.transfers);
        (resource.desired.generation, &resource.refill, &resource.accept_loss).hash(state);
        (&transfers.request, &transfers.rewind, transfers.key_secret_version).hash(state);
        discriminant(&self.leadership_of(process)).hash(state);
        for pod in self.kube.pods.values().map(|object| &object.pod) {
            (pod.uid.as_str(), discriminant(&pod.phase), pod.terminating, pod.gate, pod.role_label)
                .hash(state);
            (pod.worker.is_some(), pod.problem.is_some()).hash(state);
        }
        for pod in transfers.pods.all() {
            (pod.uid.as_str(), discriminant(&pod.state), pod.terminating).hash(state);
        }
        for object in self.kube.workers.values() {
            (object.is_schedulable(), object.worker.unreachable_since.is_some()).hash(state);
        }
        for node in self.valkey.nodes.values().filter(|node| self.can_query(process, node)) {
            let awaits_fork = node.repl.waits_since.is_some();
            (node.id.as_str(), node.replica_of.is_some(), node.repl.up, awaits_fork).hash(state);
            let needed_replicas =
                WriteCondition::in_settings(&node.config).map(|condition| condition.replicas);
            // A monitor sees that `CONFIG SET` was called.
            node.ping_interval_ms().hash(state);
            (node.fork.is_some(), needed_replicas > Some(0), node.lacks_replicas(self.now)).hash(state);
        }
        self.last_poll_with_lost_peer(process).hash(state);
        state.finish()
    }

    /// With `Safe`, returns the tick of the monitors' last poll if a primary had lost a peer by the poll before it.
    fn last_poll_with_lost_peer(&self, process: &Process) -> Option<i64> {
        let polled_at = self.now - self.now % ticks(POLL_INTERVAL_MS);
        let is_lost =
            |peer: &Entry| peer.ping_sent_at.is_some_and(|at| at <= polled_at - ticks(POLL_INTERVAL_MS));
        let mut primaries = self
            .valkey
            .nodes
            .values()
            .filter(|node| node.replica_of.is_none() && self.can_query(process, node));
        let is_safe = self.resource.desired.failover.mode == FailoverMode::Safe;
        (is_safe && primaries.any(|node| node.peers.values().any(is_lost))).then_some(polled_at)
    }
}
