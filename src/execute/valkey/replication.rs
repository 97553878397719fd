//! Executes the replication steps: attaches replicas, starts fork guards, sets and clears the stale mark on replicas
//! that cannot catch up, and shuts down nodes whose Pod is gone.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use super::guard::Checked;
use super::outcome::{NodeResult, StepError, refusal_error, stale_error, unreachable_error};
use super::{NO_FAILOVER_SETTING, ValkeyExecutor, check_node_id, guard, set_config};
use crate::model::node::{PRIMARY_USER, STALE_USER};
use crate::model::valkey_config::{SERVE_STALE_DATA, SLOT_MIGRATION_SINCE};
use crate::model::{NodeId, Target, Version};
use crate::resources::system_users::{
    IMPORT_PERMISSION, IMPORT_PERMISSIONS, REPLICATION_USER, SHUTDOWN_PERMISSION,
};
use crate::valkey::commands;
use crate::valkey::connection::{CommandTimeouts, ConnectOptions, Connection};
use crate::valkey::fork_guard::{GuardRefusal, GuardRequest, Primary};
use crate::valkey::protocol::error::ValkeyError;

/// Reply timeout for a fork guard's commands. A node is unresponsive while it forks, which takes
/// seconds on the largest nodes.
const FORK_GUARD_TIMEOUT: Duration = Duration::from_secs(10);

impl ValkeyExecutor {
    /// Enables the ACL user that replicas log in as.
    pub(super) async fn enable_replication(&self, target: &Target) -> NodeResult {
        let node = self.connect_verified(target).await?;
        let version = commands::info(node.as_ref(), &["server"]).await.and_then(|i| i.version());
        let version = version.map_err(|e| refusal_error(target, &e))?;
        if is_replication_enabled(node.as_ref(), target, version).await? {
            return Ok(());
        }
        let mut rules = Vec::new();
        if version >= SLOT_MIGRATION_SINCE {
            rules.extend(IMPORT_PERMISSIONS);
        }
        rules.push("on");
        commands::acl_setuser(node.as_ref(), REPLICATION_USER, &rules)
            .await
            .map_err(|e| refusal_error(target, &e))?;
        if is_replication_enabled(node.as_ref(), target, version).await? {
            return Ok(());
        }
        Err(StepError::Failed(format!("{}: the user {REPLICATION_USER} is still disabled", target.pod)))
    }

    pub(super) async fn replicate(&self, target: &Target, primary: &NodeId) -> NodeResult {
        let (node, facts) = self.facts(target).await?;
        if guard::check_replicate(&facts, primary).map_err(|why| stale_error(target, &why))?
            == Checked::AlreadyDone
        {
            return Ok(());
        }
        if facts.keys == 0 {
            // Reject reads until the first sync, because the empty replica would report existing keys
            // as missing.
            let settings = BTreeMap::from([(SERVE_STALE_DATA.to_owned(), "no".to_owned())]);
            set_config(target, node.as_ref(), &settings).await?;
        }
        commands::cluster_replicate(node.as_ref(), primary).await.map_err(|e| refusal_error(target, &e))
    }

    /// Sends the request to this primary's fork guard, starting the guard if necessary.
    pub(super) async fn guard_fork(&self, target: &Target, request: GuardRequest) -> NodeResult {
        let mut result = self.guards.send_request(&target.uid, request.clone()).await;
        // `Ended` means that no guard is running.
        if result == Err(GuardRefusal::Ended) {
            let limits = CommandTimeouts {
                reply: FORK_GUARD_TIMEOUT,
                long_reply: FORK_GUARD_TIMEOUT,
                ..self.access.limits
            };
            let access = ConnectOptions { limits, ..self.access.clone() };
            let addr = SocketAddr::new(target.ip, self.ports.client);
            let node =
                self.connector.connect(addr, &access).await.map_err(|e| unreachable_error(target, &e))?;
            check_node_id(
                target,
                &commands::my_id(node.as_ref()).await.map_err(|e| unreachable_error(target, &e))?,
            )?;
            let primary = Primary { node, connector: Arc::clone(&self.connector), addr, access };
            result = self.guards.start(target, primary, request).await;
        }
        result.map_err(|refusal| match refusal {
            GuardRefusal::Failed(why) => {
                StepError::Failed(format!("cannot start a fork on {}: {why}", target.pod))
            }
            GuardRefusal::Ended => {
                stale_error(target, "it is no longer a primary, or did not accept the fork guard")
            }
        })
    }

    /// Marks a replica as stale, and disconnects it if it is waiting for a full sync.
    pub(super) async fn mark_stale(
        &self,
        target: &Target,
        primary: &Target,
        has_diverged: bool,
    ) -> NodeResult {
        // Read the replica before the primary. If the replica has keys and the primary then lists it as
        // waiting for a full sync, those keys must come from an earlier sync.
        let (replica, facts) = self.facts(target).await?;
        let source = self.connect_verified(primary).await?;
        let info = commands::info(source.as_ref(), &["persistence", "replication"]).await;
        let awaits_full_sync =
            info.map_err(|e| unreachable_error(primary, &e))?.full_syncs().is_due_for(target.ip);
        guard::check_mark_stale(&facts, &primary.node, has_diverged, awaits_full_sync)
            .map_err(|why| stale_error(target, &why))?;
        set_config(target, replica.as_ref(), &stale_settings(STALE_USER, "yes")).await?;
        if awaits_full_sync {
            let closed = commands::disconnect_replicas(source.as_ref(), |ip| ip == Some(target.ip)).await;
            closed.map_err(|e| refusal_error(primary, &e))?;
        }
        Ok(())
    }

    /// Marks these replicas of `primary` as stale and disconnects them, so that they get no further writes.
    ///
    /// Failures are only logged. These replicas are about to be removed anyway, and clients are waiting.
    pub(super) async fn detach_replicas(&self, replicas: &[Target], primary: &Target) {
        for replica in replicas {
            if let Err(StepError::Stale(why) | StepError::Failed(why)) =
                self.detach_replica(replica, primary).await
            {
                tracing::warn!(why, "cannot stop a departing member from replicating");
            }
        }
    }

    async fn detach_replica(&self, target: &Target, primary: &Target) -> NodeResult {
        let (replica, facts) = self.facts(target).await?;
        guard::check_detach(&facts, &primary.node).map_err(|why| stale_error(target, &why))?;
        set_config(target, replica.as_ref(), &stale_settings(STALE_USER, "yes")).await?;
        let source = self.connect_verified(primary).await?;
        let closed = commands::disconnect_replicas(source.as_ref(), |ip| ip == Some(target.ip)).await;
        closed.map_err(|e| refusal_error(primary, &e))
    }

    /// Clears the stale mark on a node that now owns slots.
    pub(super) async fn accept_stale(&self, target: &Target) -> NodeResult {
        let (node, facts) = self.facts(target).await?;
        if facts.own.slots.is_empty() {
            return Err(stale_error(target, "it owns no slots"));
        }
        set_config(target, node.as_ref(), &stale_settings(REPLICATION_USER, "no")).await
    }

    /// Shuts down the node with this ID, unless it is a working primary: one that owns slots and reaches a
    /// replica.
    pub(super) async fn shut_down(&self, id: &NodeId, ip: IpAddr) -> NodeResult {
        let query_failed = |e: ValkeyError| StepError::Stale(format!("node {id} could not be queried: {e}"));
        let node = self.node(ip).await.map_err(query_failed)?;
        let facts = self.read_facts(node.as_ref()).await.map_err(query_failed)?;
        guard::check_shutdown(&facts, id).map_err(StepError::Stale)?;
        let failed = |e: ValkeyError| StepError::Failed(format!("node {id}: {e}"));
        // The users of a node without a Pod are not updated, so it may still have those of an earlier release.
        commands::acl_setuser(node.as_ref(), self.access.user(), &[SHUTDOWN_PERMISSION])
            .await
            .map_err(failed)?;
        commands::shut_down(node.as_ref()).await.map_err(failed)
    }
}

/// Returns the settings that set or clear a replica's stale mark. `user` is the ACL user that the replica logs
/// in to its primary as. A stale replica is given a nonexistent user, so that it cannot reconnect, and is
/// barred from elections with `no_failover`.
fn stale_settings(user: &str, no_failover: &str) -> BTreeMap<String, String> {
    [(PRIMARY_USER, user), (NO_FAILOVER_SETTING, no_failover)]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into()
}

/// Whether the replication user is enabled, and may import slots if this version supports that.
async fn is_replication_enabled(
    node: &dyn Connection,
    target: &Target,
    version: Version,
) -> Result<bool, StepError> {
    let user = commands::acl_getuser(node, REPLICATION_USER).await.map_err(|e| refusal_error(target, &e))?;
    let Some(user) = user else {
        let why = format!(
            "{} has no user {REPLICATION_USER}: it is running with a different configuration",
            target.pod
        );
        return Err(StepError::Failed(why));
    };
    Ok(user.is_on() && (version < SLOT_MIGRATION_SINCE || user.commands.contains(IMPORT_PERMISSION)))
}
