//! Reconfigures nodes when a shard's in-sync set (the members that may be promoted) changes, and pauses
//! writes during an election.

use super::ValkeyExecutor;
use super::hand_over::wait_for_writes;
use super::outcome::{Done, refusal_error, stale_error, unreachable_error};
use crate::model::step::{NodeSettings, SetChange};
use crate::model::{Outcome, Target};
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::{commands, pause};

impl ValkeyExecutor {
    /// Tightens the nodes' settings and waits for joining replicas. Must run before the new set is
    /// recorded.
    pub(crate) async fn prepare_for(&self, change: &SetChange) -> Outcome {
        self.tighten_and_check(change).await.map_or_else(Outcome::from, |()| Outcome::Done)
    }

    /// Relaxes the nodes' settings after the new set has been recorded.
    pub(crate) async fn relax_for(&self, change: &SetChange) -> Outcome {
        self.set_on_each(&change.relax).await.map_or_else(Outcome::from, |()| Outcome::Done)
    }

    async fn tighten_and_check(&self, change: &SetChange) -> Done {
        self.set_on_each(&change.tighten).await?;
        let Some(on) = &change.primary else { return Ok(()) };
        let (primary, facts) = self.facts(on).await?;
        if facts.own.slots.is_empty() {
            return Err(stale_error(on, "it is no longer a primary"));
        }
        // From now on the journal waits for the joining replicas, so they only need to reach the
        // current offset.
        for joining in &change.joining {
            let replica = self.identified(joining).await?;
            wait_for_writes(replica.as_ref(), joining, primary.as_ref(), on).await?;
        }
        Ok(())
    }

    async fn set_on_each(&self, nodes: &[NodeSettings]) -> Done {
        for (on, settings) in nodes.iter().filter(|(_, settings)| !settings.is_empty()) {
            let node = self.identified(on).await?;
            commands::config_set(node.as_ref(), settings).await.map_err(|error| match error {
                ValkeyError::Server(_) => refusal_error(on, &error),
                _ => unreachable_error(on, &error),
            })?;
        }
        Ok(())
    }

    pub(super) async fn hold_writes(&self, on: &Target, ms: u64) -> Done {
        let node = self.identified(on).await?;
        pause::pause_writes(node.as_ref(), ms).await.map_err(|error| refusal_error(on, &error))
    }
}
