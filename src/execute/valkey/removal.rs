//! Prepares the removal of a member: retires its node, and checks that its Pod is safe to delete.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::guard::{self, NodeFacts};
use super::outcome::{NodeResult, stale_error};
use super::{NO_FAILOVER_SETTING, ValkeyExecutor, set_config};
use crate::model::step::DeletionPrecondition;
use crate::model::{NodeId, Target};
use crate::valkey::commands;
use crate::valkey::protocol::error::ValkeyError;

impl ValkeyExecutor {
    pub(super) async fn retire(&self, target: &Target) -> NodeResult {
        let (node, facts) = self.facts(target).await?;
        guard::check_retire(&facts).map_err(|why| stale_error(target, &why))?;
        let settings = BTreeMap::from([(NO_FAILOVER_SETTING.to_owned(), "yes".to_owned())]);
        set_config(target, node.as_ref(), &settings).await
    }

    pub(super) async fn cancel_retirement(&self, target: &Target) -> NodeResult {
        let node = self.connect_verified(target).await?;
        let settings = BTreeMap::from([(NO_FAILOVER_SETTING.to_owned(), "no".to_owned())]);
        set_config(target, node.as_ref(), &settings).await
    }

    /// Lets a terminating Pod exit, by setting the config value that its `preStop` hook waits for. First checks
    /// the precondition `only_if`, if there is one.
    pub(super) async fn allow_termination(
        &self,
        target: &Target,
        only_if: Option<DeletionPrecondition>,
    ) -> NodeResult {
        let node = self.connect_verified(target).await?;
        if let Some(only_if) = only_if {
            self.check_removable(target.ip, only_if).await.map_err(|why| stale_error(target, &why))?;
        }
        set_config(target, node.as_ref(), &commands::release_setting(&target.uid)).await
    }

    /// Checks that the Pod at this address may be deleted, based on what its node reports now.
    pub async fn check_removable(&self, ip: IpAddr, only_if: DeletionPrecondition) -> Result<(), String> {
        let reply = self.read_facts_at(ip).await;
        let facts = reply.as_ref().map_err(|e| format!("its node could not be queried: {e}"));
        match only_if {
            DeletionPrecondition::NotRunning
            | DeletionPrecondition::Unreachable
            | DeletionPrecondition::Unresponsive => match &reply {
                Err(error) if !is_alive(error) => Ok(()),
                _ => Err("its node still responds".to_owned()),
            },
            DeletionPrecondition::Unused => guard::check_unused(facts?),
            DeletionPrecondition::Isolated => guard::check_isolated(facts?),
            DeletionPrecondition::Empty => guard::check_empty(facts?),
            DeletionPrecondition::Obsolete => guard::check_obsolete(facts?),
            DeletionPrecondition::Retired { others } => {
                let (primary, primary_ip) = guard::check_retired(facts?)?;
                self.check_remaining_copies(&primary, primary_ip, ip, others).await
            }
            DeletionPrecondition::Replaced { others } => {
                let (primary, primary_ip) = guard::check_replica(facts?)?;
                self.check_remaining_copies(&primary, primary_ip, ip, others).await
            }
        }
    }

    /// Checks that the primary holds the data, and has enough online replicas besides the leaving one.
    async fn check_remaining_copies(
        &self,
        primary: &NodeId,
        primary_ip: IpAddr,
        leaving_ip: IpAddr,
        required_replicas: u16,
    ) -> Result<(), String> {
        let query_failed = |e: ValkeyError| format!("its primary {primary} could not be queried: {e}");
        let node = self.node(primary_ip).await.map_err(query_failed)?;
        let facts = self.read_facts(node.as_ref()).await.map_err(query_failed)?;
        guard::check_holds_data(&facts, primary)?;
        let info = commands::info(node.as_ref(), &["replication"]).await.map_err(query_failed)?;
        let online = info.replication().map_err(query_failed)?.online_replicas();
        let remaining = online.into_iter().filter(|ip| *ip != leaving_ip).count();
        guard::check_enough_copies(remaining, required_replicas)
    }

    async fn read_facts_at(&self, ip: IpAddr) -> Result<NodeFacts, ValkeyError> {
        let node = self.node(ip).await?;
        self.read_facts(node.as_ref()).await
    }
}

/// Whether the error shows that a process still answers at the address, for example by rejecting the login.
fn is_alive(e: &ValkeyError) -> bool {
    !matches!(e, ValkeyError::Refused | ValkeyError::Unreachable | ValkeyError::Timeout | ValkeyError::Reset)
}
