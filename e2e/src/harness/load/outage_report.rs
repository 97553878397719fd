//! Measures and reports the impact of a fault under write load, consistently across scenarios. A *lane*
//! is one of the write checker's sequential writers.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use crate::harness::context::TestContext;
use crate::harness::load::write_load::Load;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use ledger::WriteReport;
use ledger::cluster_check::History;

/// Timeout for recovering from any fault.
pub(crate) const LIMIT: Duration = Duration::from_mins(3);

/// The measured consequences of a fault.
pub(crate) struct OutageReport {
    /// The write checker's report.
    pub(crate) report: WriteReport,
    /// Each shard's redundancy over time.
    pub(crate) history: History,
    /// The longest time for which a shard had fewer in-sync copies than desired.
    pub(crate) under_replicated_time: Duration,
    /// Time from the fault until every shard was fully replicated, all nodes agreed, and all dead nodes
    /// were forgotten.
    pub(crate) recovery_time: Duration,
    /// Time from the fault until the Ready condition was true.
    pub(crate) ready: Duration,
}

impl OutageReport {
    /// Returns the longest time without an acknowledged write on any lane.
    pub(crate) fn gap(&self) -> Duration {
        self.report.longest_gap()
    }

    /// Checks that no acknowledged write is lost.
    ///
    /// # Errors
    /// If an acknowledged write is lost.
    pub(crate) fn ensure_nothing_lost(&self) -> Result<()> {
        ensure!(self.report.lost() == 0, "acknowledged writes are lost: {}", self.report.summary());
        Ok(())
    }

    /// Checks that no lane has lost more than one write.
    ///
    /// Within one event loop iteration, a primary can lose its network after replying to the client but
    /// before sending the write to its replica. It has then acknowledged a write that no replica has.
    ///
    /// A lane waits for each reply before it writes again, and the disconnected primary cannot reply
    /// again. So at most one write per lane is lost.
    ///
    /// # Errors
    /// If a lane lost more than one write.
    pub(crate) fn ensure_only_last_writes_lost(&self) -> Result<()> {
        let lost_several = self.report.lanes.iter().any(|lane| lane.lost > 1);
        ensure!(
            !lost_several,
            "a lane lost more than its last acknowledged write: {}",
            self.report.summary()
        );
        Ok(())
    }
}

/// Injects a fault under write load, waits until the cluster is Ready and fully replicated at the given
/// size, and reports the results. `what` names the fault in the output.
///
/// # Errors
/// If the fault cannot be injected, or the cluster does not recover in time.
pub(crate) async fn measure_fault(
    context: &TestContext,
    cluster: &Cluster,
    (shards, replicas): (usize, usize),
    what: &str,
    inject_fault: impl AsyncFnOnce(&Load) -> Result<()>,
) -> Result<OutageReport> {
    measure_fault_under(
        context,
        cluster,
        Load::start(context, cluster).await?,
        (shards, replicas),
        what,
        inject_fault,
    )
    .await
}

/// Like [`measure_fault`], with a load that is already running.
///
/// # Errors
/// See [`measure_fault`].
pub(crate) async fn measure_fault_under(
    context: &TestContext,
    cluster: &Cluster,
    load: Load,
    (shards, replicas): (usize, usize),
    what: &str,
    inject_fault: impl AsyncFnOnce(&Load) -> Result<()>,
) -> Result<OutageReport> {
    load.mark(what);
    let began = Instant::now();
    inject_fault(&load).await?;
    load.refresh_nodes(cluster).await?;
    cluster.wait_healthy(shards, replicas, LIMIT).await.with_context(|| what.to_owned())?;
    let recovery_time = began.elapsed();
    load.refresh_nodes(cluster).await?;
    load.wait_for_writes().await?;
    let ready = cluster.ready(began, LIMIT).await?;
    let (report, history) = load.end(context, what).await?;
    let under_replicated_time =
        history.longest_below_copies(replicas + 1).values().max().copied().unwrap_or_default();
    context.say(format_args!(
        "{what}: recovered after {:.1} s, Ready after {:.1} s, fewer than {} copies for {:.1} s",
        recovery_time.as_secs_f64(),
        ready.as_secs_f64(),
        replicas + 1,
        under_replicated_time.as_secs_f64()
    ));
    Ok(OutageReport { report, history, under_replicated_time, recovery_time, ready })
}

/// Waits until a Pod other than `former` is the primary of a shard, and returns it.
///
/// # Errors
/// If that does not happen in time.
pub(crate) async fn wait_for_new_primary(cluster: &Cluster, shard: u16, former: &str) -> Result<String> {
    eventually("another primary", LIMIT, async || {
        let primary = cluster.primary_of(shard).await?;
        ensure!(primary != former, "{former} is still the primary");
        Ok(primary)
    })
    .await
}

/// Returns the median.
pub(crate) fn median(mut all: Vec<Duration>) -> Duration {
    all.sort_unstable();
    all.get(all.len() / 2).copied().unwrap_or_default()
}
