//! Runs `CLUSTER SETSLOT` for many slots concurrently.
//!
//! The command blocks its connection until the replicas acknowledge it, but commands on different
//! connections can share an acknowledgement. Each slot therefore uses its own connection, called a
//! lane. Lanes cost the node memory, so all migrations in a pass share them. They are reused in the
//! next pass to avoid TLS handshakes.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::join_all;

use crate::execute::valkey::outcome::{StepError, refusal_error};
use crate::execute::valkey::{Target, ValkeyExecutor, check_node_id};
use crate::util::mutex::lock;
use crate::util::parallel;
use crate::valkey::commands::{self, SlotState};
use crate::valkey::connection::{Connection, Connector};
use crate::valkey::protocol::error::ValkeyError;

/// Maximum number of lanes per node, used in small clusters. More lanes give no speedup (measured with
/// Valkey 8.1.1).
const MAX_LANES: usize = 64;

/// Minimum number of lanes per node, used in large clusters, where many sources migrate in parallel.
const MIN_LANES: usize = 16;

/// The total number of lanes to divide among a cluster's nodes, before the per-node limits apply.
const CLUSTER_LANE_BUDGET: usize = 512;

/// Maximum number of lanes to open concurrently, because the handshakes delay the node's clients.
const MAX_CONCURRENT_CONNECTS: usize = 16;

/// Returns the number of lanes per node for a cluster of the given size.
pub(super) fn lanes_per_node(node_count: usize) -> usize {
    (CLUSTER_LANE_BUDGET / node_count.max(1)).clamp(MIN_LANES, MAX_LANES)
}

impl ValkeyExecutor {
    /// Runs `CLUSTER SETSLOT` for each slot, waits for all replies, and returns the first error. The
    /// outer error means that no command was sent.
    pub(super) async fn set_slots_concurrently(
        &self,
        target: &Target,
        slots: &[u16],
        state: SlotState<'_>,
    ) -> Result<Result<(), ValkeyError>, StepError> {
        let lanes = Arc::clone(lock(&self.lanes).entry(target.node.clone()).or_default());
        let mut lanes = lanes.lock().await;
        lanes.retain(|lane| lane.closed().now_or_never().is_none());
        let missing = slots.len().saturating_sub(lanes.len());
        lanes.extend(self.open_lanes(target, missing).await?);
        let mut calls = Vec::with_capacity(slots.len());
        for (slot, lane) in slots.chunks(1).zip(lanes.iter()) {
            calls.push(commands::set_slots(lane.as_ref(), slot, state));
        }
        Ok(join_all(calls).await.into_iter().collect())
    }

    /// Takes connections from the pool or opens new ones, and verifies the node's identity on each.
    async fn open_lanes(&self, target: &Target, count: usize) -> Result<Vec<Box<dyn Connection>>, StepError> {
        let connector = self.migration_pool.connector(self.connector.as_ref());
        let addr = SocketAddr::new(target.ip, self.ports.client);
        let connects = (0..count).map(|_| connector.connect(addr, &self.access)).collect();
        let opened: Result<Vec<_>, _> =
            parallel::join_limited(connects, MAX_CONCURRENT_CONNECTS).await.into_iter().collect();
        let lanes = opened.map_err(|e| refusal_error(target, &e))?;
        let mut queries = Vec::with_capacity(count);
        for lane in &lanes {
            queries.push(commands::my_id(lane.as_ref()));
        }
        for id in join_all(queries).await {
            check_node_id(target, &id.map_err(|e| refusal_error(target, &e))?)?;
        }
        Ok(lanes)
    }
}
