//! Cluster variants that are exposed to the same fault simultaneously, so that machine noise affects a
//! measurement and its baseline equally.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use ledger::{WriteChecker, WriteCheckerHandle, WriteReport};
use serde_json::{Value, json};

use crate::harness::context::TestContext;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::load::write_load::light_options;
use crate::harness::valkey_cluster::Cluster;

/// The node timeout of the baseline clusters, in milliseconds.
pub(super) const SHORT_TIMEOUT_MS: u32 = 2000;
/// The number of shards. Each has one replica.
pub(super) const SHARDS: u16 = 3;

/// How a cluster differs from the default.
#[derive(Clone, Copy, Default)]
pub(super) struct ClusterVariant {
    /// `cluster-node-timeout` in milliseconds. [`SHORT_TIMEOUT_MS`] also selects Valkey's default ping
    /// interval of half the timeout.
    pub(super) node_timeout_ms: Option<u32>,
    /// Whether to pause the cluster once it is healthy, so that Valkey handles failures without the
    /// operator.
    pub(super) is_paused: bool,
}

impl ClusterVariant {
    /// Creates the cluster and waits until it is fully replicated.
    pub(super) async fn create(self, context: &TestContext) -> Result<Cluster> {
        let cluster = context.cluster(self.spec(false)).await?;
        cluster.ready(cluster.applied, LIMIT).await?;
        cluster.wait_healthy(SHARDS.into(), 1, LIMIT).await?;
        cluster.ready(Instant::now(), LIMIT).await?;
        if self.is_paused {
            cluster.change(self.spec(true)).await?;
            let is_observed = |cr: &valkey_cluster_operator::api::ValkeyCluster| {
                cr.status.as_ref().is_some_and(|status| status.observed_generation == cr.metadata.generation)
            };
            cluster.wait_for_status("the operator to notice the pause", LIMIT, is_observed).await?;
        }
        Ok(cluster)
    }

    fn spec(self, paused: bool) -> Value {
        let config = match self.node_timeout_ms {
            None => json!({}),
            Some(ms @ SHORT_TIMEOUT_MS) => {
                json!({ "cluster-node-timeout": ms.to_string(), "cluster-ping-interval": (ms / 2).to_string() })
            }
            Some(ms) => json!({ "cluster-node-timeout": ms.to_string() }),
        };
        json!({ "shards": SHARDS, "replicas": 1, "config": config, "paused": paused })
    }
}

/// Starts a write checker (a test client that detects lost writes). It counts a write as acknowledged once `copies`
/// replicas also have it.
pub(super) async fn start_writes(cluster: &Cluster, copies: u16) -> Result<WriteCheckerHandle> {
    let checker = WriteChecker::start(light_options(cluster, copies).await?).await?;
    checker.wait_for_acks().await?;
    Ok(checker)
}

/// Stops a write checker once all its lanes (write loops) have resumed. Fails if any lane lost more than
/// `max_lost` writes.
pub(super) async fn finish_writes(checker: WriteCheckerHandle, max_lost: u64) -> Result<WriteReport> {
    checker.wait_for_acks().await.context("after the fault")?;
    let report = checker.stop().await?;
    // `unread` counts acknowledged writes that could not be read back.
    let is_within_limit = report.judged.unread == 0 && report.lanes.iter().all(|lane| lane.lost <= max_lost);
    ensure!(is_within_limit, "acknowledged writes were lost or cannot be read: {}", report.summary());
    Ok(report)
}
