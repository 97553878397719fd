//! Checks that the operator reports it if a crash on a bad network loses a write that is several seconds old.
//!
//! The write checker cannot see such a loss, because it counts only the writes that reached a replica.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use ledger::resp::{Reply, SLOTS, tag_for};
use valkey_cluster_operator::api::{StatusReason, ValkeyCluster};

use crate::harness::load::pipelines::{Command, Pipelines};
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};

/// The age of the write at the crash. It is well above the second of writes that a failover may lose silently.
pub(super) const AGE: Duration = Duration::from_secs(5);
/// Losses within this time share one record, whose time may be that of the first.
const MERGE_WINDOW: SignedDuration = SignedDuration::from_mins(1);
/// The distance between the slots that are tried, in search of one that the primary owns.
const SLOT_STEP: usize = 256;

/// A write that a primary acknowledged without waiting for its replicas.
pub(super) struct UnreplicatedWrite {
    slot: u16,
    key: String,
    at: Timestamp,
}

impl UnreplicatedWrite {
    /// Writes a new key to this primary. Returns `None` if it refuses writes.
    pub(super) async fn send(cluster: &Cluster, primary: SocketAddr) -> Result<Option<Self>> {
        let mut server = Server::at(cluster, primary).await?;
        for slot in (0..SLOTS).step_by(SLOT_STEP) {
            let key = format!("unreplicated:{}:{{{}}}", rand::random::<u64>(), tag_for(slot));
            if server.attempt(&["SET", &key, "1"]).await?.error().is_none() {
                return Ok(Some(Self { slot, key, at: Timestamp::now() }));
            }
        }
        Ok(None)
    }

    /// Checks that the recovered cluster has the key, or has recorded a loss of writes.
    pub(super) async fn ensure_kept_or_reported(&self, cluster: &Cluster) -> Result<()> {
        let exists = [Command { slot: self.slot, argv: vec!["EXISTS", &self.key] }];
        let count = eventually("the slot's owner to reply", DEFAULT_TIMEOUT, async || {
            let replies = Pipelines::new(cluster, DEFAULT_TIMEOUT).await?.send(&exists).await?;
            replies.first().and_then(Reply::number).with_context(|| format!("it replies {replies:?}"))
        })
        .await?;
        if count > 0 {
            return Ok(());
        }
        let is_reported = |cr: &ValkeyCluster| {
            let loss = cr.status.as_ref().and_then(|status| status.last_loss.as_ref());
            loss.is_some_and(|loss| {
                loss.reason == StatusReason::WritesLost.as_str() && loss.time.0 >= self.at - MERGE_WINDOW
            })
        };
        let what = format!("the loss of {} to be reported", self.key);
        cluster.wait_for_status(&what, DEFAULT_TIMEOUT, is_reported).await.map(drop)
    }
}
