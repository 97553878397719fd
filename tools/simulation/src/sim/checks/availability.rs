//! Checks that the operator never reduces availability: if Valkey without the operator would serve a slot, and
//! no replica is being promoted in place of its primary, the cluster must serve it.
//!
//! In failover mode `Fast`, the only exception is a tripped fence that no operator process has had a chance
//! to reset. Write stalls in mode `Safe` are checked in `partitions` and `guarantees`.

use valkey_cluster_operator::model::failover_settings::FailoverMode;
use valkey_cluster_operator::model::fence::WriteCondition;
use valkey_cluster_operator::model::{NodeId, Phase};

use crate::sim::valkey::Node;
use crate::sim::world::World;

/// Ticks that an operator process may take to reset a fence. Includes time for the nodes to reconnect
/// after a partition.
const FENCE_RESET_TICKS: i64 = 60;

impl World {
    /// Returns an error if a fence rejects writes although an operator could have reset it.
    pub(crate) fn needless_outage(&mut self) -> Option<String> {
        let previous_ticks = std::mem::take(&mut self.checks.partitions.resettable_for);
        for id in self.tripped_primaries() {
            let node = &self.valkey.nodes[&id];
            let mut ticks = previous_ticks.get(&id).copied().unwrap_or(0);
            if (0..self.processes.len()).any(|process_index| self.can_reset_fence(process_index, node)) {
                ticks += 1;
            } else if ticks <= FENCE_RESET_TICKS {
                ticks = 0;
            }
            let would_serve = node.state_ok && !node.is_blocked();
            if ticks > FENCE_RESET_TICKS && would_serve && node.lacks_replicas(self.now) {
                return Some(format!(
                    "plain Valkey would serve the slots of {id}, but its fence was not reset"
                ));
            }
            self.checks.partitions.resettable_for.insert(id, ticks);
        }
        None
    }

    /// Checks that an operator process resets every fence that it can before a clean exit. This treats those
    /// fences as if `FENCE_RESET_TICKS` had already passed, so `needless_outage` fails as soon as one that was
    /// left tripped rejects writes.
    pub(crate) fn require_fence_resets_on_exit(&mut self, process_index: usize) {
        for id in self.tripped_primaries() {
            let node = &self.valkey.nodes[&id];
            if self.can_reset_fence(process_index, node)
                && self.sees_all_members_replicating(process_index, node)
                && !node.lacks_replicas(self.now)
            {
                self.checks.partitions.resettable_for.insert(id, FENCE_RESET_TICKS + 1);
            }
        }
    }

    /// Returns the primaries that require more replicas for a write than the spec does. Returns an empty list if
    /// that is intended: in mode `Safe`, or while `status.inSync` still records a higher requirement.
    fn tripped_primaries(&self) -> Vec<NodeId> {
        let sets = self.resource.status.iter().flat_map(|status| &status.in_sync);
        let has_recorded_fences =
            sets.flat_map(|set| &set.members).any(|member| member.min_replicas.is_some());
        if self.resource.desired.failover.mode == FailoverMode::Safe || has_recorded_fences {
            return Vec::new();
        }
        let configured = WriteCondition::from_spec(&self.resource.desired).replicas;
        let is_tripped = |node: &&Node| {
            WriteCondition::in_settings(&node.config).is_some_and(|current| current.replicas > configured)
        };
        let primaries = self.valkey.nodes.values().filter(|node| node.cluster == 0 && node.owns_slots());
        primaries.filter(is_tripped).map(|node| node.id.clone()).collect()
    }

    /// Whether this operator process could safely reset the primary's fence. It must be healthy, know the
    /// primary's Pod and reach its node. Unless the spec disables fences, it must also be able to tell that no
    /// replica is being promoted.
    fn can_reset_fence(&self, process_index: usize, primary: &Node) -> bool {
        let (process, operator, faults) =
            (&self.processes[process_index], &self.operators[process_index], &self.operator_faults);
        let is_impaired = operator.has_empty_caches
            || operator.backoff_until.is_some_and(|until| self.now < until)
            || faults.steps_to_reject + faults.responses_to_lose + faults.slow_passes > 0
            || faults.stale.or(faults.stale_pods).is_some();
        let stale_cache = process.frozen_caches.as_ref().or(self.api_outage.as_ref());
        let is_known = self.kube.by_uid(&primary.uid).is_some_and(|object| {
            stale_cache.is_none_or(|old| {
                old.pods.get(&object.pod.name).is_some_and(|pod| pod.phase == Phase::Running)
            })
        });
        if is_impaired || !is_known || !self.is_running(process) || !self.can_query(process, primary) {
            return false;
        }
        let is_leader = !process.is_standby && process.api_contact_at == self.now;
        let mut owners = self.valkey.nodes.values().filter(|node| node.cluster == 0 && node.owns_slots());
        let is_undisputed = owners.all(|other| {
            other.id == primary.id
                || (!other.slots.overlaps(&primary.slots) && self.can_query(process, other))
        });
        // Only the leader forces failovers, and a primary that reaches a majority is not replaced by election.
        let rules_out_failover = is_leader && is_undisputed && self.valkey.reaches_majority(&primary.id);
        self.resource.desired.failover.mode == FailoverMode::Unfenced
            || rules_out_failover
            || self.sees_all_members_replicating(process_index, primary)
    }

    /// Whether every Pod of the shard has a true readiness gate, and the operator process can see that all
    /// other members, and all replicas in the primary's peer list, are replicating from this primary.
    fn sees_all_members_replicating(&self, process_index: usize, primary: &Node) -> bool {
        let process = &self.processes[process_index];
        let Some(shard) = self.kube.by_uid(&primary.uid).map(|object| object.pod.shard) else { return false };
        let follows = |node: &Node| {
            node.id == primary.id
                || (node.repl.up
                    && node.replica_of.as_ref() == Some(&primary.id)
                    && self.can_query(process, node)
                    && self.valkey.responds_to(node, Some(&primary.worker))
                    && self.valkey.responds_to(primary, Some(&node.worker)))
        };
        let mut members = self.kube.pods.values().filter(|object| object.pod.shard == shard);
        let mut listed =
            primary.peers.iter().filter(|(_, entry)| entry.replica_of.as_ref() == Some(&primary.id));
        members.all(|object| {
            object.pod.gate == Some(true) && self.process(&object.pod.name).is_some_and(follows)
        }) && listed.all(|(id, _)| self.valkey.nodes.get(id).is_some_and(follows))
    }
}
