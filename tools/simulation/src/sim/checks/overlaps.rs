//! Checks that planned operations do not overlap: shard disruptions, planned failovers and replica
//! removals.
//!
//! The checks use the actual state when a step takes effect, rather than the observed state. A reconcile pass
//! that planned from an outdated snapshot of the cluster is exempt, but the operations that it starts count
//! against later passes.

use std::collections::BTreeSet;

use valkey_cluster_operator::model::valkey_config::MANUAL_FAILOVER_TIMEOUT_MS;
use valkey_cluster_operator::model::{DataLayout, NodeId, Phase, PodName, PodUid, Reason, Shard};
use valkey_cluster_operator::plan::members::prestart::MAX_PRESTARTED;

use crate::sim::kubernetes::PodObject;
use crate::sim::state::checks::{InFlightFailover, StepContext};
use crate::sim::ticks;
use crate::sim::valkey::Node;
use crate::sim::world::World;

/// Whether the operator has marked this node for removal, and it owns no slots.
fn is_retired(node: &Node) -> bool {
    node.is_retiring() && node.slots.is_empty()
}

impl World {
    /// Checks the disruption budget (`spec.maxDisruptedShards`) when a replacement is created, a prestarted Pod joins,
    /// or a healthy shard fails over.
    ///
    /// Every shard for which `is_impaired` holds counts against the budget, whatever the cause, unless it has
    /// two primaries or has given away all its slots. During a drain, shards that are only waiting for capacity
    /// do not count either. The check is skipped if this shard was already impaired, or if the operator cannot
    /// reach all its copies.
    pub(crate) fn check_disruption(&mut self, shard: Shard) {
        let Some(StepContext { has_current_snapshot: true, why, .. }) = self.checks.operations.current_step
        else {
            return;
        };
        if !why.is_planned_replacement() || self.is_impaired(shard) || self.is_partly_hidden(shard) {
            return;
        }
        let serving_shards =
            self.resource.shards_with_slots.iter().copied().filter(|s| self.resource.desired.wants(*s));
        let is_exempt = |s: Shard| {
            let is_waiting = why == Reason::Evacuate && self.waits_for_capacity(s);
            is_waiting || self.has_two_primaries(s) || self.has_migrated_all_slots(s)
        };
        let uses_budget = |s: &Shard| self.is_impaired(*s) && !is_exempt(*s);
        let disrupted: BTreeSet<Shard> = serving_shards.filter(uses_budget).collect();
        let budget = usize::from(self.resource.desired.max_disrupted_shards);
        if disrupted.len() >= budget && !self.are_keys_purged() {
            let why =
                format!("shard {shard} is disrupted ({why:?}) beside {disrupted:?}, and {budget} may be");
            self.checks.record_violation(self.now, why);
        }
    }

    /// Checks that a replacement Pod is prestarted only while no shard lacks a member, and within the limit on surge
    /// Pods.
    pub(crate) fn check_prestart(&mut self, name: &PodName) {
        let Some(StepContext { has_current_snapshot: true, .. }) = self.checks.operations.current_step else {
            return;
        };
        let desired = &self.resource.desired;
        let prestarted = self.kube.pods.values().filter(|o| self.is_prestarted(o)).count();
        let replacing = desired.shards().filter(|s| self.unretired_count(*s) > desired.copies()).count();
        let why = if let Some(shard) =
            desired.shards().find(|s| self.active_members(*s).len() < desired.copies())
        {
            format!("{name} is prestarted while shard {shard} lacks a member")
        } else if prestarted + replacing >= usize::from(desired.max_disrupted_shards) + MAX_PRESTARTED {
            format!("{name} is prestarted beside {prestarted} others and {replacing} replacements")
        } else {
            return;
        };
        self.checks.record_violation(self.now, why);
    }

    /// Checks that a prestarted Pod joins only as the single replacement of its shard, and within
    /// the disruption budget.
    pub(crate) fn check_prestarted_join(&mut self, name: &PodName) {
        let Some(StepContext { has_current_snapshot: true, why, .. }) = self.checks.operations.current_step
        else {
            return;
        };
        let Some(shard) = self.kube.pods.get(name).filter(|o| self.is_prestarted(o)).map(|o| o.pod.shard)
        else {
            return;
        };
        // Skip members that the operator cannot reach, since a repair has already replaced them.
        let is_reachable =
            |n: &&Node| !n.is_blocked() && self.reachable_node(n.ip).is_some_and(|other| other.id == n.id);
        let reachable = self.active_members(shard).into_iter().flatten().filter(is_reachable);
        let is_extra_replacement =
            reachable.filter(|n| !is_retired(n)).count() > self.resource.desired.copies();
        if why != Reason::Upgrade || is_extra_replacement {
            self.checks.record_violation(self.now, format!("{name} joins before its turn ({why:?})"));
        }
        self.check_disruption(shard);
    }

    /// Whether this is a prestarted Pod that is still waiting for its turn: it is not terminating, and does
    /// not have replication enabled yet.
    fn is_prestarted(&self, o: &PodObject) -> bool {
        let is_waiting = match o.pod.phase {
            Phase::Pending => true,
            Phase::Running => {
                // The operator has never set the readiness gate of a Pod that is still waiting.
                o.pod.gate.is_none() && self.process(&o.pod.name).is_none_or(|n| !n.replication_enabled)
            }
            Phase::Finished { .. } => false,
        };
        o.pod.placement.prestarted && !o.is_leaving() && is_waiting
    }

    /// Counts the members that are not stopping, waiting for their turn to join, or marked for removal.
    fn unretired_count(&self, shard: Shard) -> usize {
        self.active_members(shard).into_iter().filter(|n| !n.is_some_and(is_retired)).count()
    }

    /// Whether the shard has no active primary, too few in-sync replicas, or the wrong number of active
    /// members.
    fn is_impaired(&self, shard: Shard) -> bool {
        let desired = &self.resource.desired;
        let has_primary = self.active_members(shard).into_iter().flatten().any(Node::owns_slots);
        let synced = self.in_sync(shard, None);
        let synced = synced.iter().filter(|id| !self.valkey.nodes[*id].is_retiring()).count();
        !has_primary
            || synced < usize::from(desired.replicas)
            || self.unretired_count(shard) != desired.copies()
    }

    /// Whether any of the shard's members is on a worker that only the operator cannot reach.
    fn is_partly_hidden(&self, shard: Shard) -> bool {
        let mut workers =
            self.kube.pods.values().filter(|o| o.pod.shard == shard).filter_map(|o| o.pod.worker.as_ref());
        workers.any(|worker| self.is_worker_hidden(worker))
    }

    /// Whether all of the shard's slots have moved to other shards. The status only reflects this after
    /// the next pass.
    fn has_migrated_all_slots(&self, shard: Shard) -> bool {
        let pods = self.kube.pods.values();
        let owning_shards =
            pods.filter(|o| self.process(&o.pod.name).is_some_and(Node::owns_slots)).map(|o| o.pod.shard);
        self.unowned_slots().is_empty() && !owning_shards.into_iter().any(|s| s == shard)
    }

    /// Whether two members own slots, so that the primary may change at any moment.
    fn has_two_primaries(&self, shard: Shard) -> bool {
        let pods = self.kube.pods.values().filter(|o| o.pod.shard == shard);
        pods.filter(|o| self.process(&o.pod.name).is_some_and(|n| !n.slots.is_empty())).count() > 1
    }

    /// Returns the node of each active member, meaning neither stopping nor prestarted. The entry is
    /// `None` if the server has not started.
    fn active_members(&self, shard: Shard) -> Vec<Option<&Node>> {
        let pods = self.kube.pods.values().filter(|o| o.pod.shard == shard && !o.is_leaving());
        let active =
            pods.filter(|o| !matches!(o.pod.phase, Phase::Finished { .. }) && !self.is_prestarted(o));
        active.map(|o| self.process(&o.pod.name)).collect()
    }

    /// Whether the shard is fully replicated and its replacement Pod is unschedulable.
    fn waits_for_capacity(&self, shard: Shard) -> bool {
        let desired = &self.resource.desired;
        let pods = self.kube.pods.values().filter(|o| o.pod.shard == shard && !o.is_leaving());
        self.active_members(shard).len() == desired.copies() + 1
            && self.in_sync(shard, None).len() >= usize::from(desired.replicas)
            && pods.into_iter().any(|o| o.pod.is_unschedulable())
    }

    /// Whether the spec asks to purge the keys on a change, and the status shows that this was done for the
    /// current shard count and Pod revision. There is then no data to protect.
    fn are_keys_purged(&self) -> bool {
        let spec = self.current_spec();
        let desired_layout = DataLayout { shards: spec.shards, revision: Self::revision(&spec) };
        spec.purge && self.resource.shape == Some(desired_layout)
    }

    /// Checks that this operator has no other planned failover in progress, because concurrent elections
    /// compete for votes. Automatic and forced failovers do not count, nor do planned failovers by another
    /// operator, which this operator cannot know about. `granted` means that the new failover won its
    /// election.
    pub(crate) fn check_hand_over_start(&mut self, shard: Shard, granted: bool) {
        let Some(StepContext { operator, .. }) = self.checks.operations.current_step else { return };
        let now = self.now;
        let failovers = &mut self.checks.operations.failovers;
        failovers.retain(|f| f.until > now);
        let other = failovers.iter().find(|f| f.operator == operator).map(|f| f.shard);
        // A planned failover that gets no majority pauses writes until it times out.
        let until = now + if granted { 1 } else { ticks(MANUAL_FAILOVER_TIMEOUT_MS.into()) };
        failovers.push(InFlightFailover { operator, shard, until });
        if let Some(other) = other {
            let why = format!("shard {shard} hands over while the hand-over of shard {other} is under way");
            self.checks.record_violation(now, why);
        }
    }

    /// Checks that a primary has only one retired replica at a time. Stale replicas are exempt. So are unreachable
    /// ones, because their state is unknown and they do not count as in-sync copies.
    pub(crate) fn check_retirement(&mut self, id: &NodeId) {
        let Some(StepContext { has_current_snapshot: true, .. }) = self.checks.operations.current_step else {
            return;
        };
        let Some(shard) =
            self.kube.pods.values().find(|o| o.process.as_ref() == Some(id)).map(|o| o.pod.shard)
        else {
            return;
        };
        let primary = &self.valkey.nodes[id].replica_of;
        let is_other_retiring = |n: &&Node| {
            n.id != *id
                && n.is_retiring()
                && !n.is_marked_stale()
                && n.replica_of == *primary
                && n.slots.is_empty()
                && self.reachable_node(n.ip).is_some_and(|other| other.id == n.id)
        };
        if let Some(other) = self.active_members(shard).into_iter().flatten().find(is_other_retiring) {
            let why = format!("{id} of shard {shard} is retired while {} is on its way out", other.id);
            self.checks.record_violation(self.now, why);
        }
    }

    /// Checks that a pass deletes at most one retired replica per shard. Stale replicas do not count.
    pub(crate) fn check_single_removal(&mut self, uid: &PodUid, shard: Shard) {
        let Some(StepContext { operator, .. }) = self.checks.operations.current_step else { return };
        if self.valkey.nodes.values().any(|n| n.uid == *uid && n.is_marked_stale()) {
            return;
        }
        let removal = (self.now, operator, shard);
        if self.checks.operations.last_removal.replace(removal) == Some(removal) {
            let why = format!("{uid} is the second copy of shard {shard} that is removed at one moment");
            self.checks.record_violation(self.now, why);
        }
    }
}
