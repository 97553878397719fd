//! Runs `CLUSTER SETSLOT` for many slots at once.
//!
//! The command blocks its connection until the replicas have acknowledged it, and commands on
//! several connections wait for one acknowledgement. So each slot takes a connection of its own, a
//! lane. All migrations of a pass share the lanes to a node, because each costs it memory. They are
//! kept for the next pass, because with TLS each new one takes a handshake.

use std::net::SocketAddr;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::join_all;

use crate::execute::valkey::outcome::{StepError, refusal_error};
use crate::execute::valkey::{Target, ValkeyExecutor, is_itself};
use crate::util::mutex::lock;
use crate::util::parallel;
use crate::valkey::commands::{self, SlotState};
use crate::valkey::connection::{Connection, Connector};
use crate::valkey::protocol::error::ValkeyError;

/// Lanes to a node of a small cluster. More make nothing faster (measured with Valkey 8.1.1).
const MOST_LANES: usize = 64;

/// Lanes to a node of a large cluster, where many sources work in parallel.
const FEWEST_LANES: usize = 16;

/// Lanes that the operator may hold to all nodes of a cluster before each gets fewer.
const LANES_IN_ALL: usize = 512;

/// Lanes that are opened at the same time; the clients of the node wait for their handshakes.
const OPENING: usize = 16;

/// Returns the number of lanes to each node of a cluster with so many nodes.
pub(super) fn lanes_to_each(nodes: usize) -> usize {
    (LANES_IN_ALL / nodes.max(1)).clamp(FEWEST_LANES, MOST_LANES)
}

impl ValkeyExecutor {
    /// Runs `CLUSTER SETSLOT` for each slot, and returns the first refusal after all replies. The
    /// outer error means that no command was sent.
    pub(super) async fn set_slots_at_once(
        &self,
        at: &Target,
        slots: &[u16],
        state: SlotState<'_>,
    ) -> Result<Result<(), ValkeyError>, StepError> {
        let lanes = Arc::clone(lock(&self.lanes).entry(at.node.clone()).or_default());
        let mut lanes = lanes.lock().await;
        lanes.retain(|lane| lane.closed().now_or_never().is_none());
        let missing = slots.len().saturating_sub(lanes.len());
        lanes.extend(self.open_lanes(at, missing).await?);
        let mut calls = Vec::with_capacity(slots.len());
        for (slot, lane) in slots.chunks(1).zip(lanes.iter()) {
            calls.push(commands::set_slots(lane.as_ref(), slot, state));
        }
        Ok(join_all(calls).await.into_iter().collect())
    }

    /// Takes or opens connections to a node, and checks its identity on each.
    async fn open_lanes(&self, at: &Target, count: usize) -> Result<Vec<Box<dyn Connection>>, StepError> {
        let connector = self.migration_pool.connector(self.connector.as_ref());
        let addr = SocketAddr::new(at.ip, self.ports.client);
        let opening = (0..count).map(|_| connector.connect(addr, &self.access)).collect();
        let opened: Result<Vec<_>, _> = parallel::join_limited(opening, OPENING).await.into_iter().collect();
        let lanes = opened.map_err(|e| refusal_error(at, &e))?;
        let mut questions = Vec::with_capacity(count);
        for lane in &lanes {
            questions.push(commands::my_id(lane.as_ref()));
        }
        for id in join_all(questions).await {
            is_itself(at, &id.map_err(|e| refusal_error(at, &e))?)?;
        }
        Ok(lanes)
    }
}
