//! Raises the config epochs of primaries.

use std::time::Duration;

use tokio::time::sleep;

use super::outcome::{NodeResult, StepError, refusal_error, stale_error};
use super::{ValkeyExecutor, guard};
use crate::model::Target;
use crate::valkey::commands;

/// Delay between rounds. A node only bumps its epoch after it has learned of a higher epoch through
/// gossip.
const ROUND_DELAY: Duration = Duration::from_millis(50);

/// Maximum number of rounds per pass.
const MAX_ROUNDS: usize = 40;

impl ValkeyExecutor {
    pub(super) async fn bump_epoch(&self, on: &Target) -> NodeResult {
        let (node, facts) = self.facts(on).await?;
        guard::check_bump_epoch(&facts).map_err(|why| stale_error(on, &why))?;
        commands::bump_epoch(node.as_ref()).await.map_err(|e| refusal_error(on, &e))
    }

    /// Bumps the primaries' epochs in turn until all exceed `threshold`. Loops here, because later
    /// passes may block on the API server until the network partition heals.
    pub(super) async fn raise_epochs(&self, on: &[Target], threshold: u64) -> NodeResult {
        for _ in 0..MAX_ROUNDS {
            let mut all_above_threshold = true;
            for (target, result) in self.query_nodes(on).await {
                let (node, facts) = result?;
                if facts.own.slots.is_empty() {
                    return Err(stale_error(target, "it owns no slots"));
                }
                if facts.own.epoch <= threshold {
                    all_above_threshold = false;
                    commands::bump_epoch(node.as_ref()).await.map_err(|e| refusal_error(target, &e))?;
                }
            }
            if all_above_threshold {
                return Ok(());
            }
            sleep(ROUND_DELAY).await;
        }
        Err(StepError::Stale(format!("some epochs are not above {threshold} yet")))
    }
}
