//! Keeps a pass from waiting for an unresponsive API server while Valkey may hold an election. With `Safe`, a later
//! pass has to pause writes on the candidates before that election ends.

use std::time::Duration;

use super::ClusterMemory;
use super::context::Ctx;
use crate::model::{Desired, Snapshot};

/// The API server counts as unresponsive once a Lease request, which is sent every 2 s, is a second overdue.
const UNRESPONSIVE_AFTER: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Decides for how long one pass waits for the API server.
pub(crate) struct ApiWait<'a> {
    ctx: &'a Ctx,
    desired: &'a Desired,
    /// Whether the cluster uses `Safe`, and has enough shards for an election.
    is_limited: bool,
    /// Whether a node became unreachable so recently that it may still accept writes.
    has_recent_loss: bool,
    /// The number of connections that the monitors had lost when the pass began.
    losses: u64,
}

impl<'a> ApiWait<'a> {
    pub(crate) fn new(ctx: &'a Ctx, snapshot: &'a Snapshot, memory: &ClusterMemory) -> Self {
        let (desired, past) = (&snapshot.desired, &memory.history.observations);
        let latest = past.unreachable_since.values().chain(past.contested_since.values()).max();
        let stops_after_ms = desired.minority_stops_after_ms();
        Self {
            ctx,
            desired,
            is_limited: desired.failover.is_safe && snapshot.recorded.in_sync.len() >= 3,
            has_recent_loss: latest.is_some_and(|since| snapshot.now.since(*since) < stops_after_ms),
            losses: memory.last_pass.map_or(0, |(_, losses)| losses),
        }
    }

    /// Runs API requests. Returns `None` if they were abandoned, in which case they may still take effect.
    pub(crate) async fn run<T>(&self, requests: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = requests => Some(result),
            () = self.expired(), if self.is_limited => None,
        }
    }

    async fn expired(&self) {
        loop {
            let may_elect =
                self.has_recent_loss || self.ctx.monitors.losses(&self.desired.key) != self.losses;
            if may_elect && self.ctx.leadership.api_silence() > UNRESPONSIVE_AFTER {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
