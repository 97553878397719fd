//! Checks network partitions, with clients writing on both sides. Split brain must be brief, every loss
//! must be reported, and fences must never block writes in a healthy cluster.
//!
//! `Fast` and `Safe` are the failover modes. To give up on a node is to treat it as dead after it has been unreachable
//! for as long as the spec allows.

use valkey_cluster_operator::api::StatusReason;
use valkey_cluster_operator::model::failover_settings::FailoverMode;
use valkey_cluster_operator::model::fence::LAST_WAIT_MS;
use valkey_cluster_operator::model::history::UNREACHABLE;
use valkey_cluster_operator::model::step::{FailoverBasis, StopEvidence};
use valkey_cluster_operator::model::{MigrationState, NodeId, Slots};

use crate::sim::clients::written_slots;
use crate::sim::run::tally;
use crate::sim::state::checks::PartitionedWrite;
use crate::sim::state::operator::Operator;
use crate::sim::valkey::Node;
use crate::sim::world::World;
use crate::sim::{TICK_MS, ticks};

/// Milliseconds for which a fenced primary may accept writes after a `Fast` failover. The simulated
/// operator detects a partition sooner than a real operator can, so this allows the full time that a
/// fence needs to take effect.
const FAST_SPLIT_BRAIN_MS: i64 = 4_000;

/// Milliseconds beyond the node timeout for which two nodes may accept writes for one slot.
const SPLIT_BRAIN_MARGIN_MS: i64 = 2_500;

/// Milliseconds for which `Safe` may reject writes after a replica crashes.
const SAFE_STALL_MS: i64 = 2_000;

/// Milliseconds for which the operator may renew the fences that it planned before a failover.
const ROLE_CHANGE_MS: i64 = 500;

/// Ticks that a healthy operator may take to notice a change and react.
const REACTION_TICKS: i64 = 30;

impl World {
    /// Sends a client write to every partitioned primary that still accepts writes.
    pub(crate) fn write_to_partitioned_primaries(&mut self) {
        if !self.clients.writing || self.valkey.partitioned.is_empty() {
            return;
        }
        let is_partitioned = |n: &&Node| n.cluster == 0 && self.valkey.partitioned.contains(&n.worker);
        let writable =
            self.valkey.nodes.values().filter(is_partitioned).filter(|n| n.accepts_writes(self.now));
        let writable = writable
            .filter_map(|n| Some((n.id.clone(), written_slots().find(|slot| n.slots.contains(*slot))?)));
        let has_journal = self.wants_journal();
        for (id, slot) in writable.collect::<Vec<_>>() {
            let node = self.valkey.get_mut(&id);
            node.record_write();
            // Increment the slot's counter only if there is a backup journal. The journal may confirm the
            // write, and the checks then require it to survive.
            if has_journal && !node.open_slots.contains_key(&slot) {
                *node.data.entry(slot).or_insert(0) += 1;
            }
            let write = PartitionedWrite {
                slot,
                position: node.write_history.end.clone(),
                at: self.now,
                lost_at: None,
                was_visible: false,
            };
            self.checks.partitions.writes.insert(id, write);
            self.clients.acknowledged_writes += 1;
        }
    }

    /// If the operator has replaced this primary without a majority of votes, records the deadline by which it
    /// must reject writes. If nothing reliably stops the primary, tolerates a second owner of its slots
    /// instead.
    pub(crate) fn record_takeover(&mut self, primary: &NodeId, basis: FailoverBasis) {
        let FailoverBasis::WithoutMajority(evidence) = basis else { return };
        self.tally.increment(tally::TAKEOVERS);
        let overlap_ms = match evidence {
            StopEvidence::Fence if self.is_fence_ineffective(primary) => {
                return self.record_unfenced(primary);
            }
            StopEvidence::Fence if self.resource.desired.failover.mode != FailoverMode::Safe => {
                FAST_SPLIT_BRAIN_MS
            }
            StopEvidence::Minority if self.is_presumed_dead_primary_running() => {
                return self.record_unfenced(primary);
            }
            StopEvidence::Fence | StopEvidence::Minority => 0,
            StopEvidence::WorkerNotReady => return self.record_unfenced(primary),
        };
        self.checks.partitions.must_refuse_from.insert(primary.clone(), self.now + ticks(overlap_ms));
    }

    /// Whether a known limitation of `Fast` leaves this primary unfenced:
    ///
    /// * An operator process exited, which closed the connection that kept the fence armed. The operator
    ///   sees an armed fence only as a blocked client, and mistook an unrelated blocked client for it.
    ///
    /// * The fence could not be renewed at `maxclients`, and stays disarmed.
    ///
    /// * The fence resets itself after a timeout, and was last renewed before the operator had reacted to its promotion
    ///   of a node that is now out of contact. That can give this primary's side a majority of the primaries.
    ///
    /// * A primary presumed dead is still running, so the isolated side has a majority and the standby
    ///   operator there resets that side's fences.
    fn is_fence_ineffective(&self, primary: &NodeId) -> bool {
        if self.resource.desired.failover.mode == FailoverMode::Safe {
            return false;
        }
        if self.is_presumed_dead_primary_running() {
            return true;
        }
        let Some(armed) = self.processes.iter().find_map(|process| process.fences.get(primary)) else {
            return self.valkey.has_blocked_clients;
        };
        let was_reset_at_maxclients =
            |node: &Node| node.no_connections_until > armed.renewed_at && node.accepts_writes(self.now);
        if self.valkey.nodes.get(primary).is_some_and(was_reset_at_maxclients) {
            return true;
        }
        let is_new_and_partitioned = |(id, at): (&NodeId, &i64)| {
            *at + ticks(ROLE_CHANGE_MS) >= armed.renewed_at
                && self.valkey.nodes.get(id).is_some_and(|node| self.valkey.is_out_of_contact(node))
        };
        armed.fence.expires_after_ms.is_some()
            && self.checks.guarantees.promoted_at.iter().any(is_new_and_partitioned)
    }

    /// Whether a primary that the operator may give up on is still running, and so can still vote on its
    /// side of the partition.
    fn is_presumed_dead_primary_running(&self) -> bool {
        self.valkey.nodes.values().any(|node| node.owns_slots() && self.may_presume_dead(node))
    }

    /// Whether the spec allows giving up on this node, which requires all copies of its data to be
    /// unreachable.
    pub(crate) fn may_presume_dead(&self, node: &Node) -> bool {
        let is_copy = |other: &&Node| {
            other.lineage == node.lineage && !other.data.is_empty() && other.stale_since.is_none()
        };
        let mut copies = self.valkey.nodes.values().filter(is_copy).chain([node]);
        self.resource.desired.failover.give_up_after_ms.is_some()
            && copies.all(|copy| self.valkey.is_out_of_contact(copy))
    }

    /// Accepts the loss of a given-up node's data.
    pub(crate) fn record_presumed_dead(&mut self, id: &NodeId) {
        let Some(lineage) = self.valkey.nodes.get(id).map(|node| node.lineage) else { return };
        self.record_unfenced(id);
        let copies = self.valkey.nodes.values().filter(|node| node.lineage == lineage);
        self.checks.partitions.presumed_dead.extend(copies.map(|node| node.id.clone()));
        self.clients.accept_losses(&self.valkey, &self.checks.partitions.presumed_dead);
        self.clients.doomed_nodes.extend(self.checks.partitions.presumed_dead.iter().cloned());
    }

    /// Records that `Fast` is replacing a running primary because a firewall rejects connections to it.
    /// If the successor is on the isolated side, any unconfirmed writes that it missed are lost, even
    /// if other replicas have them.
    pub(crate) fn record_firewall_failover(&mut self, primary: &NodeId, successor: &NodeId) {
        self.record_unfenced(primary);
        self.checks.guarantees.unrecorded_successors.insert(successor.clone());
        let successor = &self.valkey.nodes[successor];
        if self.valkey.is_out_of_contact(successor) {
            let copies = self.valkey.nodes.values().filter(|node| node.lineage == successor.lineage);
            let others = copies.map(|node| node.id.clone()).filter(|id| *id != successor.id).collect();
            self.clients.accept_losses(&self.valkey, &others);
        }
    }

    /// Records that a primary is being replaced although it may keep accepting writes, as the spec
    /// allows. Both sides can then have a majority, and elect their replicas of the other divided shards.
    pub(crate) fn record_unfenced(&mut self, primary: &NodeId) {
        let Some(mut slots) = self.valkey.nodes.get(primary).map(|node| node.slots.clone()) else { return };
        for owner in self.valkey.nodes.values().filter(|node| node.owns_slots()) {
            let mut copies = self.valkey.nodes.values().filter(|node| node.lineage == owner.lineage);
            if copies.any(|copy| !self.valkey.responds_to(owner, Some(&copy.worker))) {
                slots = slots.or(&owner.slots);
            }
        }
        self.checks.partitions.unfenced_slots = self.checks.partitions.unfenced_slots.or(&slots);
    }

    /// If a Pod is deleted during formation, before it is Ready, its node may still accept writes. This
    /// tolerates a second owner for those of `slots` that the node had been assigned.
    pub(crate) fn record_formation_restart(&mut self, slots: &Slots) {
        let deleted =
            self.kube.pods.values().filter(|object| object.pod.terminating && object.pod.gate != Some(true));
        for node in deleted.filter_map(|object| self.valkey.nodes.get(object.process.as_ref()?)) {
            self.checks.partitions.unfenced_slots =
                self.checks.partitions.unfenced_slots.or(&node.slots.and(slots));
        }
    }

    /// Returns the first violation of the network partition guarantees.
    pub(crate) fn partition_violation(&mut self) -> Option<String> {
        self.end_unfenced_exemption();
        self.unfenced_primary()
            .or_else(|| self.prolonged_split_brain())
            .or_else(|| self.unreported_partition_losses())
            .or_else(|| self.needless_fence())
            .or_else(|| self.needless_outage())
    }

    /// Whether a worker is partitioned, or two are separated.
    fn is_network_divided(&self) -> bool {
        !self.valkey.partitioned.is_empty() || !self.valkey.bad_links.separated.is_empty()
    }

    /// Once the partition has healed, stops tolerating a second owner for each slot that no longer has one.
    fn end_unfenced_exemption(&mut self) {
        if self.checks.partitions.unfenced_slots.is_empty() || self.is_network_divided() {
            return;
        }
        let contested = contested_slots(self.valkey.nodes.values());
        self.checks.partitions.unfenced_slots = self.checks.partitions.unfenced_slots.and(&contested);
    }

    /// Returns an error if a primary that was replaced without a majority still accepts writes after its
    /// deadline.
    fn unfenced_primary(&mut self) -> Option<String> {
        let (valkey, now) = (&self.valkey, self.now);
        let replaced = &mut self.checks.partitions.must_refuse_from;
        replaced.retain(|id, _| {
            valkey.nodes.get(id).is_some_and(|node| node.owns_slots() && valkey.is_out_of_contact(node))
        });
        // A fence cannot trip while a script is blocking the node.
        for (_, deadline) in replaced.iter_mut().filter(|(id, _)| valkey.nodes[*id].is_blocked()) {
            *deadline = (*deadline).max(now + 1 + ticks(LAST_WAIT_MS.cast_signed()));
        }
        let (id, _) = replaced
            .iter()
            .find(|(id, deadline)| now >= **deadline && valkey.nodes[*id].accepts_writes(now))?;
        Some(format!("{id} was replaced without a majority, and still accepts writes"))
    }

    /// Returns an error if, during a partition, two nodes accept writes for one slot for longer than the node
    /// timeout plus `SPLIT_BRAIN_MARGIN_MS`. Skips the slots of primaries that were replaced without a fence.
    fn prolonged_split_brain(&mut self) -> Option<String> {
        let contested = if self.is_network_divided() {
            contested_slots(self.valkey.nodes.values().filter(|n| n.accepts_writes(self.now)))
        } else {
            Slots::none()
        };
        let partitions = &mut self.checks.partitions;
        let contested = contested.minus(&partitions.unfenced_slots);
        if contested.is_empty() {
            partitions.overlap_since = None;
            return None;
        }
        let lasted_ms = (self.now - *partitions.overlap_since.get_or_insert(self.now)) * TICK_MS;
        (lasted_ms > i64::from(self.current_spec().node_timeout_ms()) + SPLIT_BRAIN_MARGIN_MS)
            .then(|| format!("two nodes have accepted writes for slots {contested} for {lasted_ms} ms"))
    }

    /// Returns an error if a primary lost writes on rejoining the cluster, and the status does not
    /// report the loss although the operator has had time to detect it.
    fn unreported_partition_losses(&mut self) -> Option<String> {
        let reaction_ticks = self.ticks_to_report_loss();
        for (id, mut write) in std::mem::take(&mut self.checks.partitions.writes) {
            if write.lost_at.is_none() {
                let Some(node) = self.valkey.nodes.get(&id) else { continue };
                let owners =
                    self.valkey.nodes.values().filter(|n| n.cluster == 0 && n.slots.contains(write.slot));
                let owner = owners.max_by_key(|n| n.epoch).filter(|n| !self.valkey.is_out_of_contact(n));
                match owner {
                    _ if self.valkey.is_out_of_contact(node) => {}
                    Some(owner) if owner.has_written_up_to(&write.position) => continue,
                    Some(owner) if self.has_migrated(&write, &id, &owner.id) => continue,
                    Some(_) => {
                        self.tally.increment(tally::PARTITION_LOSSES);
                        write.lost_at = Some(self.now);
                    }
                    None => {}
                }
            }
            // The node may be partitioned again before an operator reaches it.
            if self.valkey.nodes.get(&id).is_some_and(|node| self.valkey.is_out_of_contact(node)) {
                write.lost_at = write.lost_at.map(|_| self.now);
            }
            if let Some(lost_at) = write.lost_at {
                if self.reports_loss_of(&id, &write) || self.was_loss_undetectable(&id, lost_at) {
                    continue;
                }
                write.was_visible |=
                    self.valkey.nodes.get(&id).is_some_and(|node| !self.is_out_of_sight(node));
                if write.was_visible
                    && self.now - lost_at.max(self.checks.partitions.impaired_at) > reaction_ticks
                {
                    return Some(format!(
                        "{id} has returned with lost writes to slot {}, and no loss is reported after {:?}",
                        write.slot,
                        self.resource.status.as_ref().and_then(|status| status.last_loss.as_ref())
                    ));
                }
            }
            self.checks.partitions.writes.insert(id, write);
        }
        None
    }

    /// Whether a slot migration between these nodes took the write along.
    fn has_migrated(&self, write: &PartitionedWrite, from: &NodeId, to: &NodeId) -> bool {
        self.valkey.migrations.iter().any(|job| {
            (&job.source, &job.target) == (from, to)
                && job.slots.contains(write.slot)
                && job.state == MigrationState::Done
                && job.state_changed_at >= write.at
        })
    }

    /// Whether the leader is separated from a node that all nodes on other workers have forgotten.
    fn is_out_of_sight(&self, node: &Node) -> bool {
        let mut leaders = self.processes.iter().filter(|process| !process.is_standby);
        let mut others = self.valkey.nodes.values().filter(|other| other.worker != node.worker);
        leaders.any(|leader| self.is_separated_from(leader, &node.worker))
            && others.all(|other| !other.peers.contains_key(&node.id))
    }

    /// Returns how long the leader may take to report a returning primary's lost writes. If it is separated from a
    /// worker, it first waits for the chance to compare.
    fn ticks_to_report_loss(&mut self) -> i64 {
        let mut leaders = self.processes.iter().filter(|process| !process.is_standby);
        if leaders.any(|leader| self.kube.workers.keys().any(|worker| self.is_separated_from(leader, worker)))
        {
            self.checks.partitions.leader_separated_at = Some(self.now);
        }
        let is_waiting =
            self.checks.partitions.leader_separated_at.is_some_and(|at| self.now - at <= REACTION_TICKS);
        REACTION_TICKS
            + if is_waiting { ticks(UNREACHABLE.as_millis().try_into().unwrap_or(i64::MAX)) } else { 0 }
    }

    /// Whether the status reports the loss of this node's write. The report that its shard was given up covers all its
    /// writes, also later ones.
    fn reports_loss_of(&self, id: &NodeId, write: &PartitionedWrite) -> bool {
        let last_loss = self.resource.status.as_ref().and_then(|status| status.last_loss.as_ref());
        last_loss.is_some_and(|loss| {
            let is_later = loss.time.0.as_second() >= write.at * TICK_MS / 1000;
            let was_given_up = loss.reason == StatusReason::ShardLost.as_str()
                && self.checks.partitions.presumed_dead.contains(id);
            (is_later || was_given_up)
                && loss.slots.parse().is_ok_and(|slots: Slots| slots.contains(write.slot))
        })
    }

    /// Whether the operator may have been unable to detect this former primary's lost writes: the node exited
    /// right after rejoining, or the leader that saw it go unreachable exited.
    /// Standbys do not count, since they do not write the status.
    fn was_loss_undetectable(&self, id: &NodeId, lost_at: i64) -> bool {
        let partitions = &self.checks.partitions;
        let has_exited = !self.valkey.nodes.contains_key(id)
            && self.now - lost_at.max(partitions.impaired_at) <= ticks(1000);
        let knows_of_loss = |operator: &Operator| {
            let losses = &operator.history.observations.losses;
            losses.absent.contains_key(id) || !losses.recent_losses.is_empty()
        };
        let operators = self.operators.iter().zip(&self.processes);
        let mut leaders = operators.filter(|(_, process)| !process.is_standby && self.has_power(process));
        let has_lost_process =
            partitions.restarted_at > 0 || !self.processes.iter().all(|p| self.has_power(p));
        let is_forgotten = has_lost_process && !leaders.any(|(operator, _)| knows_of_loss(operator));
        has_exited || is_forgotten
    }

    /// Returns an error if a fence stops a primary although the operator and the network are healthy.
    fn needless_fence(&mut self) -> Option<String> {
        let (valkey, faults) = (&self.valkey, &self.operator_faults);
        let is_network_healthy = valkey.partitioned.is_empty()
            && valkey.hidden_from_operator.is_empty()
            && valkey.powered_off_ips.is_empty();
        let has_faults = faults.steps_to_reject + faults.responses_to_lose + faults.slow_passes > 0
            || faults.stale.is_some()
            || faults.stale_pods.is_some();
        let is_backing_off =
            self.operators.iter().any(|o| o.backoff_until.is_some_and(|until| self.now < until));
        let has_busy_node =
            valkey.nodes.values().any(|n| n.is_blocked() || self.now < n.no_connections_until);
        if !self.has_acting_leader()
            || !valkey.rejecting.is_empty()
            || has_faults
            || !valkey.hidden_from_operator.is_empty()
            || has_busy_node
        {
            self.checks.partitions.impaired_at = self.now;
        }
        let has_broken_path = !valkey.one_way_partitions.is_empty() || !valkey.bad_links.separated.is_empty();
        if !is_network_healthy || is_backing_off || has_broken_path {
            self.checks.partitions.disturbed_at = self.now;
        }
        let is_safe = self.resource.desired.failover.mode == FailoverMode::Safe;
        // Remember the replicas that may reject writes right after a promotion: those whose primary has exited
        // and, with `Safe`, those that require more replicas than they have.
        let may_be_fenced = |n: &&Node| {
            n.replica_of
                .as_ref()
                .is_some_and(|of| !valkey.nodes.contains_key(of) || (is_safe && n.lacks_replicas(self.now)))
        };
        let fenced = valkey.nodes.values().filter(may_be_fenced);
        self.checks.partitions.fenced_as_replica_at.extend(fenced.map(|n| (n.id.clone(), self.now)));
        let partitions = &self.checks.partitions;
        if self.now - partitions.impaired_at.max(partitions.disturbed_at) <= 2 * REACTION_TICKS {
            return None;
        }
        // With `Safe`, the failure of a replica stalls writes until the operator removes it from the in-sync set.
        let failed_at = self.checks.last_fault_at.max(partitions.grace_expired_at);
        if is_safe && self.now - failed_at <= ticks(SAFE_STALL_MS) {
            return None;
        }
        // Tolerate a just-promoted replica that already had a fence: it rejects writes until it gets a
        // replica of its own or the operator lowers `min-replicas-to-write`.
        let was_recently_fenced = |n: &Node| {
            partitions.fenced_as_replica_at.get(&n.id).is_some_and(|at| self.now - at <= REACTION_TICKS)
        };
        let mut primaries = valkey.nodes.values().filter(|n| n.cluster == 0 && n.owns_slots());
        let stopped = primaries.find(|n| n.lacks_replicas(self.now) && !was_recently_fenced(n))?;
        Some(format!("the fence of {} stops its writes without a reason", stopped.id))
    }
}

/// Returns the slots of the cluster that more than one of these nodes claims.
fn contested_slots<'a>(nodes: impl Iterator<Item = &'a Node>) -> Slots {
    let (mut claimed, mut contested) = (Slots::none(), Slots::none());
    for node in nodes.filter(|node| node.cluster == 0) {
        contested = contested.or(&claimed.and(&node.slots));
        claimed = claimed.or(&node.slots);
    }
    contested
}
