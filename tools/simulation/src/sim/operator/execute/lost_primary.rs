//! Executes the steps that replace a lost primary or take over its slots.

use std::net::IpAddr;

use valkey_cluster_operator::execute::valkey::failover_effects::ForcedFailover;
use valkey_cluster_operator::execute::valkey::failover_guard::{self, FailoverRequest};
use valkey_cluster_operator::execute::valkey::guard;
use valkey_cluster_operator::execute::valkey::guard::Checked;
use valkey_cluster_operator::model::node::{NODENAME, RELEASED_PREFIX};
use valkey_cluster_operator::model::step::{DeathEvidence, FailoverBasis, StopEvidence};
use valkey_cluster_operator::model::{NodeId, Slots, Target};
use valkey_cluster_operator::valkey::commands::Failover;

use super::StepError;
use crate::sim::valkey::Node;
use crate::sim::world::World;

impl World {
    /// Runs the command of a forced failover. Replacing a primary that is still running is a violation, unless the
    /// replica cannot reach that primary and the step does not claim that it has exited. A primary that only
    /// looks crashed because of a firewall is exempt too, if the replica cannot reach it.
    pub(super) fn promote(&mut self, failover: ForcedFailover<'_>, kind: Failover) -> Result<(), String> {
        let (on, at) = (failover.candidate, failover.primary_ip);
        let FailoverRequest { dead, by, .. } = failover.request;
        let needs_votes = kind == Failover::Force;
        let is_given_up = matches!(
            by,
            FailoverBasis::WithoutVotes(DeathEvidence::GivenUp)
                | FailoverBasis::WithoutData(DeathEvidence::GivenUp)
        );
        // A firewall that rejects connections makes a running primary look crashed, so replacing it is no
        // violation here. Failover mode `Fast` accepts that risk, and `checks::guarantees` checks mode
        // `Safe`.
        let is_rejected =
            at.is_some_and(|ip| self.valkey.firewall_resets_at(ip, self.acting_process().worker.as_ref()));
        if is_rejected && by == FailoverBasis::WithoutVotes(DeathEvidence::Refused) {
            self.record_firewall_failover(dead, &on.node);
        } else if is_rejected && by == FailoverBasis::ConnectionRefused {
            self.record_unfenced(dead);
            self.checks.guarantees.unrecorded_successors.insert(on.node.clone());
        }
        let may_be_alive =
            needs_votes || is_rejected || is_given_up || matches!(by, FailoverBasis::WithoutMajority(_));
        self.check_promotion(on);
        self.record_takeover(dead, by);
        // Valkey itself replaces a primary that is separated from most others, even if its replica reaches it.
        // Without votes, it must also have stopped.
        let has_stopped = !self.valkey.nodes.get(dead).is_some_and(|node| node.accepts_writes(self.now));
        let expects_minority = by == FailoverBasis::MajoritySuspects
            || (by == FailoverBasis::WithoutMajority(StopEvidence::Minority) && has_stopped);
        if let Some(alive) = self.valkey.nodes.get(dead)
            && !(expects_minority && self.is_separated_from_majority(alive))
            && (!may_be_alive || self.valkey.responds_to(alive, Some(&self.valkey.nodes[&on.node].worker)))
        {
            self.checks.record_violation(
                self.now,
                format!("{dead} is alive, and {} is to take its place ({by:?})", on.pod),
            );
        }
        let result = if needs_votes {
            self.valkey.force_failover(&on.node, self.now, &mut self.rng)
        } else {
            self.valkey.take_over(&on.node, self.now, &mut self.rng)
        };
        // The operator has already let a released node's preStop hook finish. Such a node is about to exit, so
        // the writes that it accepts as a primary may be lost.
        let is_released =
            |n: &Node| n.config.get(NODENAME).is_some_and(|mark| mark.starts_with(RELEASED_PREFIX));
        if result.is_ok() && self.valkey.nodes.get(&on.node).is_some_and(is_released) {
            self.clients.doomed_nodes.insert(on.node.clone());
        }
        result
    }

    /// Whether the primary reaches at most half of the voters. Its own list of them may predate a failover.
    fn is_separated_from_majority(&self, primary: &Node) -> bool {
        let owners = self.valkey.nodes.values().filter(|node| node.cluster == 0 && node.owns_slots());
        let reached = owners.filter(|owner| self.valkey.responds_to(owner, Some(&primary.worker)));
        !self.valkey.bad_links.separated.is_empty()
            && (!self.valkey.reaches_majority(&primary.id) || reached.count() <= primary.voters() / 2)
    }

    /// Makes `targets` forget the dead primary `id` although it still owns slots, and accepts the loss of its
    /// data.
    pub(super) fn forget_lost_primary(
        &mut self,
        id: &NodeId,
        dead_ip: Option<IpAddr>,
        targets: &[Target],
    ) -> Result<(), StepError> {
        let mut pending = Vec::new();
        for target in targets {
            let facts = self.verified_facts(target).map_err(StepError::Stale)?;
            if failover_guard::check_forget_lost_primary(&facts, id).map_err(StepError::Stale)?
                != Checked::AlreadyDone
            {
                pending.push(facts.own.id);
            }
        }
        let alive = dead_ip.and_then(|ip| self.reachable_node(ip)).is_some_and(|n| n.id == *id);
        if alive {
            return Err(StepError::Stale(format!("node {id} is alive")));
        }
        if self.valkey.nodes.get(id).is_some_and(|node| !self.may_presume_dead(node)) {
            self.checks.record_violation(self.now, format!("{id} is alive and given up with its slots"));
        }
        self.record_presumed_dead(id);
        let listed = self.valkey.nodes.values().filter_map(|n| n.peers.get(id));
        self.checks.abandoned_slots =
            listed.fold(self.checks.abandoned_slots.clone(), |all, e| all.or(&e.slots));
        for node in pending {
            if self.valkey.nodes[&node].peers.contains_key(id) {
                self.valkey.forget(&node, id, self.now).map_err(StepError::Failed)?;
            }
        }
        Ok(())
    }

    /// Makes `target` take ownership of the slots that it was importing when their `source` died.
    pub(super) fn claim_imported_slots(
        &mut self,
        target: &Target,
        source: &NodeId,
        source_ip: Option<IpAddr>,
        slots: &Slots,
    ) -> Result<(), StepError> {
        let facts = self.verified_facts(target).map_err(StepError::Stale)?;
        let missing = guard::check_claim_imported_slots(&facts, source, slots).map_err(StepError::Stale)?;
        let alive = source_ip.and_then(|ip| self.reachable_node(ip)).is_some_and(|n| n.id == *source);
        if alive {
            return Err(StepError::Stale(format!("node {source} is alive")));
        }
        self.valkey.claim_imported_slots(&target.node, source, &missing, self.now, &mut self.rng);
        Ok(())
    }
}
