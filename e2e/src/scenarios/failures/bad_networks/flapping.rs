//! The case of a worker that keeps dropping out for a few seconds.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use sandbox::link_faults::Flapping;
use serde_json::json;
use tokio::time::sleep;

use super::pair::sandbox_of;
use crate::harness::fault_guard::flap_link;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::failures::workers::{leader_worker, primary_on};
use crate::scenarios::full_nodes::trial::CaseRun;

/// How long each outage lasts. It is long enough for a forced failover, even on a busy machine.
const DOWN: Duration = Duration::from_secs(4);
/// The time from one outage to the next. The cluster is idle for long enough to spread its primaries.
const PERIOD: Duration = Duration::from_secs(25);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn worker_gets_no_primary_back(trial: &CaseRun<'_>) -> Result<()> {
    let sandbox = sandbox_of(trial.context)?;
    let cluster = trial.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    let leader = leader_worker(trial.context).await?;
    let (.., worker) = primary_on(&cluster, |worker| worker != leader).await?;
    let link = flap_link(sandbox, &worker, Flapping::new(DOWN, PERIOD)?)?;
    eventually("the primary to leave", trial.limit, async || ensure_no_primary_on(&cluster, &worker).await)
        .await?;
    let began = Instant::now();
    while began.elapsed() < 2 * PERIOD {
        ensure_no_primary_on(&cluster, &worker).await?;
        sleep(SAMPLE_INTERVAL).await;
    }
    link.repair()?;
    trial.wait_until_healthy(&cluster).await?;
    ensure_no_primary_on(&cluster, &worker).await
}

/// Checks that every shard has a primary that replies from another worker.
async fn ensure_no_primary_on(cluster: &Cluster, worker: &str) -> Result<()> {
    let (primaries, workers) = (cluster.primaries().await?, cluster.workers().await?);
    for pod in primaries {
        ensure!(workers.get(&pod).is_none_or(|own| own != worker), "the primary {pod} is on {worker}");
    }
    Ok(())
}
