//! Executes the steps that mark or accept a stale copy, or shut down a node that has no Pod. Each
//! returns an error if its precondition no longer holds.
//!
//! A stale copy is a replica that can no longer catch up with its primary.

use std::net::IpAddr;

use valkey_cluster_operator::execute::valkey::guard;
use valkey_cluster_operator::model::node::{PRIMARY_USER, STALE_USER};
use valkey_cluster_operator::model::{NodeId, Target};
use valkey_cluster_operator::resources::system_users::REPLICATION_USER;

use crate::sim::operator::guard::{Stale, read_facts};
use crate::sim::state::checks::StaleCopyState;
use crate::sim::valkey::ExitCause;
use crate::sim::world::World;

impl World {
    pub(crate) fn mark_stale(&mut self, on: &Target, primary: &Target, deposed: bool) -> Result<(), Stale> {
        let facts = self.verified_facts(on)?;
        self.verified_facts(primary)?;
        let waits = self.valkey.full_syncs(&self.valkey.nodes[&primary.node]).is_due_for(on.ip);
        self.mutant.guarded(
            "mark_stale",
            guard::check_mark_stale(&facts, &primary.node, deposed, waits),
            || (),
        )?;
        self.set_mark(&on.node, STALE_USER, "yes")?;
        if waits {
            self.valkey.disconnect(&primary.node, &on.node, self.now);
        }
        Ok(())
    }

    pub(crate) fn accept_stale(&mut self, on: &Target) -> Result<(), Stale> {
        if self.verified_facts(on)?.own.slots.is_empty() {
            return Err("it owns no slots".to_owned());
        }
        self.checks.stale.entry(on.node.clone()).and_modify(|mark| *mark = StaleCopyState::Accepted);
        self.set_mark(&on.node, REPLICATION_USER, "no")
    }

    pub(crate) fn shut_down(&mut self, id: &NodeId, at: IpAddr) -> Result<(), Stale> {
        let node = self
            .reachable_node(at)
            .filter(|n| n.cluster == 0)
            .ok_or_else(|| format!("node {id} does not answer"))?;
        self.mutant.guarded("shut_down", guard::check_shutdown(&read_facts(node), id), || ())?;
        self.exit_node(&node.id.clone(), ExitCause::Operator);
        Ok(())
    }

    fn set_mark(&mut self, on: &NodeId, user: &str, retired: &str) -> Result<(), Stale> {
        self.valkey.config_set(on, PRIMARY_USER, user)?;
        self.valkey.config_set(on, "cluster-replica-no-failover", retired)
    }
}
