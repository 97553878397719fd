//! Measures the longest time without an acknowledged write.

use std::time::Duration;

use anyhow::Result;
use ledger::{Options, WriteChecker};

use crate::harness::load::write_load::light_options;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::clients::changes::wait_until_settled;

/// Writes per second on each connection of the write checker, so that gaps are measured to within 5 ms.
const WRITES_PER_SECOND: f64 = 200.0;

/// Runs `change`, waits for the cluster to settle, and returns the longest write gap during the change.
pub(super) async fn gap_during(
    cluster: &Cluster,
    change: impl Future<Output = Result<()>>,
) -> Result<Duration> {
    let checker =
        WriteChecker::start(Options { rate: WRITES_PER_SECOND, ..light_options(cluster, 0).await? }).await?;
    checker.wait_for_acks().await?;
    change.await?;
    checker.wait_for_acks().await?;
    let gap = checker.stop().await?.longest_gap();
    wait_until_settled(cluster).await?;
    Ok(gap)
}
