//! Simulates elections: a replica whose primary has failed asks the slot owners for votes.

use rand::RngExt as _;
use rand_chacha::ChaCha12Rng;
use valkey_cluster_operator::model::valkey_config::MANUAL_FAILOVER_TIMEOUT_MS;
use valkey_cluster_operator::model::{NodeId, Slots, Version};
use valkey_cluster_operator::resources::system_users::{HAND_OVER_PERMISSION, REPLICATION_USER};

use crate::sim::ticks;
use crate::sim::valkey::{Node, Replication, Valkey};

impl Valkey {
    /// Advances all elections by one tick.
    pub(crate) fn run_elections(&mut self, now: i64, rng: &mut ChaCha12Rng) {
        let ids: Vec<NodeId> = self.nodes.keys().cloned().collect();
        for id in ids {
            if !self.may_start_election(&id, now) {
                self.get_mut(&id).election_at = None;
                continue;
            }
            let rank = i64::try_from(self.rank(&id)).unwrap_or(0);
            let node = self.get_mut(&id);
            match node.election_at {
                None => {
                    let has_short_delay = node.version >= Version::new(9, 0, 0);
                    let delay = if has_short_delay {
                        rng.random_range(60..=130)
                    } else {
                        rng.random_range(500..=1000)
                    };
                    node.election_at = Some(now + ticks(delay + rank * 1000));
                }
                Some(at) if at <= now => self.run_election(&id, now, rng),
                Some(_) => {}
            }
        }
    }

    /// Whether the replica may start an election: its primary has failed and owns slots,
    /// `cluster-replica-no-failover` is off, and its data is not too old.
    fn may_start_election(&self, id: &NodeId, now: i64) -> bool {
        let node = &self.nodes[id];
        let Some(primary) = node.replica_of.as_ref().and_then(|p| node.peers.get(p)) else { return false };
        let data_age = if node.repl.up { 0 } else { now - node.repl.down_since };
        let max_age = ticks(node.timeout_ms() * 10 + 2000);
        let is_eligible =
            !node.is_retiring() && !node.is_blocked() && node.repl.synced && data_age <= max_age;
        primary.failed && !primary.slots.is_empty() && is_eligible
    }

    /// Returns the replica's rank: the number of sibling replicas that start their elections earlier, because
    /// they have more writes, or as many and a lower ID.
    fn rank(&self, id: &NodeId) -> usize {
        let node = &self.nodes[id];
        let write_count = |n: &Node| n.data.values().sum::<u64>();
        self.nodes
            .values()
            .filter(|n| n.replica_of == node.replica_of && n.id != *id && n.repl.synced && !n.is_retiring())
            .filter(|n| {
                write_count(n) > write_count(node) || (write_count(n) == write_count(node) && n.id < *id)
            })
            .count()
    }

    fn run_election(&mut self, id: &NodeId, now: i64, rng: &mut ChaCha12Rng) {
        let node = self.get_mut(id);
        node.current_epoch += 1;
        let (epoch, worker, quorum) = (node.current_epoch, node.worker.clone(), node.voters() / 2 + 1);
        let Some(primary) = node.replica_of.clone() else { return };
        let Some(entry) = node.peers.get(&primary) else { return };
        let (slots, slots_epoch) = (entry.slots.clone(), entry.epoch);
        let electorate: Vec<NodeId> =
            node.peers.iter().filter(|(_, e)| !e.slots.is_empty()).map(|(i, _)| i.clone()).collect();
        let retry_delay = ticks((node.timeout_ms() * 4).max(4000));
        let mut granted = 0;
        for voter in electorate {
            let reachable = self.nodes.get(&voter).is_some_and(|v| self.responds_to(v, Some(&worker)));
            if reachable && self.vote(&voter, id, &primary, epoch, (&slots, slots_epoch), false) {
                granted += 1;
            }
        }
        if granted < quorum {
            self.get_mut(id).election_at = Some(now + retry_delay);
            return;
        }
        self.promote(id, epoch, &slots, now, rng);
        self.get_mut(id).elected_at = Some(now);
    }

    /// Makes a replica the primary of `slots`, with this epoch.
    fn promote(&mut self, id: &NodeId, epoch: u64, slots: &Slots, now: i64, rng: &mut ChaCha12Rng) {
        self.failover_count += 1;
        let node = self.get_mut(id);
        let old = node.replica_of.take();
        node.epoch = epoch;
        node.slots = slots.clone();
        node.repl = Replication {
            synced: node.repl.synced,
            down_since: node.repl.down_since,
            ..Replication::default()
        };
        node.in_flight.batches.clear();
        node.stream.branch(epoch);
        node.branch_history(epoch);
        node.promoted_at = Some(now);
        node.elected_at = None;
        node.election_at = None;
        if let Some(entry) = old.as_ref().and_then(|p| node.peers.get_mut(p)) {
            entry.slots = Slots::none();
        }
        if let Some(old) = &old {
            self.point_to_new_primary(old, id);
            let is_isolated_mid_migration = |o: &&Node| self.is_out_of_contact(o) && !o.open_slots.is_empty();
            self.deposed_mid_migration
                .extend(self.nodes.get(old).filter(is_isolated_mid_migration).map(|o| o.id.clone()));
        }
        let node = self.get_mut(id);
        // The new primary notifies all nodes immediately.
        let peer_ids: Vec<NodeId> = node.peers.keys().cloned().collect();
        for peer_id in peer_ids {
            self.ping(id, &peer_id, now, rng);
        }
    }

    /// `CLUSTER FAILOVER FORCE`: needs a majority of votes, but neither a failed primary nor a
    /// completed sync. Measured on 9.1.2: a replica that had never synced won in 2 ms, and its
    /// running primary lost all data.
    pub(crate) fn force_failover(
        &mut self,
        id: &NodeId,
        now: i64,
        rng: &mut ChaCha12Rng,
    ) -> Result<(), String> {
        let node = self.get_mut(id);
        let primary = node.replica_of.clone().ok_or("You should send CLUSTER FAILOVER to a replica")?;
        let Some(entry) = node.peers.get(&primary) else {
            return Err("Replica is not aware of its master".to_owned());
        };
        let (slots, slots_epoch) = (entry.slots.clone(), entry.epoch);
        node.current_epoch += 1;
        let (epoch, worker, quorum) = (node.current_epoch, node.worker.clone(), node.voters() / 2 + 1);
        let electorate: Vec<NodeId> =
            node.peers.iter().filter(|(_, e)| !e.slots.is_empty()).map(|(i, _)| i.clone()).collect();
        let mut granted = 0;
        for voter in electorate {
            let reachable = self.nodes.get(&voter).is_some_and(|v| self.responds_to(v, Some(&worker)));
            if reachable && self.vote(&voter, id, &primary, epoch, (&slots, slots_epoch), true) {
                granted += 1;
            }
        }
        // OK means that the election has started, not that it succeeds.
        if granted >= quorum {
            self.promote(id, epoch, &slots, now, rng);
        }
        Ok(())
    }

    /// `CLUSTER FAILOVER TAKEOVER`: needs no votes.
    pub(crate) fn take_over(&mut self, id: &NodeId, now: i64, rng: &mut ChaCha12Rng) -> Result<(), String> {
        let node = self.get_mut(id);
        let primary = node.replica_of.clone().ok_or("You should send CLUSTER FAILOVER to a replica")?;
        let slots = node.peers.get(&primary).map_or_default(|e| e.slots.clone());
        let highest = node.peers.values().map(|e| e.epoch).max().unwrap_or(0).max(node.current_epoch);
        node.current_epoch = highest + 1;
        self.promote(id, highest + 1, &slots, now, rng);
        Ok(())
    }

    /// `shutdown-on-sigterm failover` (9.0 and newer): a primary that receives SIGTERM fails over to a
    /// replica that has all its writes, if a majority of the slot owners can vote.
    ///
    /// This also applies to a primary without slots. Replicas with `cluster-replica-no-failover` are
    /// eligible, since only automatic elections exclude them (both observed on 9.1.2).
    pub(crate) fn hand_over(&mut self, id: &NodeId, now: i64, rng: &mut ChaCha12Rng) {
        let is_eligible_primary =
            |n: &&Node| n.replica_of.is_none() && !n.is_blocked() && n.version >= Version::new(9, 0, 0);
        let Some(node) = self.nodes.get(id).filter(is_eligible_primary) else {
            return;
        };
        let (slots, quorum) = (node.slots.clone(), node.voters() / 2 + 1);
        let is_reachable = |n: &&Node| self.responds_to(n, Some(&node.worker));
        let replica = self.nodes.values().filter(is_reachable).find(|n| {
            let is_linked = n.repl.up && n.repl.partner.as_ref() == Some(id);
            is_linked && n.replica_of.as_ref() == Some(id) && n.in_flight.batches.is_empty()
        });
        let Some(replica) = replica.map(|n| n.id.clone()) else { return };
        let can_vote = |n: &&Node| {
            n.owns_slots() && n.peers.get(&replica).is_some_and(|e| e.replica_of.as_ref() == Some(id))
        };
        // The primary's own vote does not count, because it exits before the replica requests votes.
        if self.nodes.values().filter(is_reachable).filter(can_vote).filter(|n| n.id != *id).count() < quorum
        {
            return;
        }
        let epoch = self.nodes.values().map(|n| n.current_epoch).max().unwrap_or(0) + 1;
        self.get_mut(&replica).current_epoch = epoch;
        self.promote(&replica, epoch, &slots, now, rng);
    }

    /// Simulates a primary's preStop hook giving up on the operator, which has not allowed the node to exit
    /// in time. The hook then asks each connected replica in turn to take over.
    pub(crate) fn hand_over_from_hook(&mut self, id: &NodeId, now: i64, rng: &mut ChaCha12Rng) {
        let Some(primary) = self.nodes.get(id).filter(|node| !node.is_blocked()) else { return };
        let is_candidate = |node: &&Node| {
            node.repl.up
                && node.replica_of.as_ref() == Some(id)
                && self.responds_to(node, Some(&primary.worker))
                && node.users.get(REPLICATION_USER).is_some_and(|rules| rules.contains(HAND_OVER_PERMISSION))
        };
        let replicas: Vec<NodeId> =
            self.nodes.values().filter(is_candidate).map(|node| node.id.clone()).collect();
        for replica in replicas {
            if self.failover(&replica, now, rng) == Ok(true) {
                return;
            }
        }
    }

    /// `CLUSTER FAILOVER` on a replica: the primary pauses writes, and the replica catches up and requests
    /// votes, which are granted even though the primary has not failed. Without a majority, or if the replica
    /// is too far behind, the failover times out and nothing changes.
    /// Returns whether the replica was promoted.
    pub(crate) fn failover(&mut self, id: &NodeId, now: i64, rng: &mut ChaCha12Rng) -> Result<bool, String> {
        let node = &self.nodes[id];
        let Some(primary) = node.replica_of.clone() else {
            return Err("You should send CLUSTER FAILOVER to a replica".to_owned());
        };
        let entry = node.peers.get(&primary).filter(|e| !e.failed && !e.suspected);
        let Some(old) = entry.and(self.nodes.get(&primary)) else {
            return Err("Master is down or failed, please use CLUSTER FAILOVER FORCE".to_owned());
        };
        let linked = node.repl.up && node.repl.partner.as_ref() == Some(&primary);
        let is_reachable = |n: &&Node| self.responds_to(n, Some(&node.worker));
        let can_vote = |n: &&Node| {
            n.owns_slots() && n.peers.get(id).is_some_and(|e| e.replica_of.as_ref() == Some(&primary))
        };
        let votes = self.nodes.values().filter(is_reachable).filter(can_vote).count();
        let is_in_time = node.in_flight.remaining_ms() <= u64::from(MANUAL_FAILOVER_TIMEOUT_MS);
        if !linked
            || !is_in_time
            || !self.responds_to(old, Some(&node.worker))
            || votes < node.voters() / 2 + 1
        {
            return Ok(false);
        }
        let old = old.clone();
        self.get_mut(&primary).hand_overs += 1;
        let epoch = self.nodes.values().map(|n| n.current_epoch).max().unwrap_or(0) + 1;
        let replica = self.get_mut(id);
        replica.follow_history(&old);
        replica.data = old.data;
        replica.current_epoch = epoch;
        self.promote(id, epoch, &old.slots, now, rng);
        Ok(true)
    }

    /// Returns whether `voter` grants its vote. `claim` is the primary's slots and epoch as the candidate
    /// knows them. With `forced`, the voter need not consider the primary failed.
    fn vote(
        &mut self,
        voter: &NodeId,
        candidate: &NodeId,
        primary: &NodeId,
        epoch: u64,
        claim: (&Slots, u64),
        forced: bool,
    ) -> bool {
        let v = self.get_mut(voter);
        let sees_replica = v.peers.get(candidate).is_some_and(|e| e.replica_of.as_ref() == Some(primary));
        let sees_failure = forced || v.peers.get(primary).is_some_and(|e| e.failed);
        let has_newer_owner = v.peers.values().any(|e| e.outranks(claim.0, claim.1));
        let is_new_epoch = v.last_vote < epoch && v.current_epoch <= epoch;
        v.current_epoch = v.current_epoch.max(epoch);
        let is_granted = v.owns_slots() && sees_replica && sees_failure && !has_newer_owner && is_new_epoch;
        if is_granted {
            v.last_vote = epoch;
        }
        is_granted
    }
}
