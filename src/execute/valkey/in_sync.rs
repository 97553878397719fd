//! Reconfigures nodes when a shard's [in-sync set](crate::model::in_sync) changes, and pauses writes during an
//! election.

use super::ValkeyExecutor;
use super::hand_over::wait_for_writes;
use super::outcome::{NodeResult, refusal_error, stale_error, unreachable_error};
use crate::model::step::{NodeSettings, SetChange};
use crate::model::{Outcome, Target};
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::{commands, pause};

impl ValkeyExecutor {
    /// Applies settings that satisfy both the old and the new in-sync set, and waits for joining replicas to
    /// catch up. Must run before the new set is recorded.
    pub(crate) async fn prepare_set_change(&self, change: &SetChange) -> Outcome {
        self.tighten_and_await_replicas(change).await.map_or_else(Outcome::from, |()| Outcome::Done)
    }

    /// Applies the settings for the new set alone. Must run after that set is recorded.
    pub(crate) async fn finish_set_change(&self, change: &SetChange) -> Outcome {
        self.apply_settings(&change.settings_after_write).await.map_or_else(Outcome::from, |()| Outcome::Done)
    }

    async fn tighten_and_await_replicas(&self, change: &SetChange) -> NodeResult {
        self.apply_settings(&change.settings_before_write).await?;
        let Some(target) = &change.primary else { return Ok(()) };
        let (primary, facts) = self.facts(target).await?;
        if facts.own.slots.is_empty() {
            return Err(stale_error(target, "it is no longer a primary"));
        }
        // With the settings just applied, the backup journal confirms a new write only once the joining
        // replicas have it. So they only need to catch up to the current offset.
        for joining in &change.joining {
            let replica = self.connect_verified(joining).await?;
            wait_for_writes(&mut &*self, &replica, joining, &primary, target).await?;
        }
        Ok(())
    }

    async fn apply_settings(&self, nodes: &[NodeSettings]) -> NodeResult {
        for (target, settings) in nodes.iter().filter(|(_, settings)| !settings.is_empty()) {
            let node = self.connect_verified(target).await?;
            commands::config_set(node.as_ref(), settings).await.map_err(|error| match error {
                ValkeyError::Server(_) => refusal_error(target, &error),
                _ => unreachable_error(target, &error),
            })?;
        }
        Ok(())
    }

    /// Pauses writes on the node for `ms` milliseconds.
    pub(super) async fn hold_writes(&self, target: &Target, ms: u64) -> NodeResult {
        let node = self.connect_verified(target).await?;
        pause::pause_writes(node.as_ref(), ms).await.map_err(|error| refusal_error(target, &error))
    }
}
