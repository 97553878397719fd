//! Checks that a shard's copies eventually converge, that evictions never remove the last copy, and
//! that no stale copy is promoted without a report.
//!
//! A copy is a primary or replica that holds the data. A stale copy can no longer catch up.

use valkey_cluster_operator::model::event::EventNote;
use valkey_cluster_operator::model::{NodeId, NodeStep, Outcome, PodUid, Step, StepResult};

use crate::sim::kubernetes::PodObject;
use crate::sim::operator::Pass;
use crate::sim::state::checks::StaleCopyState;
use crate::sim::valkey::Node;
use crate::sim::world::World;

/// Ticks that a healthy operator may take to notice a change and react.
const REACTION_TICKS: i64 = 30;

impl World {
    /// Returns an error if an in-sync replica's data differs from its primary's. The caller uses `is_exempt`
    /// to skip replicas that are leaving.
    pub(crate) fn diverged_replica(&self, is_exempt: impl Fn(&Node) -> bool) -> Option<String> {
        self.valkey.nodes.values().filter(|n| n.repl.up && !is_exempt(n)).find_map(|replica| {
            let primary = self.valkey.nodes.get(replica.repl.partner.as_ref()?)?;
            let differs = replica.stream.unreplicated_write != primary.stream.unreplicated_write;
            differs.then(|| format!("the copies differ: {} and its primary {}", replica.id, primary.id))
        })
    }

    /// Whether this Pod was evicted more than `REACTION_TICKS` after the most recent fault. If so, stopping
    /// it must not lose data.
    pub(crate) fn is_cleanly_evicted(&self, uid: &PodUid) -> bool {
        self.checks.evicted.get(uid).is_some_and(|at| at - self.checks.last_fault_at > REACTION_TICKS)
    }

    /// Returns the last tick at which a fault or `spec.paused` kept the operator from observing or acting, or
    /// at which something made its earlier decisions outdated.
    fn undisturbed_since(&self) -> i64 {
        self.checks.last_fault_at.max(self.checks.invalidated_at).max(self.checks.paused_at)
    }

    /// Records this tick if a fault is ongoing. Also marks a stale replica as `Known` once the operator has had
    /// `REACTION_TICKS` to detect it, and records when such a replica becomes a primary.
    pub(crate) fn track_copies(&mut self) {
        let valkey = &self.valkey;
        let is_network_healthy = valkey.partitioned.is_empty()
            && valkey.hidden_from_operator.is_empty()
            && valkey.powered_off_ips.is_empty()
            && valkey.one_way_partitions.is_empty()
            && valkey.bad_links.is_empty();
        let is_impaired = !self.has_acting_leader()
            || self.operator_faults.steps_to_reject > 0
            || !is_network_healthy
            || valkey.nodes.values().any(Node::is_blocked);
        if is_impaired {
            self.checks.last_fault_at = self.now;
        }
        if self.resource.desired.paused {
            self.checks.paused_at = self.now;
        }
        if is_impaired || self.resource.desired.paused || self.operator_faults.responses_to_lose > 0 {
            self.checks.rounds.impaired_at = self.now;
        }
        // A rebalancing round may begin while a Pod is still leaving. The cleanup after that Pod is not
        // part of the round, so it counts as a disturbance.
        if self.kube.pods.values().any(PodObject::is_leaving) {
            self.checks.rounds.disturbed_at = self.now;
        }
        let undisturbed_since = self.undisturbed_since();
        let has_primary = |n: &Node| n.replica_of.as_ref().is_some_and(|of| valkey.nodes.contains_key(of));
        for node in valkey.nodes.values() {
            match node.stale_since {
                None => drop(self.checks.stale.remove(&node.id)),
                Some(since)
                    if self.now - since.max(undisturbed_since) > REACTION_TICKS && has_primary(node) =>
                {
                    self.checks.stale.entry(node.id.clone()).or_insert(StaleCopyState::Known);
                }
                Some(_) => {}
            }
            if let Some(state @ StaleCopyState::Known) =
                self.checks.stale.get_mut(&node.id).filter(|_| node.owns_slots())
            {
                *state = StaleCopyState::PrimarySince(self.now);
            }
        }
    }

    /// Returns an error if a stale copy that the operator had time to detect has become a primary, and the
    /// operator has not acknowledged the data loss (`AcceptStale`) within `REACTION_TICKS`.
    pub(crate) fn stale_primary(&self) -> Option<String> {
        let undisturbed_since = self.undisturbed_since();
        let is_late = |state: &StaleCopyState| match state {
            StaleCopyState::PrimarySince(since) => self.now - undisturbed_since.max(*since) > REACTION_TICKS,
            StaleCopyState::Known | StaleCopyState::Accepted => false,
        };
        let owns_slots = |id: &NodeId| self.valkey.nodes.get(id).is_some_and(Node::owns_slots);
        let (id, _) = self.checks.stale.iter().find(|(id, state)| is_late(state) && owns_slots(id))?;
        Some(format!("the stale copy {id} leads, and no loss is reported"))
    }

    /// Returns an error if this pass accepted a stale primary without emitting a Warning event.
    pub(crate) fn unreported_loss(pass: &Pass, events: &[EventNote]) -> Option<String> {
        pass.results.iter().find_map(|StepResult { proposal, outcome }| {
            let (Step::Node(NodeStep::AcceptStale { on }), Outcome::Done) = (&proposal.step, outcome) else {
                return None;
            };
            let warns = |e: &EventNote| e.warning && e.pod.as_ref().is_some_and(|(pod, _)| *pod == on.pod);
            (!events.iter().any(warns))
                .then(|| format!("the stale copy {} is accepted without a warning", on.node))
        })
    }
}
