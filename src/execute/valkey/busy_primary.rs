//! Shuts down a terminating primary that is stuck in a script.

use super::outcome::{NodeResult, refusal_error, stale_error, unreachable_error};
use super::{ValkeyExecutor, guard};
use crate::model::Target;
use crate::valkey::commands;
use crate::valkey::protocol::Replication;
use crate::valkey::protocol::error::ValkeyError;

impl ValkeyExecutor {
    /// Shuts the primary down if it still answers `BUSY`, and the replica still has the data up to `offset`.
    pub(super) async fn stop_busy_primary(
        &self,
        primary: &Target,
        replica: &Target,
        offset: u64,
    ) -> NodeResult {
        let (copy, facts) = self.facts(replica).await?;
        let info = commands::info(copy.as_ref(), &["replication"]).await;
        let link = match info.and_then(|info| info.replication()) {
            Ok(Replication::Replica { link, .. }) => Some(link),
            Ok(Replication::Primary { .. }) => None,
            Err(error) => return Err(unreachable_error(replica, &error)),
        };
        guard::check_stop_busy_primary(&facts, link, &primary.node, offset)
            .map_err(|why| stale_error(replica, &why))?;
        let node = self.node(primary.ip).await.map_err(|e| unreachable_error(primary, &e))?;
        match commands::ping(node.as_ref()).await {
            Err(ValkeyError::Busy) => {}
            Ok(()) => return Err(stale_error(primary, "its script has ended")),
            Err(error) => return Err(unreachable_error(primary, &error)),
        }
        commands::shut_down(node.as_ref()).await.map_err(|e| refusal_error(primary, &e))
    }
}
