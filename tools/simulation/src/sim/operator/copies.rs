//! Executes the steps that mark or accept a stale copy, or shut down a node. Each
//! returns an error if its precondition no longer holds.
//!
//! A stale copy is a replica that can no longer catch up with its primary.

use std::net::IpAddr;

use valkey_cluster_operator::execute::valkey::guard;
use valkey_cluster_operator::model::node::{PRIMARY_USER, STALE_USER};
use valkey_cluster_operator::model::{NodeId, Target};
use valkey_cluster_operator::resources::system_users::REPLICATION_USER;

use crate::sim::operator::guard::{SkipReason, read_facts};
use crate::sim::operator::observe::replication_link;
use crate::sim::state::checks::StaleCopyState;
use crate::sim::valkey::ExitCause;
use crate::sim::world::World;

impl World {
    /// Marks a replica as stale, which bars it from elections. If it is waiting for a full sync from `primary`,
    /// also disconnects it. `has_diverged` means that it may have data that `primary` lacks.
    pub(crate) fn mark_stale(
        &mut self,
        target: &Target,
        primary: &Target,
        has_diverged: bool,
    ) -> Result<(), SkipReason> {
        let facts = self.verified_facts(target)?;
        self.verified_facts(primary)?;
        let awaits_full_sync =
            self.valkey.full_syncs(&self.valkey.nodes[&primary.node]).is_due_for(target.ip);
        guard::check_mark_stale(&facts, &primary.node, has_diverged, awaits_full_sync)?;
        self.set_staleness_settings(&target.node, STALE_USER, "yes")?;
        if awaits_full_sync {
            self.valkey.disconnect(&primary.node, &target.node, self.now);
        }
        Ok(())
    }

    /// Marks those of these nodes that replicate from `primary` as stale, and disconnects them.
    pub(crate) fn detach_replicas(&mut self, replicas: &[Target], primary: &Target) {
        for replica in replicas {
            if self
                .verified_facts(replica)
                .is_ok_and(|facts| guard::check_detach(&facts, &primary.node).is_ok())
                && self.set_staleness_settings(&replica.node, STALE_USER, "yes").is_ok()
            {
                self.valkey.disconnect(&primary.node, &replica.node, self.now);
            }
        }
    }

    /// Clears the stale mark of a copy that has become a primary, which accepts the loss of the writes it
    /// missed.
    pub(crate) fn accept_stale(&mut self, target: &Target) -> Result<(), SkipReason> {
        if self.verified_facts(target)?.own.slots.is_empty() {
            return Err("it owns no slots".to_owned());
        }
        self.checks.stale.entry(target.node.clone()).and_modify(|mark| *mark = StaleCopyState::Accepted);
        self.set_staleness_settings(&target.node, REPLICATION_USER, "no")
    }

    pub(crate) fn shut_down(&mut self, id: &NodeId, ip: IpAddr) -> Result<(), SkipReason> {
        let node = self
            .reachable_node(ip)
            .filter(|n| n.cluster == 0)
            .ok_or_else(|| format!("node {id} does not answer"))?;
        guard::check_shutdown(&read_facts(node), id)?;
        self.exit_node(&node.id.clone(), ExitCause::Operator);
        Ok(())
    }

    /// Shuts down a primary that is stuck in a script, if the replica still has the data up to `offset`.
    pub(crate) fn stop_busy_primary(
        &mut self,
        primary: &Target,
        replica: &Target,
        offset: u64,
    ) -> Result<(), SkipReason> {
        let facts = self.verified_facts(replica)?;
        let link = replication_link(&self.valkey.nodes[&replica.node]);
        guard::check_stop_busy_primary(&facts, Some(link), &primary.node, offset)?;
        let node = self.valkey.nodes.get(&primary.node).filter(|node| node.answers_busy());
        if !node.is_some_and(|node| self.reaches_worker(self.acting_process(), &node.worker)) {
            return Err("it does not answer BUSY".to_owned());
        }
        self.exit_node(&primary.node, ExitCause::Operator);
        Ok(())
    }

    /// Stores whether a node is stale in its settings: the user that it replicates as, and whether it is
    /// barred from automatic failover.
    fn set_staleness_settings(
        &mut self,
        target: &NodeId,
        user: &str,
        no_failover: &str,
    ) -> Result<(), SkipReason> {
        self.valkey.config_set(target, PRIMARY_USER, user)?;
        self.valkey.config_set(target, "cluster-replica-no-failover", no_failover)
    }
}
