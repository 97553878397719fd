//! Runs atomic slot migrations, which require Valkey 9.0 or later on both nodes. Older nodes migrate
//! slots key by key (see `migrate_keys`).

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::guard::Checked;
use super::outcome::{NodeResult, StepError, refusal_error, stale_error};
use super::{Target, ValkeyExecutor, guard};
use crate::model::valkey_config::{CLUSTER_DATABASES, MAXMEMORY_POLICY};
use crate::model::{NodeId, Slots};
use crate::valkey::commands::{self, SlotState};
use crate::valkey::connection::Connection;
use crate::valkey::protocol::error::ValkeyError;

impl ValkeyExecutor {
    /// Starts one atomic migration of all the slots from `on` to `to`.
    pub(super) async fn migrate_slots(&self, on: &Target, to: &Target, slots: &Slots) -> NodeResult {
        let (node, source) = self.facts(on).await?;
        let (target_node, target) = self.facts(to).await?;
        let Checked::Proceed(remaining) =
            guard::check_migrate_slots(&source, &target, slots).map_err(|why| stale_error(on, &why))?
        else {
            return Ok(());
        };
        let source_settings = read_settings(node.as_ref(), on).await?;
        let target_settings = read_settings(target_node.as_ref(), to).await?;
        guard::check_atomic_migration_settings(&source_settings, &target_settings)
            .map_err(|why| stale_error(on, &why))?;
        self.copy_all_libraries(to, target_node.as_ref(), &target, on, node.as_ref()).await?;
        match commands::migrate_slots(node.as_ref(), &remaining, &to.node).await {
            // An earlier pass started the migration, and the reply was lost.
            Err(ValkeyError::Server(text)) if text.contains("already migrating") => {
                Err(stale_error(on, &text))
            }
            other => other.map_err(|e| refusal_error(on, &e)),
        }
    }

    /// Completes a migration whose source is dead: the target claims the slots with the newest
    /// epoch, and its replicas follow.
    pub(super) async fn claim_imported_slots(
        &self,
        on: &Target,
        from: &NodeId,
        source_ip: Option<IpAddr>,
        slots: &Slots,
    ) -> NodeResult {
        let (node, facts) = self.facts(on).await?;
        let missing =
            guard::check_claim_imported_slots(&facts, from, slots).map_err(|why| stale_error(on, &why))?;
        if let Some(ip) = source_ip {
            self.ensure_node_gone(from, ip).await?;
        }
        let missing: Vec<u16> = missing.iter().collect();
        let owner = SlotState::Node(&on.node);
        commands::set_slots(node.as_ref(), &missing, owner).await.map_err(|e| refusal_error(on, &e))
    }

    /// Clears a `MIGRATING` or `IMPORTING` state that is left over on the primary `on` or its replicas. Sends
    /// `CLUSTER SETSLOT STABLE` to the primary, which forwards it to the replicas.
    pub(super) async fn clear_migration_state(&self, on: &Target, slots: &Slots) -> NodeResult {
        let (node, primary) = self.facts(on).await?;
        guard::check_clear_migration_state(&primary, slots).map_err(|why| stale_error(on, &why))?;
        let slots: Vec<u16> = slots.iter().collect();
        commands::set_slots(node.as_ref(), &slots, SlotState::Stable).await.map_err(|e| refusal_error(on, &e))
    }
}

/// Reads the settings that decide whether a node can take part in an atomic migration.
async fn read_settings(
    node: &dyn Connection,
    member: &Target,
) -> Result<BTreeMap<String, String>, StepError> {
    commands::config_get(node, &[CLUSTER_DATABASES, MAXMEMORY_POLICY])
        .await
        .map_err(|e| refusal_error(member, &e))
}

#[cfg(test)]
mod tests;
