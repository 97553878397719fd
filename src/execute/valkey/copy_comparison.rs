//! Compares the key counts of replicas with their primary's, at an equal replication offset.
//!
//! One `INFO` reply holds a node's offset and counts atomically, so a result never depends on timing. An idle primary
//! is compared as it is. A busy one has moved on by the time its replica is read, so its writes are paused for that read.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::ValkeyExecutor;
use crate::model::copy_comparison::Comparison;
use crate::model::copy_sample::CopySample;
use crate::model::{NodeId, Outcome, Target};
use crate::valkey::connection::Connection;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::protocol::{Info, Replication};
use crate::valkey::{commands, pause};

/// How long a replica may take to reach its primary's offset. On a healthy network, this takes less than 1 ms.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(100);

/// How long the primary pauses writes unless the pause is lifted, in milliseconds. This bounds the cost of an operator
/// that freezes or dies.
const WRITE_PAUSE_MS: u64 = 150;

/// Interval for polling a replica's offset.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The `INFO` sections for a [`CopySample`].
const SECTIONS: [&str; 2] = ["replication", "keyspace"];

/// A node and this pass's connection to it.
type ConnectedNode<'a> = (&'a Target, Arc<dyn Connection>);

impl ValkeyExecutor {
    /// Compares the replicas with the primary `on`. The step is skipped if one of the `required` replicas cannot be
    /// compared.
    pub(super) async fn compare_copies(
        &self,
        on: &Target,
        replicas: &[Target],
        required: &BTreeSet<NodeId>,
    ) -> Outcome {
        let replicas = join_all(replicas.iter().map(|replica| self.connect_for_comparison(replica))).await;
        let Some((_, primary)) = self.connect_for_comparison(on).await else {
            return Comparison::default().outcome(required);
        };
        let comparison = compare(primary.as_ref(), replicas.into_iter().flatten().collect()).await;
        comparison
            .inspect_err(|error| tracing::debug!(pod = %on.pod, %error, "failed to compare the replicas"))
            .unwrap_or_default()
            .outcome(required)
    }

    async fn connect_for_comparison<'a>(&self, node: &'a Target) -> Option<ConnectedNode<'a>> {
        let connection = self.connect_verified(node).await;
        let log = |error: &_| tracing::debug!(pod = %node.pod, ?error, "failed to connect for a comparison");
        Some((node, connection.inspect_err(log).ok()?))
    }
}

async fn compare(
    primary: &dyn Connection,
    replicas: Vec<ConnectedNode<'_>>,
) -> Result<Comparison, ValkeyError> {
    let mut comparison = Comparison::default();
    let sample = commands::info(primary, &SECTIONS).await?.copy_sample()?;
    // A replica that lags behind is not in the result, so it never causes a pause.
    let ahead = compare_at(&sample, replicas, &mut comparison).await;
    if !ahead.is_empty() {
        compare_while_paused(primary, ahead, &mut comparison).await?;
    }
    // Valkey omits the keys of importing slots from its counts, and an import may have started since the observation.
    if comparison.has_differences() && commands::is_importing_slots(primary).await? {
        return Ok(Comparison::default());
    }
    Ok(comparison)
}

/// Compares the replicas that stop at the primary's offset, and returns those that have passed it.
async fn compare_at<'a>(
    primary: &CopySample,
    replicas: Vec<ConnectedNode<'a>>,
    comparison: &mut Comparison,
) -> Vec<ConnectedNode<'a>> {
    let offset = primary.history.end.offset;
    let reads =
        replicas.iter().map(|(_, node)| timeout(CATCH_UP_TIMEOUT, sample_from(node.as_ref(), offset)));
    let samples = join_all(reads).await;
    let mut ahead = Vec::new();
    for (replica, sample) in replicas.into_iter().zip(samples) {
        let Ok(Some(sample)) = sample else { continue };
        if sample.history.end.offset > offset {
            ahead.push(replica);
        } else {
            comparison.add(&replica.0.node, &sample, primary);
        }
    }
    ahead
}

/// Returns the replica's first sample at or after this offset, or `None` if it is not in sync or does not reply.
async fn sample_from(replica: &dyn Connection, offset: u64) -> Option<CopySample> {
    loop {
        let info = commands::info(replica, &SECTIONS).await.ok()?;
        if !matches!(info.replication(), Ok(Replication::Replica { link, .. }) if link.in_sync()) {
            return None;
        }
        let sample = info.copy_sample().ok()?;
        if sample.history.end.offset >= offset {
            return Some(sample);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Pauses writes, which also stops expiry and eviction, and compares the replicas.
///
/// Valkey has a single pause for all clients. It is left to expire if it may be someone else's: if there was one
/// before, or if this one has run out while the operator was frozen.
async fn compare_while_paused(
    primary: &dyn Connection,
    replicas: Vec<ConnectedNode<'_>>,
    comparison: &mut Comparison,
) -> Result<(), ValkeyError> {
    let (sent_at, pause_ms) = (Instant::now(), WRITE_PAUSE_MS.to_string());
    let pipeline = [
        vec!["INFO", "clients", "persistence"],
        vec!["CLIENT", "PAUSE", &pause_ms, "WRITE"],
        ["INFO"].into_iter().chain(SECTIONS).collect(),
    ];
    let replies = primary.call_many(&pipeline).await;
    let [before, paused, during] = <[_; 3]>::try_from(replies).map_err(|_| ValkeyError::Reset)?;
    paused?.ok()?;
    let was_paused = may_be_paused(&Info::parse(&before?.lossy_text()?)?);
    let sample = during.and_then(|reply| Info::parse(&reply.lossy_text()?)?.copy_sample());
    if let Ok(sample) = &sample {
        compare_at(sample, replicas, comparison).await;
    }
    if !was_paused && sent_at.elapsed() < Duration::from_millis(WRITE_PAUSE_MS) {
        pause::lift_pause(primary).await?;
    }
    sample.map(drop)
}

/// Whether a client may have paused the node. Valkey 8.0 does not report pauses, so any fork counts there, because its
/// guard may be throttling writes.
fn may_be_paused(info: &Info) -> bool {
    match info.get("paused_reason") {
        Some(_) => info.write_state().paused_ms > 0,
        None => info.full_syncs().is_forked,
    }
}

#[cfg(test)]
mod tests;
