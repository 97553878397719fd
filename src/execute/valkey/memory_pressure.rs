//! Executes the remedies for memory pressure on a running node.

use std::collections::BTreeMap;

use super::outcome::{NodeResult, refusal_error, stale_error, unreachable_error};
use super::{ValkeyExecutor, set_config};
use crate::model::Target;
use crate::model::memory_pressure::defrag::ACTIVE_DEFRAG;
use crate::model::memory_pressure::lowered_maxmemory::Maxmemory;
use crate::valkey::commands;
use crate::valkey::protocol::error::ValkeyError;

impl ValkeyExecutor {
    /// Enables active defragmentation. A rejection is recorded, so that the step is not planned again.
    pub(super) async fn enable_defrag(&self, target: &Target) -> NodeResult {
        let node = self.connect_verified(target).await?;
        let settings = BTreeMap::from([(ACTIVE_DEFRAG.to_owned(), "yes".to_owned())]);
        match commands::config_set(node.as_ref(), &settings).await {
            Err(ValkeyError::Server(why)) => {
                tracing::debug!(pod = %target.pod, why, "node does not support active defragmentation");
                self.record_applied(target, &settings, |_| Some(Err(why.clone())));
                Ok(())
            }
            result => result.map_err(|e| refusal_error(target, &e)),
        }
    }

    pub(super) async fn purge_memory(&self, target: &Target) -> NodeResult {
        let node = self.connect_verified(target).await?;
        commands::purge_memory(node.as_ref()).await.map_err(|e| refusal_error(target, &e))
    }

    /// Sets `maxmemory` together with its record, unless the node now has less than `min_resident` bytes of
    /// resident memory.
    pub(super) async fn adjust_maxmemory(
        &self,
        target: &Target,
        to: Maxmemory,
        min_resident: u64,
    ) -> NodeResult {
        let node = self.connect_verified(target).await?;
        let info =
            commands::info(node.as_ref(), &["memory"]).await.map_err(|e| unreachable_error(target, &e))?;
        if info.resident().held() < min_resident {
            return Err(stale_error(target, "its resident memory has fallen"));
        }
        set_config(target, node.as_ref(), &to.settings()).await
    }
}
