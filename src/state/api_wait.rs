//! Stops a pass from blocking on an unresponsive API server after a node is lost. Blocking would delay the
//! next pass, which may need to force a failover, let a primary accept writes again or, in the `Safe`
//! failover mode, pause writes on election candidates.

use std::time::Duration;

use super::ClusterMemory;
use super::context::Ctx;
use crate::model::minority::expected_stop_ms;
use crate::model::snapshot::API_UNRESPONSIVE_MS;
use crate::model::{ClusterKey, Desired, Moment, RecordedState};

const UNRESPONSIVE_AFTER: Duration = Duration::from_millis(API_UNRESPONSIVE_MS.unsigned_abs());
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Limits how long a pass waits for the API server.
pub(crate) struct ApiWait<'a> {
    ctx: &'a Ctx,
    key: ClusterKey,
    /// Whether a node became unreachable, or may have been cut off from the majority, so recently that it may
    /// still accept writes.
    has_recent_loss: bool,
    /// The number of connections to this cluster that the health monitors had lost when the pass began. A
    /// different count later means that a node was lost during the pass.
    losses: u64,
}

impl<'a> ApiWait<'a> {
    pub(crate) fn new(
        ctx: &'a Ctx,
        spec: &Desired,
        recorded: &RecordedState,
        memory: &ClusterMemory,
    ) -> Self {
        let history = &memory.history.observations;
        let latest_loss =
            history.unreachable_since.values().chain(history.maybe_outnumbered_since.values()).max();
        let is_recent = |since: &Moment| ctx.clock.now().since(*since) < expected_stop_ms(spec, recorded);
        Self {
            ctx,
            key: spec.key.clone(),
            has_recent_loss: latest_loss.is_some_and(is_recent),
            losses: memory.last_pass.map_or(0, |(_, losses)| losses),
        }
    }

    /// Runs API requests. Abandons them and returns `None` if a node has been lost and the API server is
    /// unresponsive. Abandoned requests may still take effect.
    pub(crate) async fn run<T>(&self, requests: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = requests => Some(result),
            () = self.wait_for_api_outage() => None,
        }
    }

    /// Completes once a node has been lost and the API server is unresponsive.
    async fn wait_for_api_outage(&self) {
        loop {
            let has_loss = self.has_recent_loss || self.ctx.monitors.losses(&self.key) != self.losses;
            if has_loss && self.ctx.leadership.api_silence() > UNRESPONSIVE_AFTER {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
